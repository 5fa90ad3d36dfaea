package maintain

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/bridge/unsent"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/compare/rowstate"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// missingUncompared returns the ids of the old rows that the bridge has not verified yet, and that it will find missing. There are such rows
// if retention.keep is short, or if a long transaction delays verification. judged is the condition for the rows that stay for other reasons.
func (m *Maintainer) missingUncompared(ctx context.Context, conn *publish.Conn, cp *publish.Checkpoint, t *outbox, judged string) ([]string, error) {
	record, err := m.Source.Records(conn).ReadVerified(ctx, t.Table)
	if err != nil {
		return nil, err
	}
	proves, err := m.absenceProves(ctx, conn, cp, t, record)
	if err != nil || !proves {
		return nil, err
	}
	terms := []string{
		t.sql.InRange(outboxsql.Range{Column: record.Scope.Column, After: record.After}), fmt.Sprint(outboxsql.RowXID, " >= ", record.Earlier.XID),
		t.sql.Created("<", m.cutoff()), t.sql.Ours(), judged + " IS NOT TRUE",
	}
	for _, a := range t.attached {
		if a.Released {
			terms = append(terms, fmt.Sprint("t.tableoid <> ", a.OID))
		}
	}
	var keys missing.Keys
	err = outboxsql.Reading(ctx, m.read, func(tx pgx.Tx) error {
		return keys.Read(ctx, tx, t.sql, outboxsql.And(terms...), rowstate.Missing)
	})
	if err == nil {
		err = unsent.DropStored(ctx, m.Source, conn, t.source, &keys)
	}
	return keys.IDs(rowstate.Missing), err
}

// absenceProves reports whether each row after the record's cuts must have a message in the stream.
func (m *Maintainer) absenceProves(ctx context.Context, conn *publish.Conn, cp *publish.Checkpoint, t *outbox, record source.Verified) (bool, error) {
	verifies := m.Source.Config.Slot.VerifyInterval > 0 && record.Obstacle == ""
	fits := record.Scope.Stream == t.source.StreamName && t.sql.TypeOf(record.Scope.Column) == record.Scope.Type
	if !verifies || !fits {
		return false, nil
	}
	dismissed, err := m.Source.Records(conn).DismissedAt(ctx)
	since := record.Earlier.At
	excused := dismissed.After(since) || record.Forgotten.After(since) || cp.AcceptedAt.After(since)
	if err != nil || excused {
		return false, err
	}
	stream, err := conn.OpenStream(ctx, t.source.StreamName, nil)
	if err != nil {
		return false, err
	}
	state, err := stream.Info(ctx)
	return state.Deleted == 0 && state.First <= record.Earlier.Seq+1, err
}
