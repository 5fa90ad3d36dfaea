package publish_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func connectHosted(t *testing.T, c publish.Config) *publish.Conn {
	t.Helper()
	conn, err := publish.Connect(t.Context(), c, slog.New(slog.DiscardHandler), publish.Hooks{Refused: func(err error) { t.Error(err) }})
	succeed(t, err)
	t.Cleanup(conn.Close)
	return conn
}

func TestHostedAccountGetsSizes(t *testing.T) {
	t.Parallel()
	h, ctx := testkit.StartHostedNATS(t), t.Context()
	c := connectHosted(t, publish.Config{URL: h.Leaf.URL(), Domain: testkit.HostedDomain, ParkedMaxBytes: 5 << 20})
	for _, s := range []publish.StreamConfig{{Name: "CHOSEN", Create: true}, {Name: "GIVEN", Create: true, MaxBytes: 7 << 20}} {
		_, err := c.EnsureStream(ctx, s, []string{s.Name}, false)
		succeed(t, err)
	}
	_, err := publish.OpenCheckpoints(ctx, c, 1, jetstream.FileStorage)
	succeed(t, err)
	_, err = c.EnsureParkedBucket(ctx, 1, false)
	succeed(t, err)
	for name, want := range map[string]int64{"CHOSEN": 1 << 30, "GIVEN": 7 << 20, "KV_tidegate": 4 << 20, publish.ParkedStream: 5 << 20} {
		s, err := c.JetStream().Stream(ctx, name)
		succeed(t, err)
		if got := s.CachedInfo().Config; got.MaxBytes != want || got.Discard != jetstream.DiscardNew {
			t.Errorf("%s has max_bytes %d and %v, want %d and DiscardNew", name, got.MaxBytes, got.Discard, want)
		}
	}
}

func TestLargeMessagesAreReadBehindALeafNode(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct{ direct, crowded, denied, limited bool }{
		"direct get":              {direct: true},
		"no direct get":           {},
		"no free consumer":        {direct: true, crowded: true},
		"no optional permissions": {direct: true, denied: true},
		"max_msg_size lowered":    {direct: true, limited: true},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "direct get" {
				testkit.Long(t)
			}
			t.Parallel()
			h := testkit.StartHostedNATS(t, testkit.NATSBridgeUser(`permissions: {publish: {deny: ["$JS.hub.API.DIRECT.>", "$JS.hub.API.CONSUMER.DELETE.>"]}}`))
			js, ctx, url, others := h.JetStream(t), t.Context(), h.Leaf.URL(), 0
			if tc.denied {
				url = h.Leaf.BridgeURL()
			}
			stream, err := js.CreateStream(ctx, jetstream.StreamConfig{
				Name: "S", Subjects: []string{"s.>"}, MaxBytes: 1 << 24, AllowDirect: tc.direct,
				ConsumerLimits: jetstream.StreamConsumerLimits{InactiveThreshold: map[bool]time.Duration{false: 9 * time.Second}[tc.crowded]},
			})
			succeed(t, err)
			for ; tc.crowded && others < testkit.HostedMaxConsumers; others++ {
				_, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: fmt.Sprint("c", others)})
				succeed(t, err)
			}
			for seq := 1; seq <= largeSeq+1; seq++ {
				_, err := js.Publish(ctx, "s.a", make([]byte, seq/largeSeq*largeSize), jetstream.WithMsgID(fmt.Sprint(seq)))
				succeed(t, err)
			}
			succeed(t, stream.DeleteMsg(ctx, largeSeq+1))
			if config := stream.CachedInfo().Config; tc.limited {
				config.MaxMsgSize = 2048
				_, err = js.UpdateStream(ctx, config)
				succeed(t, err)
			}
			c := connectHosted(t, publish.Config{URL: url, Domain: testkit.HostedDomain})
			readLargeEvent(t, c)
			readLargeEntry(t, c)
			testkit.Eventually(t, 6*time.Second, func() bool {
				info, err := stream.Info(ctx)
				return err == nil && info.State.Consumers == others
			}, "no consumer is left to expire")
			if strings.Contains(strings.ToLower(h.Leaf.Log()), "maximum payload") {
				t.Error("the leaf node has closed its link")
			}
		})
	}
}

