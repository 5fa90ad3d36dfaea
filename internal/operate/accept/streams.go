package accept

import (
	"context"
	"errors"
	"slices"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/poller"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/process/errkind"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// checkStreams inspects the streams of all outboxes and the bucket of parked rows, and changes nothing.
func (a *Acceptance) checkStreams(ctx context.Context, cp *publish.Checkpoint, srv *history.Server) (found []history.Stream, open []*publish.Stream, err error) {
	names := make([]string, 0, len(a.source.Config.Streams)+1)
	for _, sc := range a.source.Config.Streams {
		names = append(names, sc.Name)
	}
	for _, name := range append(names, publish.ParkedStream) {
		subjects := a.source.Subjects(name)
		if len(subjects) == 0 && name != publish.ParkedStream {
			continue
		}
		st, err := a.openStream(ctx, name, subjects)
		f := history.Stream{Name: name}
		if gone := (*publish.LostError)(nil); errors.As(err, &gone) {
			f.Missing = true
			if cp.Records(name) {
				history.SetLostRange(gone, cp.Fingerprints[name], cp.Newest(name))
				f.Lost = gone
			}
			found = append(found, f)
			continue
		}
		if err == nil {
			err = a.checkStream(ctx, st, cp, srv, &f)
		}
		if err != nil {
			return nil, nil, err
		}
		found, open = append(found, f), append(open, st)
	}
	return found, open, nil
}

// checkHeld looks for a loss in the streams while a bridge holds the slot. That proves nothing, because each start holds it until it has found the
// loss. The checkpoint was read before the streams, so a working bridge cannot be ahead of them.
func (a *Acceptance) checkHeld(ctx context.Context, cp *publish.Checkpoint) error {
	if a.State.Rival != "" {
		return nil
	}
	a.source.RecallSubjects(cp)
	for _, sc := range a.source.Config.Streams {
		if !cp.Records(sc.Name) || len(a.source.Subjects(sc.Name)) == 0 {
			continue
		}
		st, err := a.openStream(ctx, sc.Name, a.source.Subjects(sc.Name))
		if err == nil {
			check := st.NewVerifier(cp.Fingerprints[st.Name]).Check
			err = publish.ConfirmLoss(ctx, nil, func() error { return check(ctx, cp.Streams[st.Name]) })
		}
		if lost := (*publish.LostError)(nil); errors.As(err, &lost) {
			a.State.Divergences = append(a.State.Divergences, incident.LossIn(sc.Name, lost.Reason))
		} else if err != nil && !errorpolicy.IsNotCovered(err) {
			return err
		}
	}
	return nil
}

// openStream opens a stream, or the bucket of parked rows, without creating or changing it.
func (a *Acceptance) openStream(ctx context.Context, name string, subjects []string) (*publish.Stream, error) {
	if name == publish.ParkedStream {
		return a.conn.OpenParkedBucket(ctx, parking.Prefixes(a.source.Config.Source.Name)...)
	}
	return a.conn.OpenStream(ctx, name, subjects)
}

func (a *Acceptance) checkStream(ctx context.Context, st *publish.Stream, cp *publish.Checkpoint, srv *history.Server, f *history.Stream) error {
	if cp == nil {
		cp = &publish.Checkpoint{}
	}
	watch := st.NewVerifier(cp.Fingerprints[st.Name])
	err := publish.ConfirmLoss(ctx, nil, func() error {
		err := watch.Check(ctx, cp.Streams[st.Name])
		if err == nil && st.Name == publish.ParkedStream {
			_, err = parking.ReadRows(ctx, a.conn, st, a.source.Config.Source.Name, cp)
		}
		return err
	})
	if errorpolicy.IsNotCovered(err) { // run adds the subjects, or reports them
		err = nil
	}
	if errors.As(err, &f.Lost) {
		f.Purged = errkind.Purged.Is(err)
		watch, err = st.NewVerifier(publish.Fingerprint{}), nil
		if checkErr := watch.Check(ctx, publish.Mark{}); !errorpolicy.IsNotCovered(checkErr) {
			err = checkErr
		}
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
	f.Before, err = history.Before(ctx, st, state, a.source.Config.Source.Name, func(p event.Position) bool { return p.Commit >= srv.Confirmed })
	return err
}

// CreateStreams creates the streams that are missing. The loss of their messages must be accepted first.
func (a *Acceptance) CreateStreams(ctx context.Context) error {
	for _, sc := range a.source.Config.Streams {
		if slices.Contains(a.Absent(), sc.Name) {
			if err := poller.AcceptWiped(ctx, a.source, a.conn, sc.Name); err != nil {
				return errorpolicy.ToExit(err)
			}
			if _, err := a.conn.EnsureStream(ctx, source.StreamConfig(sc), a.source.Subjects(sc.Name), false); err != nil {
				return errorpolicy.ToExit(errorpolicy.FromNATS(err))
			}
		}
	}
	return nil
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
