package bucket

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// answeredFor is how long an answer stays in the bucket, so that the command can read it.
const answeredFor = time.Hour

// RemoveOld removes entries from the bucket that are not needed any more: released rows that the slot does not send again, parts
// of rows that are resolved, old requests with their answers, and revived entries (see parking.Settled). If it is interrupted, the
// next session removes the rest.
func RemoveOld(ctx context.Context, b *instance.Resources, saved *publish.Checkpoint, now time.Time) error {
	s := sweep{res: b, saved: saved, now: now, progress: func() {}}
	return s.run(ctx)
}

// run removes the old entries. It purges only those that parking.Settled covers, because a crash of NATS can revive purged entries. So it
// saves that record first. nil does not mean that all are removed: it also ends if another instance has saved the record, or if the bucket
// has no room for it.
func (s *sweep) run(ctx context.Context) error {
	remove, err := s.plan(ctx)
	if err != nil {
		return err
	}
	return remove(ctx)
}

// plan is the part of run that only reads. It returns the rest.
func (s *sweep) plan(ctx context.Context) (remove func(context.Context) error, err error) {
	s.source = s.res.Config.Source.Name
	s.unresolved = map[string]bool{}
	s.answered = map[uint64]time.Time{}
	if s.settled, err = parking.ReadSettled(ctx, s.res.Conn, s.source); err != nil {
		return nil, err
	}
	state, err := s.res.Bucket.Info(ctx)
	if err != nil {
		return nil, err
	}

	old, err := s.findOld(ctx)
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context) error { return s.remove(ctx, state, old) }, nil
}

// remove is the part of run that writes. state is that of the bucket before old was found.
func (s *sweep) remove(ctx context.Context, state publish.State, old []*publish.Message) error {
	if len(old) == 0 && state.Messages == state.Last {
		// Nothing was ever removed, so nothing can be revived, and no record is needed.
		return nil
	}

	// Entries after the checkpoint may still be in use, and the newest one is needed to recognize the bucket.
	old = slices.DeleteFunc(old, func(e *publish.Message) bool { return e.Seq >= s.saved.Parked.Upto })
	slices.Reverse(old) // a request before its answer: without the answer it would look unfinished
	if err := s.settle(ctx, state.Last, old); err != nil {
		if errors.Is(err, publish.ErrChanged) || publish.IsStreamFull(err) { // another instance removes them, or none is left
			return nil
		}
		return err
	}

	for _, e := range old {
		if !s.settled.Covers(e.Seq) {
			continue
		}
		if err := s.purge(ctx, e); err != nil {
			return err
		}
	}
	return nil
}

func (s *sweep) purge(ctx context.Context, e *publish.Message) error {
	if err := s.res.Conn.Purge(ctx, e.Key(), e.Seq); err != nil {
		return err
	}
	delete(s.forget, e.Seq)
	s.progress()
	return nil
}

// RemoveOldPolled is RemoveOld for a polling source. Instances follow the bucket, so released rows stay for a while.
func RemoveOldPolled(ctx context.Context, b *instance.Resources) error {
	return RemoveOld(ctx, b, Polled(), time.Now())
}

// FindOldPolled is the part of RemoveOldPolled that only reads. remove does the rest.
func FindOldPolled(ctx context.Context, b *instance.Resources) (remove func(context.Context) error, err error) {
	s := sweep{res: b, saved: Polled(), now: time.Now(), progress: func() {}}
	return s.plan(ctx)
}

// Polled returns the checkpoint to use for a polling source, which saves none. It covers every revision.
func Polled() *publish.Checkpoint {
	return &publish.Checkpoint{Parked: publish.Parked{Upto: math.MaxUint64}}
}

// IsPassed reports whether the slot does not send a released row again. During an initial copy the tables are read again, and all released rows
// must be recognized.
func IsPassed(r *parking.Row, saved *publish.Checkpoint) bool {
	return !saved.IsCopying() && r.Position.Compare(saved.Position) <= 0
}

// settle saves the record of what is settled. If the bucket is too full for it, it purges old entries first, and no more than are
// needed. Rows come last in old: only they do harm if NATS crashes and revives them before the record is saved. Discarded rows
// are never purged before a record covers them.
func (s *sweep) settle(ctx context.Context, last uint64, old []*publish.Message) error {
	err := s.settled.Advance(ctx, s.res.Conn, s.source, last, s.open)
	for _, e := range old {
		if !publish.IsStreamFull(err) {
			break
		}
		if e.Seq >= last {
			continue
		}
		if _, discarded := s.forget[e.Seq]; discarded && !s.settled.Covers(e.Seq) {
			continue
		}
		if err = s.purge(ctx, e); err == nil {
			err = s.settled.Advance(ctx, s.res.Conn, s.source, last, s.open)
		}
	}
	return err
}

