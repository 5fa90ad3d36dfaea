package records_test

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

type losses = map[string]missing.Loss

var gapKey = parking.GapKey("app")

func hour(n int) time.Time { return time.Date(2026, 1, 1, n, 0, 0, 0, time.UTC) }

func (s *scene) gap() *records.OpenGap {
	s.t.Helper()
	gap, err := s.ReadGap(s.t.Context())
	s.must(err)
	return gap
}

func TestNewGapNeverReplacesOrNarrowsTheOpenOne(t *testing.T) {
	s := newScene(t, withSlot)
	for _, c := range []struct {
		name             string
		open, next, want missing.Gap
	}{
		{"a later one", missing.Gap{Since: hour(1), Floor: 10}, missing.Gap{Since: hour(2), Floor: 20}, missing.Gap{Since: hour(1), Floor: 10}},
		{"an earlier one", missing.Gap{Since: hour(2), Floor: 20}, missing.Gap{Since: hour(1), Floor: 10}, missing.Gap{Since: hour(1), Floor: 10}},
		{"after an estimated one", missing.Gap{Since: hour(1)}, missing.Gap{Since: hour(2), Floor: 20}, missing.Gap{Since: hour(1)}},
		{
			"a later end",
			missing.Gap{Since: hour(1), Ceiling: 15, Until: hour(2)},
			missing.Gap{Since: hour(3), Ceiling: 25, Until: hour(4)},
			missing.Gap{Since: hour(1), Ceiling: 25, Until: hour(4)},
		},
		{
			"a loss after a lost slot",
			missing.Gap{Since: hour(1), Floor: 10},
			missing.Gap{Losses: losses{"A": {Since: hour(2)}}},
			missing.Gap{Since: hour(1), Floor: 10, Losses: losses{"A": {Since: hour(2)}}},
		},
		{
			"a loss with an unknown start",
			missing.Gap{Losses: losses{"A": {Since: hour(1)}}},
			missing.Gap{Losses: losses{"A": {}}},
			missing.Gap{Losses: losses{"A": {Since: hour(1), Whole: true}}},
		},
		{
			"losses of several streams",
			missing.Gap{Losses: losses{"A": {Since: hour(1), Whole: true}, "B": {Since: hour(1)}}},
			missing.Gap{Losses: losses{"A": {Since: hour(2)}, "C": {Since: hour(2)}}},
			missing.Gap{Losses: losses{"A": {Since: hour(1), Whole: true}, "B": {Since: hour(1)}, "C": {Since: hour(2)}}},
		},
	} {
		s.put(gapKey, "")
		c.open.Why, c.next.Why, c.want.Why = missing.SlotLost, missing.NATSLost, missing.NATSLost
		s.must(s.RecordGap(t.Context(), &c.open))
		if whole := c.next.With(&s.gap().Gap); !reflect.DeepEqual(*whole, c.want) {
			t.Errorf("%s: a replay would get %#v, want %#v", c.name, whole, c.want)
		}
		s.must(s.RecordGap(t.Context(), &c.next))
		if got := s.gap().Gap; !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: recorded %#v, want %#v", c.name, got, c.want)
		}
	}
}

func TestGapThatWasWidenedSinceItWasExaminedStaysOpen(t *testing.T) {
	s := newScene(t, withSlot)
	s.must(s.RecordGap(t.Context(), &missing.Gap{Why: missing.SlotLost, Since: hour(2)}))
	examined := s.gap()
	s.must(s.RecordGap(t.Context(), &missing.Gap{Why: missing.Restored, Since: hour(1)}))
	for _, err := range []error{s.CloseGap(t.Context(), examined), s.RecordDismissal(t.Context(), hour(3), examined)} {
		if !errors.Is(err, publish.ErrChanged) || s.gap() == nil {
			t.Fatalf("the gap is %v: %v", s.gap(), err)
		}
	}
	s.must(s.CloseGap(t.Context(), s.gap()))
	if s.stored(gapKey) != "" {
		t.Errorf("the closed gap is stored as %s, and releases store nothing", s.stored(gapKey))
	}
}

