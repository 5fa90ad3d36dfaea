package maintain

import (
	"encoding/json"
	"errors"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/selfcheck"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/internal/text/stray"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

const day = 24 * time.Hour

// prover is a maintainer of a source with a slot, with its connections and its outbox, which has one row. No bridge has ever run.
type prover struct {
	*Maintainer
	nats   *publish.Conn
	outbox *outbox
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// The parts of a proof share their servers. The clock of the maintainer stands still, so each limit can be tried exactly.
func TestEachPartOfAProofHoldsUpToItsLimit(t *testing.T) {
	t.Parallel()
	url, server := testkit.SharedPostgres(t).PlainDatabase(t), testkit.NATS(t)
	testkit.Exec(t, url, inprocess.OutboxTable+"; INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('a', '1', 'made', '{}')")
	server.Stream(t, jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.>"}, MaxMsgs: 1})
	cfg := inprocess.Load(t, inprocess.Config, map[string]string{"PG": url, "NATS": server.URL()})
	src, err := source.New(cfg, slog.New(slog.DiscardHandler))
	must(t, err)

	p := prover{Maintainer: &Maintainer{Source: src, read: testkit.Connect(t, url), now: time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC)}}
	p.nats, err = src.DialNATS(t.Context(), publish.Hooks{})
	must(t, err)
	defer p.nats.Close()
	described, err := src.Describe(t.Context(), p.read)
	must(t, err)
	p.outbox, err = p.open(t.Context(), described, src.Outboxes[0])
	must(t, err)

	t.Run("slot", p.testSlot)
	t.Run("parked rows", p.testParkedRows) // it creates the bucket
	t.Run("checkpoint", p.testCheckpoint)
	t.Run("age of the messages", p.testMaxAge)
	t.Run("verification", p.testVerification)
	t.Run("attached partitions", p.testAttached)
}

func (p prover) testSlot(t *testing.T) {
	p.Source.Slot.Slot = "never_created"
	if _, err := p.awaitConfirmed(t.Context(), 0); !errors.As(err, new(*slot.MissingSlotError)) {
		t.Errorf("without a slot: %v", err)
	}
}

func (p prover) testParkedRows(t *testing.T) {
	read := func(counted int) (*proof, error) {
		cp, found := &publish.Checkpoint{}, &proof{obstacles: map[string]error{}}
		cp.Parked.Rows = counted
		return found, p.readParked(t.Context(), p.nats, cp, found)
	}
	if _, err := read(0); err != nil {
		t.Errorf("without a bucket, and without parked rows: %v", err)
	}
	if _, err := read(1); err == nil {
		t.Error("the bucket is lost with a parked row, and the proof holds")
	}

	_, err := p.nats.EnsureParkedBucket(t.Context(), 1, false, parking.Prefixes("app")...)
	must(t, err)
	for name, id := range map[string]string{"ordinary": "7", "without_id": "", "not_text": string(stray.Append(nil, 0x81))} {
		row := parking.Row{Source: "app", Table: "public.outbox", Name: name, State: parking.Parked}
		if id != "" {
			row.Key = string(event.AppendKey(nil, []byte(id), 1))
		}
		var m event.Message
		row.Fill(&m, func(key string) string { return "$KV." + publish.ParkedBucket + "." + key }, 1<<20)
		entry := &nats.Msg{Subject: m.Subject, Header: nats.Header{}, Data: m.Body}
		for _, h := range m.Headers {
			entry.Header.Set(h.Name, h.Value)
		}
		_, err := p.nats.JetStream().PublishMsg(t.Context(), entry)
		must(t, err)
	}

	// Neither of the odd rows keeps the others of its table, or gets into a statement that it would break.
	found, err := read(0)
	must(t, err)
	if ids := slices.Sorted(slices.Values(found.parkedIn(p.outbox))); !slices.Equal(ids, []string{"", "7"}) || len(found.obstacles) > 0 {
		t.Errorf("the parked ids are %q, and the obstacles %v", ids, found.obstacles)
	}
}

func (p prover) testCheckpoint(t *testing.T) {
	const upto = 100
	srv := &slot.Server{DatabaseOID: 5, Slot: &slot.State{Confirmed: 2 * upto}}
	wantRefusal := func(name, want string) {
		t.Helper()
		_, err := p.readCheckpoint(t.Context(), p.nats, srv, upto)
		if refused := err != nil; refused != (want != "") || (refused && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s, with retention.keep %v: got %v, want %q", name, p.Source.Config.Retention.Keep, err, want)
		}
		if end := p.now.Add(time.Second).UTC().Format(time.RFC3339); name == "a younger loss" && !strings.Contains(exitcode.Hint(err), "again from "+end) {
			t.Errorf("the hint %q does not say that the pause ends at %s", exitcode.Hint(err), end)
		}
	}
	wantRefusal("no checkpoint", "there is none")

	checkpoints, err := publish.OpenCheckpoints(t.Context(), p.nats, 1, jetstream.FileStorage)
	must(t, err)
	_, err = checkpoints.Load(t.Context(), "app")
	must(t, err)
	for _, keep := range []time.Duration{10 * time.Minute, 30 * day} {
		p.Source.Config.Retention.Keep = keep
		for _, c := range []struct {
			name, refusal string
			change        func(*publish.Checkpoint)
		}{
			{"it ends at the LSN", "", func(*publish.Checkpoint) {}},
			{"it ends before the LSN", "it ends at", func(cp *publish.Checkpoint) { cp.Confirmable-- }},
			{"a loss as old as the rows", "", func(cp *publish.Checkpoint) { cp.AcceptedAt = p.now.Add(-keep) }},
			{"a younger loss", "a loss was accepted", func(cp *publish.Checkpoint) { cp.AcceptedAt = p.now.Add(time.Second - keep) }},
			{"a loss by a clock that is ahead", "a loss was accepted", func(cp *publish.Checkpoint) { cp.AcceptedAt = p.now.Add(2 * keep) }},
			{"a first start without a slot", "there is none", func(cp *publish.Checkpoint) { cp.Identity, cp.Phase = publish.Identity{}, pipeline.PhaseInitial }},
		} {
			cp := &publish.Checkpoint{Source: "app", Identity: history.Named(srv, p.Source.Slot.Slot).Identity, Confirmable: upto}
			c.change(cp)
			must(t, checkpoints.Save(t.Context(), slotlock.None, cp))
			wantRefusal(c.name, c.refusal)
		}
	}
}

// Rows have to outlive their messages by a day. The age is that of the existing stream, whatever the configuration says.
func (p prover) testMaxAge(t *testing.T) {
	cp := &publish.Checkpoint{Catalog: json.RawMessage(`{"at":"2026-01-01T00:00:00Z","lsn":"0/1","publication":{"name":"p","oid":1},"tables":{"public.outbox":{"oid":2}}}`)}
	for _, c := range []struct {
		maxAge, keep time.Duration
		stay         bool
	}{
		{0, time.Minute, false},
		{time.Second, day + time.Second, false},
		{time.Second, day, true},
		{30 * day, 31 * day, false},
		{30 * day, 31*day - time.Second, true},
	} {
		p.Source.Config.Retention.Keep = c.keep
		cp.Fingerprints = map[string]publish.Fingerprint{"OUTBOX": {MaxAge: c.maxAge}, "OTHER": {MaxAge: 100 * day}}
		obstacles, err := p.findObstacles(cp)
		must(t, err)
		if stay := obstacles["public.outbox"] != nil; stay != c.stay {
			t.Errorf("%+v: the obstacles are %v", c, obstacles)
		}
	}
}

// The stream has removed its first two messages. Verification has made its last two cuts at the transactions 10 and 20.
func (p prover) testVerification(t *testing.T) {
	for range 3 {
		_, err := p.nats.JetStream().Publish(t.Context(), "outbox.a.1", nil)
		must(t, err)
	}
	earlier, last := p.now.Add(-time.Hour), p.now
	type given struct {
		records.Verified
		publish.Checkpoint
		dismissed time.Time
		interval  time.Duration
	}
	for _, c := range []struct {
		name   string
		change func(*given)
		want   uint64
	}{
		{"both cuts hold", func(*given) {}, 10},
		{"verification is off", func(g *given) { g.interval = 0 }, selfcheck.NoProof},
		{"it has met an obstacle", func(g *given) { g.Obstacle = "no index" }, selfcheck.NoProof},
		{"its record is of another stream", func(g *given) { g.Scope.Stream = "OTHER" }, selfcheck.NoProof},
		{"its column has another type", func(g *given) { g.Scope.Type++ }, selfcheck.NoProof},
		{"a message after the earlier cut is removed", func(g *given) { g.Earlier.Seq-- }, 20},
		{"a loss was accepted before the earlier cut", func(g *given) { g.AcceptedAt = earlier.Add(-time.Second) }, 10},
		{"a loss was accepted at that cut", func(g *given) { g.AcceptedAt = earlier }, 20},
		{"a row was forgotten at that cut", func(g *given) { g.Forgotten = earlier }, 20},
		{"rows were dismissed at that cut", func(g *given) { g.dismissed = earlier }, 20},
		{"rows were dismissed at the last cut", func(g *given) { g.dismissed = last }, selfcheck.NoProof},
	} {
		g := given{interval: time.Second}
		g.Scope = records.VerifiedScope{Stream: "OUTBOX", Column: "created_at", Type: p.outbox.sql.TypeOf("created_at")}
		g.Earlier, g.Last = records.Cut{Seq: 2, XID: 10, At: earlier}, records.Cut{Seq: 3, XID: 20, At: last}
		c.change(&g)
		p.Source.Config.Slot.VerifyInterval = g.interval
		must(t, records.Of(p.Source, p.nats).Under(slotlock.None).RecordDismissal(t.Context(), g.dismissed, nil))

		if got, err := p.provenFrom(t.Context(), p.nats, &g.Checkpoint, p.outbox, g.Verified); got != c.want || err != nil {
			t.Errorf("%s: rows count as missing from transaction %d on, want %d: %v", c.name, got, c.want, err)
		}
	}
}

// The outbox stands in for a partition whose rows have been updated. That hides their age, unless the partition was attached before the
// first start: the updates may then be those of another relay.
func (p prover) testAttached(t *testing.T) {
	var oid uint32
	must(t, p.read.QueryRow(t.Context(), "SELECT 'outbox'::regclass::oid").Scan(&oid))
	listed := func(part outboxsql.Attached) map[uint32]outboxsql.Attached {
		return map[uint32]outboxsql.Attached{oid: part}
	}
	early := outboxsql.Boundary{Parts: listed(outboxsql.Attached{Token: "this", Early: true})}
	unknown := outboxsql.Boundary{Unproven: outboxsql.RowSet{All: true}}

	for name, c := range map[string]struct {
		boundary            outboxsql.Boundary
		olderRows, released bool
		stays               bool
	}{
		"attached after the first start": {stays: true},
		"early":                          {boundary: early},
		"early, with older rows":         {boundary: early, olderRows: true, stays: true},
		"early, and given up":            {boundary: early, olderRows: true, released: true},
		"early, and attached again":      {boundary: outboxsql.Boundary{Parts: listed(outboxsql.Attached{Token: "former", Early: true})}, stays: true},
		"perhaps early":                  {boundary: unknown},
		"perhaps early, with older rows": {boundary: unknown, olderRows: true, stays: true},
		"known to be unsent":             {boundary: outboxsql.Boundary{Unproven: unknown.Unproven, Parts: listed(outboxsql.Attached{Token: "this", Unsent: true})}, stays: true},
	} {
		p.outbox.boundary = c.boundary
		p.outbox.attached = []outboxsql.Attachment{{
			OID: oid, Name: "part", Token: "this", Updated: true, Released: c.released, Older: strconv.FormatBool(c.olderRows), Fresh: true,
		}}
		err := p.requireSent(t.Context(), p.outbox, "part")
		if stays := err != nil; stays != c.stays || (stays && exitcode.Code(err) != exitcode.Found) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
