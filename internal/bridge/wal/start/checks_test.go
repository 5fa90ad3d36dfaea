package start

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/oldrows"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// The cases share their servers. Each has its own database, because a slot sees the logical messages of all sessions there.
func TestChecksOfAStart(t *testing.T) {
	t.Parallel()
	server := testkit.NATS(t)
	pg := testkit.SharedPostgres(t)
	for name, run := range map[string]func(*rig){
		"events without a checkpoint are no first start":  eventsWithoutCheckpoint,
		"rows without an order are not copied":            rowsWithoutOrder,
		"an unknown holder makes the slot foreign":        unknownHolder,
		"a bridge of another source gets no standby":      bridgeOfAnotherSource,
		"a slot that was read is foreign":                 slotThatWasRead,
		"a slow first start is no other source":           slowFirstStart,
		"a checkpoint that has appeared restarts":         checkpointAppears,
		"a gap is recorded only for lost history":         lostHistory,
		"a replay is needed without a usable slot":        replayIsNeeded,
		"a replay needs the history of its checkpoint":    replayNeedsHistory,
		"a replay needs its streams and publication":      replayNeedsStreams,
		"a standby needs a checkpoint of its slot":        standbyNeedsCheckpoint,
		"doctor reports what would stop a start":          doctorReports,
		"a table that got rows meanwhile is copied":       filledTableIsCopied,
		"a start ends if PostgreSQL cannot be inspected":  inspectionFails,
		"a dropped slot lets a waiting start begin again": slotIsDroppedMeanwhile,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := newRig(t, pg.PlainDatabase(t), server)
			defer g.dropSlot()
			run(g)
		})
	}
}

// otherServer has another start time than any real one.
var otherServer = owner.Server{Started: time.Unix(1, 0)}

func eventsWithoutCheckpoint(g *rig) {
	ctx, srv := g.t.Context(), g.inspected()
	g.must(g.checkCheckpointNotLost(ctx, &slot.State{}))
	if g.must(g.readSlotOwnership(ctx, srv)); g.ownsSlot {
		g.t.Error("a source without events or checkpoint owns the slot")
	}

	ended, cancel := context.WithCancel(ctx)
	cancel()
	if g.readSlotOwnership(ended, srv) == nil {
		g.t.Error("a failed read counts as proof that the slot is not this source's")
	}

	g.storeEvent()
	if g.must(g.readSlotOwnership(ctx, srv)); !g.ownsSlot {
		g.t.Error("the events do not show that the slot is this source's")
	}
	g.wantExit("with events", g.checkCheckpointNotLost(ctx, &slot.State{}), exitcode.NATS, "NATS has lost the checkpoint")
}

func rowsWithoutOrder(g *rig) {
	ctx := g.t.Context()
	check := func() error { return g.checkOrder(ctx, &findings{sql: g.sql}, pipeline.ModeCopy) }
	g.must(check())
	g.insert()
	g.wantExit("with a row", check(), exitcode.Usage, "order")

	g.exec("ALTER TABLE NAME DROP aggregate_id") // the start reports that instead
	g.must(check())
	if total, _, err := g.countRows(ctx, &findings{sql: g.sql}); total != 1 {
		g.t.Errorf("an outbox that does not fit has %d rows, error %v", total, err)
	}
}

func unknownHolder(g *rig) {
	ctx, self := g.t.Context(), int(g.sql.PgConn().PID())
	for name, c := range map[string]struct {
		held    slot.State
		refused bool
	}{
		"it is creating the slot": {slot.State{ActivePID: self}, false},
		"it has ended":            {slot.State{ActivePID: -1, Confirmed: 1}, false},
		"it is no bridge":         {slot.State{ActivePID: self, Confirmed: 1}, true},
	} {
		g.slotReader = ""
		srv := g.inspected()
		srv.Slot = &c.held
		g.must(g.checkHolder(ctx, g.sql, srv))
		if err := g.checkUnread(ctx, g.sql, srv); (err != nil) != c.refused {
			g.t.Errorf("%s: once the slot is free, got %v", name, err)
		}
	}

	g.slotReader, g.ownsSlot = "another instance of this source", true
	g.must(g.checkUnread(ctx, g.sql, g.inspected()))
}

func bridgeOfAnotherSource(g *rig) {
	g.exec("SET application_name = '" + slot.AppName(g.name) + "'")
	srv := g.inspected()
	srv.Slot = &slot.State{ActivePID: int(g.sql.PgConn().PID()), Confirmed: 1}
	g.wantExit("without a checkpoint", g.checkHolder(g.t.Context(), g.sql, srv), exitcode.Usage, "a bridge holds it")
}

