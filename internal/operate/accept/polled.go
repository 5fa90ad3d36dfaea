package accept

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/bridge/poller"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/publish"
)

// readPolled finds what keeps a polling source from resuming. Its tables show what is published, so it has no checkpoint.
func (a *Acceptance) readPolled(ctx context.Context) (err error) {
	if a.conn, err = a.source.DialNATS(ctx, publish.Hooks{}); err != nil {
		return errorpolicy.FromNATS(err)
	}
	if _, err := a.findOwner(ctx); err != nil {
		return err
	}
	if err := a.store().CheckKind(ctx); err != nil {
		return err
	}
	if err := a.leaveOutDropped(ctx); err != nil {
		return err
	}
	if a.lostRecords, err = poller.FindLostRecords(ctx, a.source, a.conn); err != nil {
		return errorpolicy.FromNATS(err)
	}

	a.Plan = &history.Plan{Source: a.sourceName(), Findings: []history.Finding{}, Events: []history.Event{}}
	cost := "these messages, except rows that are still in their tables"
	if a.KeepsNoRows {
		cost = "these messages"
	}
	for _, lost := range a.lostRecords.Streams {
		purged := slices.Contains(a.lostRecords.Purged, lost.Stream)
		a.Findings = append(a.Findings, history.Finding{What: lost.Error(), Lost: cost, Purged: purged})
		a.diverges(incident.LossIn(lost.Stream, lost.Reason))
	}
	if err := a.findPolledUndone(ctx); err != nil {
		return err
	}
	if err := a.findUndecided(ctx); err != nil {
		return err
	}
	return a.findPolledGap(ctx)
}

// findPolledGap adds to a.whole the rows that the streams have lost. A loss that a.lostRecords does not list also becomes a divergence, but no
// finding, so only a recovery acts on it.
func (a *Acceptance) findPolledGap(ctx context.Context) error {
	noRecords, err := a.store().NeverPolled(ctx)
	if err != nil {
		return err
	}
	_, err = a.openStream(ctx, publish.ParkedStream, nil)
	noBucket := errorpolicy.IsLost(err)
	if err != nil && !noBucket {
		return errorpolicy.FromNATS(err)
	}

	// Without records, only the traces that an earlier poller has left in the tables and streams show a loss.
	var traced *missing.Gap
	if noRecords {
		if _, traced, err = earlier.In(a.source, a.conn).PolledUses(ctx); err != nil {
			return err
		}
	}

	anyStreamIsUsed := false
	for _, sc := range a.source.Config.Streams {
		stream, state, err := a.readStream(ctx, sc.Name)
		if err != nil {
			return err
		}
		anyStreamIsUsed = anyStreamIsUsed || state.Last > 0

		recorded := a.recordedLoss(sc.Name)
		isAbsent := stream == nil && len(a.source.Subjects(sc.Name)) > 0
		switch {
		case recorded != nil: // readPolled has reported it
			a.addLoss(sc.Name, a.lossOf(recorded, state.First <= 1))
		case noRecords && isAbsent:
			a.addLoss(sc.Name, missing.Loss{Whole: true})
			a.diverges(incident.StreamLost.Incident(sc.Name + " does not exist" + a.ifNeverStarted()))
		case len(a.undecidedIn(sc.Name)) > 0:
			loss := missing.Loss{Whole: true}
			if !noRecords && state.First > 1 { // the expired messages of its other outboxes are not lost
				loss = missing.Loss{Since: state.LastAt}
			}
			a.addLoss(sc.Name, loss)
			a.diverges(incident.LossIn(sc.Name, earlier.DescribeUndecided(a.undecidedIn(sc.Name))))
		case traced != nil && traced.Losses[sc.Name] != (missing.Loss{}):
			a.addLoss(sc.Name, traced.Losses[sc.Name])
			a.diverges(incident.LossIn(sc.Name, traced.Why.String()))
		}
	}

	if noBucket && anyStreamIsUsed {
		a.diverges(incident.BucketLost.Incident("it does not exist, so a loss in the streams cannot be seen" + a.ifNeverStarted()))
	}
	return nil
}

// recordedLoss returns what a stream has lost according to the poller's records, or nil.
func (a *Acceptance) recordedLoss(stream string) *publish.LostError {
	for _, lost := range a.lostRecords.Streams {
		if lost.Stream == stream {
			return lost
		}
	}
	return nil
}

var errRecordWritten = errors.New("a bridge or another command has written a record of the source in the meantime")

// explainConflict replaces the error of a write that has met another revision, as when a starting poller has recorded the loss too.
// It returns other errors, and nil, as they are.
func explainConflict(err error) error {
	if !errors.Is(err, publish.ErrChanged) {
		return err
	}
	return &exitcode.Error{
		Code: exitcode.Usage, Err: fmt.Errorf("accept divergence: %w", errRecordWritten),
		Hint: "stop all instances of the bridge, and run the command again",
	}
}