// sweep is one pass over the entries of a source.
type sweep struct {
	res     *instance.Resources
	source  string
	saved   *publish.Checkpoint
	settled *parking.Settled
	now     time.Time

	// forget has the revisions of the discarded rows that are still to be removed.
	forget map[uint64]int
	// progress is called for each removed entry.
	progress func()

	// open holds the revisions of unresolved rows and unfinished requests.
	open []uint64
	// unresolved holds the names of the unresolved rows.
	unresolved map[string]bool
	// answered holds when each request was finished, by its revision.
	answered map[uint64]time.Time
	// unreadable is set if a row is damaged, or of a newer format. Nothing is changed then.
	unreadable error
}

// findOld returns the entries that are not needed any more, with only their keys and sequences. Rows come first, then parts, answers and
// requests. It also fills s.open, s.unresolved and s.answered. After an error the result must not be used.
func (s *sweep) findOld(ctx context.Context) (old []*publish.Message, err error) {
	for _, kind := range []struct { // later kinds depend on earlier ones
		pattern string
		isOld   func(*publish.Message) bool
	}{
		{parking.Rows(s.source), s.visitRow},
		{parking.Parts(s.source), func(e *publish.Message) bool { return s.visitPart(ctx, e) }},
		{parking.Answers(s.source), s.visitAnswer},
		{parking.Requests(s.source), s.visitRequest},
	} {
		for e, err := range s.res.Bucket.ReadKeys(ctx, kind.pattern) {
			if err != nil {
				return nil, err
			}
			if kind.isOld(e) {
				e.Header, e.Data = nil, nil // the removal of many entries takes long
				old = append(old, e)
			}
		}
	}
	return old, s.unreadable
}

// visitRow reports whether the entry of a row may be removed: it is revived, to be forgotten, or released and not needed any more. It
// records an unresolved row in s.unresolved and s.open, and one that it cannot read in s.unreadable. false is the safe answer.
func (s *sweep) visitRow(e *publish.Message) (old bool) {
	r, err := parking.Decode(s.source, e)
	switch {
	case r == nil:
		s.unreadable = cmp.Or(s.unreadable, err)
		return false
	case s.settled.IsRevived(r):
		return true
	case r.CheckState() != nil:
		s.unreadable = r.CheckState()
	case r.State.Unresolved():
		s.unresolved[r.Name] = true
		s.open = append(s.open, e.Seq)
	}
	if _, forget := s.forget[e.Seq]; forget {
		return true
	}
	if r.State != parking.Released || !IsPassed(r, s.saved) {
		return false
	}
	// Polling instances learn of a release from this entry, so it stays for a while.
	return !s.res.Source.Polls() || s.now.Sub(e.At) > answeredFor
}

// visitPart reads the part's row again, because the pass misses a row that is overwritten during it. If that fails, the part stays.
func (s *sweep) visitPart(ctx context.Context, e *publish.Message) (old bool) {
	name := parking.PartOf(s.source, e.Key())
	if s.unresolved[name] {
		return false
	}
	row, err := s.res.Conn.Get(ctx, parking.BucketKey(s.source, name))
	if row != nil {
		s.visitRow(row)
	}
	return err == nil && !s.unresolved[name]
}

// visitAnswer reports whether an answer may be removed: a final one after answeredFor, and any other once its request is settled. It
// records a final one in s.answered, for visitRequest.
func (s *sweep) visitAnswer(e *publish.Message) (old bool) {
	request, ok := parking.RequestOf(s.source, e.Key())
	if !ok || !parking.IsDone(e) {
		return ok && s.settled.Covers(request)
	}
	s.answered[request] = e.At
	return s.now.Sub(e.At) > answeredFor
}

// visitRequest reports whether a request may be removed: together with its final answer or, without one, if it is settled. It adds an
// unfinished request to s.open. All answers must have been visited.
func (s *sweep) visitRequest(e *publish.Message) (old bool) {
	if at, ok := s.answered[e.Seq]; ok {
		return s.now.Sub(at) > answeredFor
	}
	if s.settled.Covers(e.Seq) {
		return true
	}
	s.open = append(s.open, e.Seq)
	return false
}