func slotThatWasRead(g *rig) {
	const read = "_binary_changes('NAME', NULL, NULL, 'proto_version', '1', 'publication_names', 'NAME', 'messages', 'true')"
	ctx, srv := g.t.Context(), g.withSlot()
	doctor := func() error { return OwnerError(ctx, g.source, g.sql, g.res.Conn, srv) }
	g.must(doctor())
	if srv.Version < 140000 { // such a server has no statistics of slots, so nothing shows that the slot was read
		return
	}

	g.insert()
	g.exec("SELECT pg_logical_slot_get" + read)
	testkit.Eventually(g.t, time.Minute, func() bool { return doctor() != nil }, "the statistics show the reader")
	g.wantExit("doctor", doctor(), exitcode.Usage, "to another reader")
	warnings := func() int {
		return testkit.Value[int](g.t, g.url, strings.ReplaceAll("SELECT count(*) FROM pg_logical_slot_peek"+read+" WHERE get_byte(data, 0) = ascii('M')", "NAME", g.name))
	}
	if warnings() != 0 {
		g.t.Error("doctor has written to the WAL")
	}
	g.wantExit("a start", g.checkUnread(ctx, g.sql, srv), exitcode.Usage, "to another reader")
	if warnings() != 1 {
		g.t.Error("the slot's reader is not told")
	}

	for name, change := range map[string]func(*slot.State){
		"lost":                func(s *slot.State) { s.WALStatus = "lost" },
		"of another database": func(s *slot.State) { s.Database = "other" },
		"held":                func(s *slot.State) { s.ActivePID = int(g.sql.PgConn().PID()) },
	} {
		srv := g.inspected()
		change(srv.Slot)
		if err := OwnerError(ctx, g.source, g.sql, g.res.Conn, srv); err != nil {
			g.t.Errorf("the slot is %s: got %v", name, err)
		}
	}

	g.save(g.intention(otherServer))
	g.wantExit("after a first start elsewhere", g.checkUnread(ctx, g.sql, srv), exitcode.Usage, "to another reader")
	g.save(g.intention(g.res.Server))
	if err := g.checkUnread(ctx, g.sql, srv); !errors.Is(err, instance.ErrStartAgain) {
		g.t.Errorf("after a first start on this server: got %v", err)
	}
	g.must(doctor())
}

func slowFirstStart(g *rig) {
	srv := g.withSlot()
	now := *srv.Slot
	ofOtherSlot := g.streaming()
	ofOtherSlot.Identity.Slot = "other"
	check := func(name string, cp *publish.Checkpoint, held slot.State, isOurs bool) {
		g.save(cp)
		srv.Slot = &held
		if err := g.checkNoFirstStart(g.t.Context(), g.sql, srv); errors.Is(err, instance.ErrStartAgain) != isOurs {
			g.t.Errorf("%s: got %v", name, err)
		}
	}

	beforeMove := slot.State{Confirmed: now.Confirmed - 1}
	check("a first start is under way", g.intention(g.res.Server), now, true)
	check("the holder has moved the slot", g.intention(g.res.Server), beforeMove, false)
	check("a later holder has moved it", g.intention(g.res.Server), slot.State{Confirmed: now.Confirmed - 1, ActivePID: 7}, true)
	check("the first start is on another server", g.intention(otherServer), now, false)
	check("the checkpoint is of another slot", ofOtherSlot, now, false)
	check("the holder has saved its checkpoint", g.streaming(), beforeMove, true)
	g.dropSlot()
	check("the slot is being created anew", g.intention(g.res.Server), beforeMove, true)
}

// The start has found no checkpoint, and another instance saves one.
func checkpointAppears(g *rig) {
	g.storeEvent()
	g.save(g.streaming())
	if err := g.checkCheckpointNotLost(g.t.Context(), &slot.State{}); !errors.Is(err, instance.ErrStartAgain) {
		g.t.Errorf("before the decision: got %v", err)
	}
	if err := g.openCheckpoints(g.t.Context(), nil); !errors.Is(err, errorpolicy.ErrConcurrentStart) {
		g.t.Errorf("after the decision: got %v", err)
	}
}

