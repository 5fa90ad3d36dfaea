package accept

import (
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/poller"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

const threeStreams = `
source: {name: app, kind: poll}
streams: [{name: COMPLETE}, {name: TRIMMED}, {name: ABSENT}]
outboxes:
  - {table: public.a, stream: COMPLETE, subject: "COMPLETE.{aggregate_type}"}
  - {table: public.b, stream: TRIMMED, subject: "TRIMMED.{aggregate_type}"}
  - {table: public.c, stream: ABSENT, subject: "ABSENT.{aggregate_type}"}
`

// lastCommit is the time of the newest event in those streams.
var lastCommit = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// ofThreeStreams returns the acceptance of a polling source. One of its streams begins at sequence 1, one at sequence 2, and one does not exist.
// The first two have an event of the source each, which is older than the bucket of parked rows. url is that of the database.
func ofThreeStreams(t *testing.T, url string) *Acceptance {
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	server := testkit.NATS(t)
	file := filepath.Join(t.TempDir(), "tidegate.yaml")
	must(nil, os.WriteFile(file, []byte(threeStreams), 0o600))
	urls := []string{"TIDEGATE_POSTGRES_URL=" + url, "TIDEGATE_NATS_URL=" + server.URL()}
	cfg, _, err := config.Load(config.Options{File: file, Environ: urls})
	must(cfg, err)

	a := &Acceptance{lostRecords: &poller.LostRecords{}}
	a.source, err = source.New(cfg, slog.New(slog.DiscardHandler))
	must(nil, err)
	a.conn, err = a.source.DialNATS(t.Context(), publish.Hooks{})
	must(nil, err)
	t.Cleanup(a.Close)

	for i, name := range []string{"COMPLETE", "TRIMMED"} {
		server.Stream(t, jetstream.StreamConfig{Name: name, Subjects: []string{name + ".>"}, MaxMsgs: int64(2 - i)})
		must(a.conn.JetStream().Publish(t.Context(), name+".order", nil))
		must(a.conn.JetStream().PublishMsg(t.Context(), &nats.Msg{Subject: name + ".order", Header: nats.Header{
			event.HeaderMsgID:       {"app/" + cfg.Outboxes[i].Table + "/1"},
			event.HeaderID:          {"1"},
			event.HeaderPosition:    {"app/" + event.Position{Timeline: 1, Commit: 1}.String()},
			event.HeaderCommittedAt: {lastCommit.Add(-time.Duration(i) * time.Hour).Format(time.RFC3339)},
		}}))
	}
	must(a.conn.EnsureParkedBucket(t.Context(), 1, false, parking.Prefixes("app")...))
	return a
}

func isSameLoss(a, b missing.Loss) bool { return a.Whole == b.Whole && a.Since.Equal(b.Since) }

// A later verify expects every row in a stream that begins at sequence 1. So rows of any age have to be restored to it.
func TestAPolledLossConcernsRowsOfAnyAgeUnlessTheStreamIsTrimmed(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, `CREATE TABLE b (id bigint, aggregate_type text, aggregate_id text, event_type text, payload text, created_at timestamptz,
		published_at timestamptz); INSERT INTO b (id, published_at) VALUES (1, now())`)
	a := ofThreeStreams(t, url)
	wantLosses := func(name string, want map[string]missing.Loss) {
		t.Helper()
		a.whole = nil
		if err := a.findPolledGap(t.Context()); err != nil {
			t.Fatal(err)
		}
		var got map[string]missing.Loss
		if a.whole != nil {
			got = a.whole.Losses
		}
		if !maps.EqualFunc(got, want, isSameLoss) {
			t.Errorf("%s: the losses are %+v, want %+v", name, got, want)
		}
	}

	// The table of the trimmed stream has marks, which may be of events after the last stored one.
	last, err := a.conn.Message(t.Context(), "TRIMMED", 2)
	if err != nil {
		t.Fatal(err)
	}
	wantLosses("without records", map[string]missing.Loss{"ABSENT": {Whole: true}, "TRIMMED": {Since: last.At}})

	if err := a.store().Under(slotlock.None).MarkPolled(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantLosses("with records that show no loss", nil)

	a.source.Config.Slot.Snapshot = "skip" // it does not apply to polling
	at := time.Unix(20, 0)
	for _, c := range []struct {
		stream string
		from   uint64
		whole  bool
	}{
		{"COMPLETE", 3, true},
		{"ABSENT", 3, true},
		{"TRIMMED", 1, true},
		{"TRIMMED", 2, false},
	} {
		a.lostRecords.Streams = []*publish.LostError{{Stream: c.stream, From: c.from, To: 9, After: at}}
		wantLosses(fmt.Sprint(c), map[string]missing.Loss{c.stream: {Since: at, Whole: c.whole}})
	}
}

func TestAPlanKnowsWhatEachStreamHasRemovedOrLost(t *testing.T) {
	t.Parallel()
	a := ofThreeStreams(t, testkit.SharedPostgres(t).URL("postgres"))
	dated := missing.Loss{Since: time.Unix(20, 0)}
	a.addLoss("ABSENT", dated)
	a.addLoss("COMPLETE", missing.Loss{Whole: true})
	err := a.store().Under(slotlock.None).RecordGap(t.Context(), &missing.Gap{Why: missing.NATSLost, Losses: map[string]missing.Loss{"TRIMMED": dated}})
	if err == nil {
		err = a.readStreams(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}

	type facts struct{ missing, trimmed, consumed, emptied, inDoubt bool }
	got := map[string]facts{}
	for _, s := range a.State.Streams {
		got[s.Name] = facts{s.Missing, s.Trimmed, s.Consumed, s.Emptied, s.InDoubt}
	}
	want := map[string]facts{"COMPLETE": {}, "TRIMMED": {trimmed: true, emptied: true, inDoubt: true}, "ABSENT": {missing: true, emptied: true}}
	if !maps.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}

	// Without a slot and a checkpoint, the newest event of all streams shows where the gap begins.
	a.NoSlot = &slot.MissingSlotError{}
	if err := a.findWholeGap(t.Context(), nil, &history.Server{}, nil); err != nil || a.whole == nil || !a.whole.Since.Equal(lastCommit) {
		t.Errorf("the gap is %v: %v", a.whole, err)
	}
}
