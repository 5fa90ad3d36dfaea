package owner

import (
	"log/slog"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestMain(m *testing.M) { testkit.Main(m) }

func TestLastClaimIsTheNewestOfItsSource(t *testing.T) {
	ctx := t.Context()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	conn, err := publish.Connect(ctx, publish.Config{URL: testkit.NATS(t).URL()}, slog.New(slog.DiscardHandler), publish.Hooks{})
	must(conn, err)
	defer conn.Close()
	expect := func(when string, want Server) {
		t.Helper()
		got, at, err := LastClaim(ctx, conn, "app")
		if err != nil || !got.Is(&want) || at.IsZero() != want.Started.IsZero() {
			t.Fatalf("%s: %s at %s, error %v; want %s", when, &got, at, err, &want)
		}
	}
	expect("without buckets", Server{})

	bucket, err := conn.JetStream().CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: publish.Bucket, History: 5})
	must(bucket, err)
	for i, source := range []string{"app", "other", "app", "other"} {
		server := startedAt(int64(i))
		must(bucket.PutString(ctx, source, `{"server":`+string(server.Encode())+`}`))
	}
	expect("with two revisions", startedAt(2))

	must(nil, bucket.Delete(ctx, "app"))
	expect("after the checkpoint was deleted", Server{})

	must(conn.EnsureParkedBucket(ctx, 1, false))
	poller := Guard{Source: "app", Polls: true}
	must(poller.Renew(ctx, conn, new(startedAt(9))))
	expect("with polling", startedAt(9))

	rival := Guard{Source: "app", Polls: true}
	owns, err := rival.Renew(ctx, conn, new(startedAt(10)))
	must(owns, err)
	must(nil, rival.Release(ctx, conn))
	claimant, _, err := PolledFrom(ctx, conn, "app")
	if owns || claimant.Stopped || err != nil {
		t.Errorf("a rival owns the source: %v, and has ended the claim: %v; error %v", owns, claimant.Stopped, err)
	}
	expect("after the attempt of a rival", startedAt(9))

	must(bucket.PutString(ctx, "app", `{"server":`+string(new(startedAt(11)).Encode())+`}`))
	expect("with a later checkpoint", startedAt(11))
	must(poller.Renew(ctx, conn, new(startedAt(9))))
	expect("with polling after a checkpoint without a slot", startedAt(9))
}
