package pipeline

import (
	"context"
	"encoding/json"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/streamcheck"
	"github.com/tidegate-cdc/tidegate/publish"
)

// passedEnds holds stream ends up to which no message belongs to an unfinished row. Reading begins there, because a mark moves only
// with the source's own messages, and a quiet source would have to read all that others have stored since. Losses are still detected
// by the marks.
type passedEnds struct {
	Ends map[string]streamcheck.End `json:"ends"`
	// AcceptedAt is that of the checkpoint. After an operator has accepted another state, finished rows may be sent again.
	AcceptedAt time.Time `json:"accepted_at,omitzero"`
}

// passedEndsOf returns the passed ends of a checkpoint, or none if they no longer hold or cannot be read. More is read then.
func passedEndsOf(cp *publish.Checkpoint) map[string]streamcheck.End {
	var p passedEnds
	if err := json.Unmarshal(cp.Passed, &p); err != nil {
		return nil
	}
	if cp.IsCopying() || !p.AcceptedAt.Equal(cp.AcceptedAt) {
		return nil
	}
	return p.Ends
}

// seenEnds holds stream ends that are not passed yet. Whichever instance sent a message before them, its row was committed before
// any LSN that is read later. So they are passed once all rows up to such an LSN are finished.
type seenEnds struct {
	ends map[string]streamcheck.End
	// at is a time after the ends were read.
	at time.Time
	// lsn is the first LSN that was read after that time, or 0 if there is none yet.
	lsn decoder.LSN
}

// arePassed reports whether the ends are passed. current is an LSN whose query began at askedAt. The first one that was asked for after
// e.at is recorded in e.lsn, and later calls keep it. finished is the LSN up to which all rows are finished.
func (e *seenEnds) arePassed(current decoder.LSN, askedAt time.Time, finished decoder.LSN) bool {
	if e.lsn == 0 && askedAt.After(e.at) {
		e.lsn = current
	}
	return e.lsn != 0 && e.lsn <= finished
}

// passEnds reports whether the seen ends are passed, and then records in the checkpoint those that lie beyond their stream's mark. It
// returns true even if it has recorded none: checkpointWritten then replaces the seen ends with newer ones. false is always safe, and only
// makes a later read of the streams longer.
func (s *Session) passEnds(point *publish.Checkpoint) bool {
	check := s.o.Postgres.Drift.Verified()
	if check == nil || !s.seenEnds.arePassed(s.o.Postgres.Drift.SafeLSN(), check.Began, s.tracker.confirmable) {
		return false
	}
	if point.IsCopying() || point.Overlaps || !s.Publisher.Idle() { // an LSN says nothing about rows that are read from a table
		return false
	}
	p := passedEnds{Ends: map[string]streamcheck.End{}, AcceptedAt: point.AcceptedAt}
	for _, st := range s.o.Streams {
		end := s.seenEnds.ends[st.Name]
		mark := point.Streams[st.Name]
		isHeldBack := mark != s.Publisher.Highest(st)
		if st != s.bucket && !isHeldBack && end.Seq > mark.Seq {
			p.Ends[st.Name] = end
		}
	}
	if len(p.Ends) > 0 {
		point.Passed, _ = json.Marshal(p) // without it, more is read
	}
	return true
}

// readAfterPassed reads a stream after a mark, or after a passed end if that is later and the stream still has it. covered is as in
// publish.Stream.ReadUncovered.
func (s *Session) readAfterPassed(ctx context.Context, st *publish.Stream, mark publish.Mark, passed streamcheck.End, covered uint64) (*publish.Tail, error) {
	if passed.Seq > mark.Seq {
		tail, err := st.ReadTail(ctx, passed.Seq, s.sourceName())
		if err != nil {
			return nil, err
		}
		// This is asked afterwards, because the stream may lose its end at any time.
		holds, err := passed.IsIn(ctx, s.nats(), st.Name)
		if err != nil {
			return nil, err
		}
		if holds && tail.Last >= passed.Seq {
			return tail, nil
		}
	}
	return st.ReadUncovered(ctx, mark.Seq, covered, s.sourceName())
}