const largeSeq, largeSize = 2*testkit.HostedMaxRequestBatch + 1, 900_000

func readLargeEvent(t *testing.T, c *publish.Conn) {
	t.Helper()
	ctx, read := t.Context(), 0
	s, err := c.OpenStream(ctx, "S", []string{"s.>"})
	succeed(t, err)
	for _, err := range s.Read(ctx, 0, largeSeq+1) {
		succeed(t, err)
		read++
	}
	m, err := c.Message(ctx, "S", largeSeq)
	succeed(t, err)
	if read != largeSeq || len(m.Data) != largeSize || m.Subject != "s.a" || len(m.Header) != 1 {
		t.Errorf("read %d messages, the last with %d bytes at %s and %v", read, len(m.Data), m.Subject, m.Header)
	}
	succeed(t, s.NewVerifier(publish.Fingerprint{}).Check(ctx, publish.Mark{Seq: largeSeq, MsgID: m.Header.Get(nats.MsgIdHdr)}))
	_, err = c.LastEvent(ctx, "S", []string{"s.>"}, "app")
	succeed(t, err)
}

// readLargeEntry reads a parked row of the size that earlier releases write.
func readLargeEntry(t *testing.T, c *publish.Conn) {
	t.Helper()
	ctx := t.Context()
	bucket, err := c.EnsureParkedBucket(ctx, 1, false, "row.app")
	succeed(t, err)
	for _, key := range []string{"part.app.b.0", "row.app.a"} {
		_, err = c.Put(ctx, key, make([]byte, largeSize), 0)
		succeed(t, err)
	}
	keys := ""
	for e, err := range bucket.ReadKeys(ctx, "row.app.*") {
		succeed(t, err)
		keys += e.Key()
	}
	e, err := c.Get(ctx, "row.app.a")
	succeed(t, err)
	next, err := c.Next(ctx, "row.app.*", 0)
	succeed(t, err)
	if keys != "row.app.a" || len(e.Data) != largeSize || next.Seq != 2 {
		t.Errorf("read keys %s, %d bytes and revision %d", keys, len(e.Data), next.Seq)
	}
}

func TestNewBucketGetsTheReplicasOfAnExistingStream(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	cluster := testkit.StartNATSCluster(t)
	js := cluster.JetStream(t)
	testkit.Eventually(t, time.Minute, func() bool {
		_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Replicas: 3})
		return err == nil
	}, "the stream is created")
	c := connectHosted(t, publish.Config{URL: cluster.URL(), Streams: []string{"MISSING", "S"}})
	bucket, err := c.EnsureParkedBucket(t.Context(), 1, false)
	succeed(t, err)
	if bucket.Replicas != 3 {
		t.Errorf("the bucket has %d replicas, want 3", bucket.Replicas)
	}
}

// TestGrantsAreNotThoseOfTheLeafsLink asks often, because the hub's answer only seldom comes before that of the leaf node.
func TestGrantsAreNotThoseOfTheLeafsLink(t *testing.T) {
	t.Parallel()
	h := testkit.StartHostedNATS(t, testkit.NATSBridgeUser(`permissions: {publish: {deny: ["denied"]}}`))
	c := connectHosted(t, publish.Config{URL: h.Leaf.BridgeURL(), Domain: testkit.HostedDomain})
	for i := range 1000 {
		grants, err := c.Grants(t.Context())
		succeed(t, err)
		if grants.User != testkit.BridgeUser || len(grants.Publish.Deny) != 1 {
			t.Fatalf("answer %d is about user %q, with %+v", i, grants.User, grants.Publish)
		}
	}
}