// A repair examines the gap of a replay, and the bridge narrows it before the repair closes it.
func TestGapThatWasOnlyNarrowedSinceItWasExaminedIsClosed(t *testing.T) {
	s := newScene(t, withSlot)
	ctx := t.Context()
	checkpoints, err := publish.OpenCheckpoints(ctx, s.conn, 1, jetstream.MemoryStorage)
	s.must(err)
	_, err = checkpoints.Load(ctx, "app")
	s.must(err)
	s.must(checkpoints.Save(ctx, slotlock.None, &publish.Checkpoint{Source: "app", Identity: publish.Identity{SystemID: "1", Database: "app", Slot: "app"}}))

	replay := func(since int) {
		s.must(s.RecordGap(ctx, &missing.Gap{Why: missing.NotCompared, Since: hour(since), Until: hour(9)}))
	}
	narrow := func() {
		if gap, err := s.NarrowGap(ctx); !gap.OnlyOwesComparison() {
			t.Fatalf("the gap was not narrowed: %v, %v", gap, err)
		}
	}
	loseStream := func() { s.must(s.RecordGap(ctx, &missing.Gap{Why: missing.NATSLost, Losses: losses{"A": {}}})) }
	dismiss := func() { s.must(s.RecordDismissal(ctx, hour(7), nil)) }

	for _, c := range []struct {
		name      string
		meanwhile []func()
		closes    bool
	}{
		{"narrowed", []func(){narrow}, true},
		{"narrowed, and another incident", []func(){narrow, loseStream}, false},
		{"a replay of older rows, narrowed", []func(){func() { replay(1) }, narrow}, false},
		{"narrowed, and a dismissal", []func(){narrow, dismiss}, false},
	} {
		for _, end := range []func(*records.OpenGap) error{
			func(gap *records.OpenGap) error { return s.CloseGap(ctx, gap) },
			func(gap *records.OpenGap) error { return s.RecordDismissal(ctx, hour(8), gap) },
		} {
			s.put(gapKey, "")
			replay(2)
			examined := s.gap()
			for _, write := range c.meanwhile {
				write()
			}

			err := end(examined)
			if closed := s.gap() == nil; closed != c.closes || errors.Is(err, publish.ErrChanged) == c.closes {
				t.Errorf("%s: the gap is %v: %v", c.name, s.gap(), err)
			}
		}
	}
}

func TestDismissalOutlivesGaps(t *testing.T) {
	s := newScene(t, withSlot)
	ctx := t.Context()
	open := func() error { return s.RecordGap(ctx, &missing.Gap{Why: missing.SlotLost, Since: hour(1)}) }
	for i, c := range []struct {
		do        func() error
		open      bool
		dismissed time.Time
	}{
		{open, true, time.Time{}},
		{func() error { return s.RecordDismissal(ctx, hour(2), nil) }, true, hour(2)}, // no gap was examined
		{func() error { return s.RecordDismissal(ctx, hour(3), s.gap()) }, false, hour(3)},
		{open, true, hour(3)},
		{func() error { return s.CloseGap(ctx, s.gap()) }, false, hour(3)},
	} {
		s.must(c.do())
		if at, err := s.DismissedAt(ctx); !at.Equal(c.dismissed) || (s.gap() != nil) != c.open {
			t.Errorf("after step %d: gap %v, dismissed at %v (%v); want open: %t, dismissed at %v", i, s.gap(), at, err, c.open, c.dismissed)
		}
	}
}

func TestGapKeepsTheFieldsOfANewerRelease(t *testing.T) {
	s := newScene(t, withSlot)
	s.put(gapKey, `{"why":"the slot was lost or dropped","since":"2026-01-01T02:00:00Z","newer":1}`)
	s.must(s.RecordGap(t.Context(), &missing.Gap{Why: missing.Restored, Since: hour(1)}))
	s.must(s.CloseGap(t.Context(), s.gap()))
	if s.gap() != nil || s.stored(gapKey) != `{"newer":1,"why":""}` {
		t.Errorf("the closed gap is stored as %s", s.stored(gapKey))
	}
}

func TestDamagedGapGivesWayOnlyToOneThatCoversEveryRow(t *testing.T) {
	s := newScene(t, withSlot)
	s.put(gapKey, "garbage")
	s.wantDamaged(s.RecordDismissal(t.Context(), hour(1), nil), gapKey)
	err := s.RecordGap(t.Context(), &missing.Gap{Why: missing.SlotLost, Since: hour(1)})
	s.wantDamaged(err, gapKey)
	s.follow(err)
	if got, want := s.gap(), (losses{"OUTBOX": {Whole: true}, "OTHER": {Whole: true}}); got == nil || !reflect.DeepEqual(got.Losses, want) || got.Ceiling != 0 {
		t.Errorf("the gap is %#v", got)
	}
}

func TestPolledGapIsWrittenOnlyIfItWidensTheOpenOne(t *testing.T) {
	s := newSceneWithTables(t, withPolling)
	for _, c := range []struct {
		losses losses
		writes bool
	}{
		{losses{"OUTBOX": {Since: hour(1)}}, true},
		{losses{"OUTBOX": {Since: hour(1)}}, false},
		{losses{"OUTBOX": {Whole: true}}, true},
		{losses{"OUTBOX": {Whole: true}}, false},
		{losses{"OTHER": {Since: hour(1)}}, true},
		{losses{"OUTBOX": {Whole: true}, "OTHER": {Whole: true}}, true},
		{losses{"OUTBOX": {Whole: true}, "OTHER": {Whole: true}, "THIRD": {Whole: true}}, true},
	} {
		before := s.stored(gapKey)
		s.must(s.OpenPolledGap(t.Context(), &missing.Gap{Why: missing.EventsWithoutRecords, Losses: c.losses}))
		if after := s.stored(gapKey); (after != before) != c.writes || !strings.Contains(after, `"ceiling"`) {
			t.Errorf("%v has turned %s into %s", c.losses, before, after)
		}
	}

	s.must(s.CloseGap(t.Context(), s.gap()))
	s.must(s.MarkPolled(t.Context()))
	s.must(s.OpenPolledGap(t.Context(), &missing.Gap{Why: missing.EventsWithoutRecords, Losses: losses{"OUTBOX": {Whole: true}}}))
	if gap := s.gap(); gap != nil {
		t.Errorf("a late instance has opened the gap again: %v", gap)
	}
}

