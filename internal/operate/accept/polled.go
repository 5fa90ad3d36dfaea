package accept

import (
	"context"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/poller"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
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
	if err := records.Of(a.source, a.conn).CheckKind(ctx); err != nil {
		return err
	}
	if a.lostRecords, err = poller.FindLostRecords(ctx, a.source, a.conn); err != nil {
		return errorpolicy.FromNATS(err)
	}
	a.Plan = &history.Plan{Source: a.source.Config.Source.Name, Findings: []history.Finding{}, Events: []history.Event{}}
	cost := "these messages, except rows that are still in their tables"
	if a.KeepsNoRows {
		cost = "these messages"
	}
	for _, lost := range a.lostRecords.Streams {
		a.Findings = append(a.Findings, history.Finding{What: lost.Error(), Lost: cost, Purged: slices.Contains(a.lostRecords.Purged, lost.Stream)})
		a.State.Divergences = append(a.State.Divergences, incident.LossIn(lost.Stream, lost.Reason))
	}
	return a.findPolledGap(ctx)
}

// findPolledGap finds the rows that the streams have lost. Without the bucket, only the traces of an earlier life show a loss.
func (a *Acceptance) findPolledGap(ctx context.Context) error {
	forgot, err := records.Of(a.source, a.conn).NeverPolled(ctx)
	if err != nil {
		return err
	}
	_, err = a.openStream(ctx, publish.ParkedStream, nil)
	noBucket, used := errorpolicy.IsLost(err), false
	if err != nil && !noBucket {
		return errorpolicy.FromNATS(err)
	}
	var past *missing.Gap
	if forgot {
		if _, past, err = earlier.In(a.source, a.conn).PolledLives(ctx); err != nil {
			return err
		}
	}
	for _, sc := range a.source.Config.Streams {
		st, state, err := a.readStream(ctx, sc.Name)
		if err != nil {
			return err
		}
		used = used || state.Last > 0
		if i := slices.IndexFunc(a.lostRecords.Streams, func(lost *publish.LostError) bool { return lost.Stream == sc.Name }); i >= 0 {
			a.addLoss(sc.Name, a.lossOf(a.lostRecords.Streams[i], state.First <= 1))
		} else if forgot && st == nil && len(a.source.Subjects(sc.Name)) > 0 {
			a.addLoss(sc.Name, missing.Loss{Whole: true})
			a.State.Divergences = append(a.State.Divergences, incident.StreamLost.Incident(sc.Name+" does not exist"+neverStarted))
		} else if past != nil && past.Losses[sc.Name] != (missing.Loss{}) {
			a.addLoss(sc.Name, past.Losses[sc.Name])
			a.State.Divergences = append(a.State.Divergences, incident.LossIn(sc.Name, past.Why.String()))
		}
	}
	if noBucket && used {
		a.State.Divergences = append(a.State.Divergences, incident.BucketLost.Incident("it does not exist, so a loss in the streams cannot be seen"+neverStarted))
	}
	return nil
}