func lostHistory(g *rig) {
	ctx := g.t.Context()
	_, err := g.res.EnsureStreams(ctx, slotlock.None, nil)
	g.must(err)
	want := func(when string, o pipeline.Options, cp *publish.Checkpoint, want bool) {
		g.t.Helper()
		if got, err := g.recordLostHistory(ctx, slotlock.None, g.sql, &o, cp); got != want || err != nil {
			g.t.Errorf("%s: got %t, error %v", when, got, err)
		}
	}

	replay, first := pipeline.Options{Mode: pipeline.ModeReplay}, pipeline.Options{Mode: pipeline.ModeCreate}
	want("a dropped slot on the same server", replay, g.intention(g.res.Server), false)
	want("no slot on a server that may be restored", replay, g.intention(otherServer), true)
	replay.Found = &slot.State{}
	want("a lost slot after a restart of the server", replay, g.intention(otherServer), false)

	interrupted := g.intention(g.res.Server)
	want("an interrupted first start", first, interrupted, false)
	g.must(g.res.Records().Under(slotlock.None).RecordGap(ctx, &missing.Gap{Why: missing.Altered, Since: time.Now()}))
	want("the same with another gap", first, interrupted, false)

	g.name += "_lost"
	g.configure("outboxes: [{table: public.NAME}]")
	g.must(g.res.Records().Under(slotlock.None).RecordGap(ctx, &missing.Gap{Why: missing.HistoryLost, Since: time.Now()}))
	want("the same after it has found the history lost", first, interrupted, true)
}

func replayIsNeeded(g *rig) {
	ctx := g.t.Context()
	want := func(when string, want bool) {
		g.t.Helper()
		if got, err := ReplayNeeded(ctx, g.source); got != want || err != nil {
			g.t.Errorf("%s: got %t, error %v", when, got, err)
		}
	}
	_, err := ReplayNeeded(ctx, g.source)
	g.wantExit("without a checkpoint", err, exitcode.Usage, "no checkpoint")

	cp := g.streaming()
	g.save(cp)
	want("without a slot", true)
	g.configure("outboxes: [{table: public.NAME, rows: deleted}]")
	_, err = ReplayNeeded(ctx, g.source)
	g.wantExit("without kept rows", err, exitcode.Usage, "deletes the rows")
	g.configure("outboxes: [], tables: [{table: public.NAME, columns: [event_type]}]")
	want("with tables only", true)
	g.configure("outboxes: [{table: public.NAME}]")
	g.config.Source.Kind = "poll"
	want("with polling", false)

	g.configure("outboxes: [{table: public.NAME}]")
	g.withSlot()
	want("with a slot", false)
	cp.Phase = pipeline.PhaseReplay
	g.save(cp)
	want("with the slot of an unfinished replay", true)
}

func replayNeedsHistory(g *rig) {
	check := func(cp *publish.Checkpoint) error { return g.checkHistory(g.t.Context(), g.inspected(), cp, nil) }
	g.must(check(g.streaming()))

	ahead := g.streaming()
	ahead.Position = event.Position{Timeline: 1, Commit: 1 << 60}
	if _, diverged := errors.AsType[*history.DivergedError](check(ahead)); !diverged {
		g.t.Error("the server lacks published transactions, and the replay would begin")
	}

	foreign := g.streaming()
	foreign.Identity.DatabaseOID++
	if check(foreign) == nil {
		g.t.Error("the checkpoint is of another database, and the replay would begin")
	}
}

func replayNeedsStreams(g *rig) {
	_, err := g.res.EnsureStreams(g.t.Context(), slotlock.None, nil)
	g.must(err)
	g.exec("ALTER TABLE NAME ADD seq bigint GENERATED ALWAYS AS IDENTITY")
	cp := g.streaming()
	cp.CommittedAt = time.Now()
	check := func() error { return g.checkReplay(g.t.Context(), g.sql, g.inspected(), cp) }
	g.exec("DROP PUBLICATION NAME")
	g.must(check()) // the start creates it
	g.config.Slot.Create = false
	if err := check(); !errorpolicy.IsDrift(err) {
		g.t.Errorf("without a publication that may be created: got %v", err)
	}

	g.config.Slot.Create = true
	g.config.Streams[0].Name, g.source.Outboxes[0].StreamName = "MISSING", "MISSING"
	g.must(check()) // the stream never had a message
	cp.Streams = map[string]publish.Mark{"MISSING": {Seq: 5}}
	if _, isLoss := errors.AsType[*publish.LostError](check()); !isLoss {
		g.t.Error("the stream has lost its messages, and the replay would begin")
	}
}

func standbyNeedsCheckpoint(g *rig) {
	c := standbyCheck{starter: g.Starter, sql: g.source.LazySQL("test"), server: g.inspected()}
	defer c.sql.Close(g.t.Context())
	isReady := func() bool {
		_, _, err := c.askServers(g.t.Context())
		return err == nil
	}
	if isReady() {
		g.t.Error("it is ready without a checkpoint")
	}

	cp := g.streaming()
	for name, want := range map[string]bool{g.name: true, "other": false} {
		cp.Identity.Slot = name
		if g.save(cp); isReady() != want {
			g.t.Errorf("with a checkpoint of slot %s, it is ready: %t", name, !want)
		}
	}
}

