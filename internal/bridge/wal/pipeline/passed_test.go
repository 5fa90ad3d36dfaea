package pipeline

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/drift"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/streamcheck"
	"github.com/tidegate-cdc/tidegate/internal/ordered"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestEndsArePassedOnceALaterLSNIsFinished(t *testing.T) {
	seen := seenEnds{at: time.Unix(10, 0)}
	for _, step := range []struct {
		name              string
		askedAt           int64
		current, finished decoder.LSN
		want              bool
	}{
		{"the LSN is older than the ends", 9, 100, 100, false},
		{"another instance may have sent a row", 11, 200, 199, false},
		{"newer WAL does not matter", 12, 300, 200, true},
	} {
		if got := seen.arePassed(step.current, time.Unix(step.askedAt, 0), step.finished); got != step.want {
			t.Errorf("%s: passed is %v", step.name, got)
		}
	}
}

// checkedAt is a Drift whose last check has just passed at an LSN.
type checkedAt struct {
	Drift
	lsn decoder.LSN
}

func (checkedAt) Verified() *drift.Catalog { return &drift.Catalog{Began: time.Now()} }
func (c checkedAt) SafeLSN() decoder.LSN   { return c.lsn }

func TestWhichStreamEndsTheNextStartMaySkipTo(t *testing.T) {
	for name, c := range map[string]struct {
		alter func(*Session, *publish.Checkpoint)
		want  []string
	}{
		"all but that of the bucket":        {func(*Session, *publish.Checkpoint) {}, []string{"A", "B"}},
		"none before the rows are finished": {alter: func(s *Session, _ *publish.Checkpoint) { s.tracker.confirmable-- }},
		"none during a copy":                {alter: func(_ *Session, cp *publish.Checkpoint) { cp.Phase = PhaseInitial }},
		"none during an overlap":            {alter: func(_ *Session, cp *publish.Checkpoint) { cp.Overlaps = true }},
		"none while a write is under way":   {alter: func(s *Session, _ *publish.Checkpoint) { s.Send(s.ReserveBucketWrite(nil), time.Now()) }},
		"none whose mark is not the newest message": {
			func(_ *Session, cp *publish.Checkpoint) { cp.Streams = map[string]publish.Mark{"A": {Seq: 1}} }, []string{"B"},
		},
	} {
		s, cp := linkedSession(), &publish.Checkpoint{AcceptedAt: time.Unix(1, 0)}
		s.Publisher = ordered.New(&broker{answers: make(chan *nats.Msg, 1)}, "inbox", ordered.Options{})
		s.bucket = &publish.Stream{Name: "bucket"}
		s.o.Streams = []*publish.Stream{{Name: "A"}, {Name: "B"}, s.bucket}
		s.o.Postgres.Drift = checkedAt{lsn: s.tracker.confirmable}
		s.seenEnds.ends = map[string]streamcheck.End{"A": {Seq: 5}, "B": {Seq: 6}, "bucket": {Seq: 7}}
		c.alter(s, cp)

		s.passEnds(cp)
		cp.Phase = ""
		if got := slices.Sorted(maps.Keys(passedEndsOf(cp))); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v", name, got)
		}

		replayed, accepted := *cp, *cp
		replayed.Phase = PhaseReplay
		accepted.AcceptedAt = time.Unix(2, 0)
		if passedEndsOf(&replayed) != nil || passedEndsOf(&accepted) != nil {
			t.Errorf("%s: the ends outlast a recovery", name)
		}
	}
}