// The start would otherwise record that the source is polled, and no later one would look for the loss.
func TestPolledGapThatCannotBeStoredIsAnError(t *testing.T) {
	s := newSceneWithTables(t, withPolling)
	bucket, err := s.conn.JetStream().Stream(t.Context(), publish.ParkedStream)
	s.must(err)
	full := bucket.CachedInfo().Config
	full.MaxBytes = 1
	_, err = s.conn.JetStream().UpdateStream(t.Context(), full)
	s.must(err)

	err = s.OpenPolledGap(t.Context(), &missing.Gap{Why: missing.EventsWithoutRecords, Losses: losses{"OUTBOX": {Whole: true}}})
	if err == nil || s.gap() != nil {
		t.Errorf("the bucket is full, the error is %v, and the gap is %v", err, s.gap())
	}
}

func TestGapBeginsAtTheLastCommitOfItsCheckpoint(t *testing.T) {
	for want, cp := range map[time.Time]*publish.Checkpoint{
		hour(1): {CommittedAt: hour(1), AcceptedAt: hour(2), WrittenAt: hour(3)},
		hour(2): {AcceptedAt: hour(2), WrittenAt: hour(3)},
		hour(3): {WrittenAt: hour(3)},
	} {
		if gap := records.LostSlotGap(cp, history.Horizon{XID: 7}); !gap.Since.Equal(want) || gap.Floor != 7 {
			t.Errorf("the gap is %#v, want it to begin at %v and transaction 7", gap, want)
		}
	}
}

func TestHintOfAGapIsAsReleasesServeIt(t *testing.T) {
	if want := "tidegate recover counts them, and with --yes publishes them and closes the gap"; records.GapHint != want {
		t.Errorf("the hint is %q, want %q", records.GapHint, want)
	}
}

func TestAGapCountsAsReplayedOnlyAfterAWholeReplay(t *testing.T) {
	for name, c := range map[string]struct {
		why  missing.Cause
		cp   *publish.Checkpoint
		want bool
	}{
		"the replay has ended":          {missing.NotCompared, &publish.Checkpoint{AcceptedAt: hour(2)}, true},
		"it is unfinished":              {missing.NotCompared, &publish.Checkpoint{Phase: "replay"}, false},
		"an accept has ended it":        {missing.NotCompared, &publish.Checkpoint{AcceptedAt: hour(4)}, false},
		"the checkpoint is lost":        {missing.NotCompared, nil, false},
		"another incident has followed": {missing.SlotLost, &publish.Checkpoint{}, false},
	} {
		gap := records.OpenGap{Gap: missing.Gap{Why: c.why, Since: hour(1), Until: hour(3)}}
		if got := gap.IsReplayed(c.cp); got != c.want {
			t.Errorf("%s: replayed: %t", name, got)
		}
	}
	if lost := (records.OpenGap{Gap: missing.Gap{Why: missing.NATSLost}}); lost.OnlyOwesComparison() {
		t.Error("the loss of a stream owes only a comparison")
	}
}

func TestTwoProcessesMayCloseTheSameGap(t *testing.T) {
	s := newScene(t, withSlot)
	s.must(s.RecordGap(t.Context(), &missing.Gap{Why: missing.SlotLost, Since: hour(1)}))
	examined := s.gap()
	s.must(s.CloseGap(t.Context(), examined))
	s.must(s.CloseGap(t.Context(), examined))
	if s.gap().IsReplayed(&publish.Checkpoint{}) {
		t.Error("a closed gap counts as replayed")
	}

	s.put(parking.GapKey("app"), "garbage") // it may have been a wider gap
	if err := s.CloseGap(t.Context(), examined); err == nil || s.stored(parking.GapKey("app")) != "garbage" {
		t.Errorf("a damaged gap was closed: %v", err)
	}
}

func TestAGapHasNoKnownStartWithoutACommit(t *testing.T) {
	for cp, want := range map[*publish.Checkpoint]time.Time{
		nil:                    {},
		{WrittenAt: hour(1)}:   {},
		{CommittedAt: hour(1)}: hour(1).Add(-missing.LookBack),
	} {
		if got := records.GapStart(cp); !got.Equal(want) {
			t.Errorf("after %+v, the gap starts at %v, want %v", cp, got, want)
		}
	}
}
