package accept

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/bridge/poller"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/history"
	"github.com/tidegate-cdc/tidegate/publish"
)

// surveyPolled finds what keeps a polling source from resuming. Its tables show what is published, so it has no checkpoint.
func (a *Acceptance) surveyPolled(ctx context.Context) (err error) {
	if a.conn, err = a.source.DialNATS(ctx, publish.Hooks{}); err != nil {
		return errorpolicy.FromNATS(err)
	}
	if err := a.source.CheckPolledFormat(ctx, a.conn); err != nil {
		return err
	}
	if a.notes, err = poller.FindLostNotes(ctx, a.source, a.conn); err != nil {
		return errorpolicy.FromNATS(err)
	}
	a.Plan = &history.Plan{Source: a.source.Config.Source.Name, Findings: []history.Finding{}, Events: []history.Event{}}
	for _, lost := range a.notes.Streams {
		a.Findings = append(a.Findings, history.Finding{
			What: lost.Error(), Lost: "these messages, except rows that are still in their tables: tidegate verify --repair publishes them again",
		})
	}
	return nil
}