func doctorReports(g *rig) {
	ctx, srv, cp := g.t.Context(), g.inspected(), g.streaming()
	cp.Phase = pipeline.PhaseReplay
	g.wantExit("an unfinished replay", Refusal(ctx, g.source, g.sql, g.res.Conn, srv, cp), exitcode.SlotLost, "unfinished")
	cp.Phase = ""

	catalog, err := slot.ReadCatalog(ctx, g.sql, g.name, g.source.Slot.Tables)
	g.must(err)
	cp.Catalog, err = json.Marshal(catalog)
	g.must(err)
	g.exec("CREATE TABLE NAME_new (LIKE NAME)")
	g.configure("outboxes: [{table: public.NAME}, {table: public.NAME_new}]")
	g.must(DriftError(ctx, g.source, g.sql, srv, cp)) // a new outbox has lost no rows

	g.exec("ALTER PUBLICATION NAME DROP TABLE NAME")
	g.wantExit("drift", DriftError(ctx, g.source, g.sql, srv, cp), exitcode.Drift, "may be missing")
	g.must(DriftError(ctx, g.source, g.sql, srv, nil))
}

// slot.snapshot is not set, and the table was empty when the start was decided.
func filledTableIsCopied(g *rig) {
	ctx, table := g.t.Context(), "public."+g.name
	g.exec("ALTER TABLE NAME ADD PRIMARY KEY (id)")
	g.configure("outboxes: [], tables: [{table: public.NAME, columns: [event_type]}, {table: public.missing, columns: [name]}]")
	g.must(g.source.DescribeTables(ctx, g.sql))
	plan := func(o pipeline.Options) (changes.State, bool) {
		reading := changes.Reading{Tables: map[string]changes.Seen{table: {OID: 1}}}
		g.must(g.planTables(ctx, g.sql, &o, nil, reading, false))
		state, known := o.Tables.Ledger.Tables[table]
		return state, known
	}

	g.insert()
	if state, _ := plan(pipeline.Options{Mode: pipeline.ModeCopy, Created: &slot.Created{}}); state.Wanted == "" {
		g.t.Error("the row is older than the slot, and is not copied")
	}
	for _, extended := range []bool{false, true} {
		g.tableWatcher.Extended = extended
		if _, known := plan(pipeline.Options{Mode: pipeline.ModeAdopt, Found: &slot.State{}}); known == extended {
			g.t.Errorf("the table has joined the publication after the slot: %t, and counts as published from its start: %t", extended, known)
		}
	}
}

func inspectionFails(g *rig) {
	g.source.Slot.URL = testkit.SharedPostgres(g.t).URL("no_such_database")
	if err := g.Run(g.t.Context()); err == nil || !strings.Contains(err.Error(), "no_such_database") {
		g.t.Errorf("got %v", err)
	}
}

func slotIsDroppedMeanwhile(g *rig) {
	for name, err := range map[string]error{"a standby": g.standBy(g.t.Context(), g.inspected()), "a replay": g.leaveSlotToHolder(g.t.Context())} {
		if !errors.Is(err, instance.ErrStartAgain) {
			g.t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestALostSlotIsNotReportedIfAReplayMayReplaceIt(t *testing.T) {
	s := idleStarter()
	if err := s.moreSerious(context.DeadlineExceeded, nil); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("with a sound slot: got %v", err)
	}
	s.config.Slot.OnLost = "replay"
	if err := s.moreSerious(context.DeadlineExceeded, &slot.LostError{}); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("with slot.on_lost: got %v", err)
	}
}

func TestAReplayKnowsWhoHasFinishedIt(t *testing.T) {
	for usedOwnSlot, want := range map[bool]error{true: pipeline.ErrReplayed, false: ErrOvertaken} {
		s := idleStarter()
		s.Replay, s.usedOwnSlot = &oldrows.ReplayOptions{}, usedOwnSlot
		if err := s.checkMode(t.Context(), pipeline.ModeResume, &findings{}); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func TestARepairDoesNotStandByForAnUnfinishedReplay(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for replay, refused := range map[*oldrows.ReplayOptions]bool{nil: true, {}: false} {
		s := idleStarter()
		s.res.ForCommand, s.Replay = true, replay
		if err := s.yieldToReplay(ended, &replayingError{}); (exitcode.Code(err) == exitcode.SlotLost) != refused {
			t.Errorf("a replay: %t, got %v", replay != nil, err)
		}
	}
}

func TestDoctorGivesADivergedHistoryItsExitCode(t *testing.T) {
	here := publish.Identity{SystemID: "1", DatabaseOID: 1}
	cp := &publish.Checkpoint{Identity: here, Position: event.Position{Timeline: 2, Commit: 100}}
	if err := HistoryError(cp, &history.Server{Identity: here, Timeline: 1}); exitcode.Code(err) != exitcode.Drift {
		t.Errorf("got %v", err)
	}
}
