package accept

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/poller"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// checkStreams inspects the streams of all outboxes and the bucket of parked rows, and changes nothing. open holds those that exist.
// found has an entry for each. A missing stream or a loss is noted there, and is no error. cp may be nil.
func (a *Acceptance) checkStreams(ctx context.Context, cp *publish.Checkpoint, srv *history.Server) (found []history.Stream, open []*publish.Stream, err error) {
	for _, name := range append(a.usedStreams(), publish.ParkedStream) {
		f := history.Stream{Name: name}
		stream, err := a.openStream(ctx, name, a.source.Subjects(name))
		if gone, isGone := errors.AsType[*publish.LostError](err); isGone {
			f.Missing = true
			if cp.Records(name) { // otherwise nothing shows that it ever existed
				history.SetLostRange(gone, cp.Fingerprints[name], cp.Newest(name))
				f.Lost = gone
			}
			found = append(found, f)
			continue
		}
		if err != nil {
			return nil, nil, err
		}

		if err := a.checkStream(ctx, stream, cp, srv, &f); err != nil {
			return nil, nil, err
		}
		found = append(found, f)
		open = append(open, stream)
	}
	return found, open, nil
}

// usedStreams returns the names of the configured streams to which this source publishes.
func (a *Acceptance) usedStreams() (names []string) {
	for _, sc := range a.source.Config.Streams {
		if len(a.source.Subjects(sc.Name)) > 0 {
			names = append(names, sc.Name)
		}
	}
	return names
}

// checkHeld looks for a loss in the streams while a bridge holds the slot. A held slot does not prove that the bridge works, because
// each start holds it until it has found the loss. The checkpoint was read before the streams, so a working bridge causes no false alarm.
// A loss becomes a divergence, and is no error. If cp is nil or of another slot, setCheckpoint has set Rival, and nothing is checked.
func (a *Acceptance) checkHeld(ctx context.Context, cp *publish.Checkpoint) error {
	if a.State.Rival != "" {
		return nil
	}

	a.source.RecallSubjects(cp)
	for _, name := range a.usedStreams() {
		if !cp.Records(name) {
			continue
		}
		err := a.checkIntact(ctx, name, cp)
		if lost, isLost := errors.AsType[*publish.LostError](err); isLost {
			a.diverges(incident.LossIn(name, lost.Reason))
		} else if ignoreUncovered(err) != nil {
			return err
		}
	}
	return nil
}

// checkIntact returns a *publish.LostError if a stream is gone, or has lost messages that the checkpoint records.
func (a *Acceptance) checkIntact(ctx context.Context, name string, cp *publish.Checkpoint) error {
	stream, err := a.openStream(ctx, name, a.source.Subjects(name))
	if err != nil {
		return err
	}
	watch := stream.NewVerifier(cp.Fingerprints[stream.Name])
	return publish.ConfirmLoss(ctx, nil, func() error { return watch.Check(ctx, cp.Streams[stream.Name]) })
}

// openStream opens a stream, or the bucket of parked rows, without creating or changing it.
func (a *Acceptance) openStream(ctx context.Context, name string, subjects []string) (*publish.Stream, error) {
	if name == publish.ParkedStream {
		return a.conn.OpenParkedBucket(ctx, parking.Prefixes(a.sourceName())...)
	}
	return a.conn.OpenStream(ctx, name, subjects)
}

// checkStream fills in f for a stream that exists: what it has lost since the checkpoint, which may be nil, and what it holds now.
func (a *Acceptance) checkStream(ctx context.Context, st *publish.Stream, cp *publish.Checkpoint, srv *history.Server, f *history.Stream) error {
	if cp == nil {
		cp = &publish.Checkpoint{}
	}

	watch := st.NewVerifier(cp.Fingerprints[st.Name])
	err := publish.ConfirmLoss(ctx, nil, func() error {
		err := watch.Check(ctx, cp.Streams[st.Name])
		if err == nil && st.Name == publish.ParkedStream {
			_, err = parking.ReadRows(ctx, a.conn, st, a.sourceName(), cp)
		}
		return err
	})
	err = ignoreUncovered(err)

	if lost, isLost := errors.AsType[*publish.LostError](err); isLost {
		f.Lost = lost
		f.Purged = errors.Is(err, publish.ErrPurged)

		// The new checkpoint needs the fingerprint of the stream as it is now.
		watch = st.NewVerifier(publish.Fingerprint{SubjectLimit: cp.Fingerprints[st.Name].SubjectLimit})
		err = ignoreUncovered(watch.Check(ctx, publish.Mark{}))
	}
	if err != nil {
		return err
	}
	f.Fingerprint = watch.Fingerprint()

	state, err := st.Info(ctx)
	if err != nil {
		return err
	}
	f.Last = state.Last

	slotSendsAgain := func(p event.Position) bool { return p.Commit >= srv.Confirmed }
	f.Before, err = history.Before(ctx, st, state, a.sourceName(), slotSendsAgain)
	return err
}

// ignoreUncovered returns nil for the error that a stream lacks some of the source's subjects. The next start adds them, or reports them.
func ignoreUncovered(err error) error {
	if errorpolicy.IsNotCovered(err) {
		return nil
	}
	return err
}

// CreateStreams creates the streams that are missing. The loss of their messages must be accepted first. lock comes from Lock,
// or is slotlock.None if nothing was accepted.
func (a *Acceptance) CreateStreams(ctx context.Context, lock *slotlock.Lock) error {
	if err := lock.Check(ctx); err != nil {
		return err
	}
	absent := a.Absent()
	for _, sc := range a.source.Config.Streams {
		if !slices.Contains(absent, sc.Name) {
			continue
		}
		if err := poller.AcceptWiped(ctx, a.source, a.conn, sc.Name); err != nil {
			return errorpolicy.ToExit(explainConflict(err))
		}
		age, err := a.formerMaxAge(ctx, sc.Name)
		if err == nil {
			_, err = a.conn.EnsureStream(ctx, source.StreamConfig(sc, age), a.source.Subjects(sc.Name), false)
		}
		if err != nil {
			return errorpolicy.ToExit(errorpolicy.FromNATS(err))
		}
	}
	return nil
}

// formerMaxAge returns the max_age that was recorded for a stream, or 0.
func (a *Acceptance) formerMaxAge(ctx context.Context, stream string) (time.Duration, error) {
	if a.source.Polls() {
		return poller.RecordedMaxAge(ctx, a.source, a.conn, stream)
	}
	return a.oldCheckpoint.MaxAge(stream), nil
}

// Absent returns the names of the streams that are missing.
func (a *Acceptance) Absent() (names []string) {
	for _, st := range a.State.Streams {
		if st.Missing {
			names = append(names, st.Name)
		}
	}
	return names
}
