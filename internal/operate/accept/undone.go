package accept

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/bridge/poller"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// findPolledUndone adds a finding for each polled outbox of which a bridge has found events whose rows PostgreSQL has lost.
func (a *Acceptance) findPolledUndone(ctx context.Context) error {
	sql, err := a.source.ConnectSQL(ctx, "setup")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)
	if a.undone, err = poller.FindUndone(ctx, a.source, a.conn, sql); err != nil {
		return err
	}

	for _, u := range a.undone {
		a.Findings = append(a.Findings, history.Finding{What: u.What, Lost: "the transactions that have written these rows"})
		a.Events = append(a.Events, u.Events...)
		a.diverges(incident.HistoryDiverged.Incident(u.What))
	}
	a.State.ForeignEvents = int64(len(a.Events))
	return nil
}

// IsOnlyUndone reports whether all there is to accept is that PostgreSQL has lost rows of a polling source. Its bridge goes on meanwhile.
func (a *Acceptance) IsOnlyUndone() bool {
	return len(a.undone) > 0 && len(a.undone) == len(a.Findings)
}

func (a *Acceptance) acceptUndone(ctx context.Context) error {
	for _, u := range a.undone {
		if err := u.Accept(ctx, a.conn); err != nil {
			return errorpolicy.FromNATS(err)
		}
	}
	return nil
}
