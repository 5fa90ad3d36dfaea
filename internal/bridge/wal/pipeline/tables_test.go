package pipeline

import (
	"context"
	"errors"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/slot"
)

func TestPartitionsAndLabelsOfTheStreamLastUntilALaterReading(t *testing.T) {
	f := newTableReceiver(t)
	s := f.session
	ledgerNow := func() *changes.Ledger { return &changes.Ledger{Tables: maps.Clone(s.ledger.Tables)} }
	before := ledgerNow()

	f.begin()
	for i, label := range []string{"new", "newer"} {
		f.describe(tableRelation(partitionOID+uint32(i), "partition"))
		f.create(f.piers, "a")
		f.handle(&decoder.Message{Kind: decoder.KindInsert, Relation: f.buoys, New: tuple("a", label)})
	}
	s.takeNotes()
	s.followTables(s.o.Tables.Reading, before)
	piers, buoys := f.checkpointed("piers"), f.checkpointed("buoys")
	if len(piers.Parts) != 2 || len(buoys.Labels) != 2 || s.TablesSaved() {
		t.Errorf("want two partitions and two labels to be saved: %+v", s.ledger.Tables)
	}

	// The catalog has neither: the partitions were dropped, and the labels renamed.
	s.followTables(s.o.Tables.Reading, ledgerNow())
	if f.checkpointed("piers").Wanted == "" || f.checkpointed("buoys").Wanted == "" {
		t.Errorf("want a copy of both tables: %+v", s.ledger.Tables)
	}
}

func TestWhatAReadingOfTheCatalogDoesToATable(t *testing.T) {
	type outcome struct{ problem, restart, streams bool }
	for name, c := range map[string]struct {
		alter func(*changes.Seen)
		want  outcome
	}{
		"a vacuum":      {func(s *changes.Seen) { s.Signature.File++ }, outcome{streams: true}},
		"other columns": {func(s *changes.Seen) { s.Signature.Shape = "other" }, outcome{problem: true, restart: true, streams: true}},
		"a refusal":     {func(s *changes.Seen) { s.Problem = "it has no key" }, outcome{problem: true}},
	} {
		f := newTableReceiver(t)
		reading := f.session.o.Tables.Reading
		reading.Tables = maps.Clone(reading.Tables)
		seen := reading.Tables["public.buoys"]
		c.alter(&seen)
		reading.Tables["public.buoys"] = seen

		restart := f.session.compareTables(reading)
		f.lsn = reading.Ended
		f.begin()
		f.create(f.piers, "a")
		f.wantChanges("0 created a")
		f.create(f.buoys, "b")
		state := f.checkpointed("buoys")
		got := outcome{problem: state.Problem != "", restart: restart, streams: len(f.items()) > 0}
		if got != c.want || f.session.TablesSaved() {
			t.Errorf("%s: got %+v, want %+v and a checkpoint", name, got, c.want)
		}
		if !got.problem && state.Signature != seen.Signature {
			t.Errorf("%s: the new signature is not saved", name)
		}

		restart = f.session.compareTables(f.session.o.Tables.Reading)
		_, live := f.session.TableState("public.buoys")
		if restart != got.problem || live == got.problem {
			t.Errorf("%s is undone: restart %v, live %v", name, restart, live)
		}
	}
}

// partitionWatcher has one answer about every partition.
type partitionWatcher struct {
	TableWatcher
	part changes.SeenPart
	err  error
}

func (w partitionWatcher) Part(context.Context, *changes.Shape, uint32) (changes.SeenPart, error) {
	return w.part, w.err
}

func TestAPartitionThatIsDescribedAgainIsPublishedOnlyIfItIsStillAttached(t *testing.T) {
	for _, c := range []struct {
		watcher partitionWatcher
		want    []string
	}{
		{partitionWatcher{part: changes.SeenPart{Born: true}}, []string{"0 created a", "1 created b"}},
		{partitionWatcher{}, []string{"0 created a"}},
		{partitionWatcher{err: errors.New("no answer")}, []string{"0 created a"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newTableReceiver(t)
			s := f.session
			s.o.Postgres.Tables = c.watcher
			s.replication = &slot.Stream{}
			f.attachChecks = make(chan attachCheck, 1)
			f.started.Store(true)

			f.begin()
			f.describe(tableRelation(partitionOID, "piers_1"))
			f.create(f.piers, "a")
			f.describe(tableRelation(partitionOID, "piers_1"))
			paused := f.Full()
			f.must(s.runAttachChecks(t.Context(), &s.ledger, time.Second))
			if !paused || f.Full() {
				t.Errorf("reading pauses before the answer: %v, and after it: %v", paused, f.Full())
			}

			f.create(f.piers, "b")
			f.wantChanges(c.want...)
			problem := f.checkpointed("piers").Problem
			if (problem == "") != c.watcher.part.Born {
				t.Errorf("after the answer %+v, the problem is %q", c.watcher, problem)
			}
		})
	}
}

func TestAStateThatIsSetDuringAWriteWaitsForTheNextCheckpoint(t *testing.T) {
	f := newTableReceiver(t)
	s := f.session
	s.replication = &confirmations{}
	notified := ""
	set := func(why string) {
		s.SetTableState("public.piers", changes.State{Wanted: why})
		s.AfterSave(func() { notified += why })
	}
	finishWrite := func(c pendingCheckpoint, err error, want string) {
		t.Helper()
		f.must(s.checkpointWritten(c, err, time.Now()))
		s.notifySaved()
		if notified != want {
			t.Errorf("%q count as saved, want %q", notified, want)
		}
	}

	set("a")
	set("b")
	first := s.nextCheckpoint(time.Now())
	set("c")
	finishWrite(first, errorpolicy.FromNATS(nats.ErrTimeout), "")
	finishWrite(first, nil, "ab")

	s.notBefore = time.Time{}
	s.startCheckpoint(s.savedAt)
	if !s.saving {
		t.Error("the next checkpoint does not begin at once")
	}
	finishWrite(s.nextCheckpoint(time.Now()), nil, "abc")
}

func TestARepairWaitsUntilTheCheckpointHasItsRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTableReceiver(t)
		s := f.session
		s.replication = endingAt{Replication: &confirmations{}}
		s.results = make(chan result)
		done := make(chan error, 1)
		go func() { done <- s.SaveTableRead(t.Context(), 100) }()

		apply := <-s.results
		f.must(apply(time.Now()))
		s.notifySaved()
		synctest.Wait()
		if len(done) > 0 || s.ledger.Planned.Commit != 99 {
			t.Errorf("the repair goes on: %v; the read is recorded at %s", len(done) > 0, s.ledger.Planned)
		}

		f.must(s.checkpointWritten(s.nextCheckpoint(time.Now()), nil, time.Now()))
		s.notifySaved()
		f.must(<-done)
	})
}
