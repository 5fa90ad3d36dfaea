package maintain

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/selfcheck"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/compare/rowstate"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/publish"
)

// uncompared says which of the old rows that the bridge has not verified yet have to stay. There are such rows if retention.keep is short,
// or if a long transaction delays verification.
type uncompared struct {
	// keys holds those that the bridge will find missing, unless the stream has them.
	keys missing.Keys
	// waiting keeps all of them if they are too many to be looked for in the stream. Otherwise it is empty.
	waiting rowstate.Rules
}

// readUncompared reads the old rows that the bridge has not verified yet.
// keptAnyway is the condition for the rows that stay for other reasons.
// The zero result keeps no further row. It is also returned if verification could not call any row missing.
func (m *Maintainer) readUncompared(ctx context.Context, conn *publish.Conn, cp *publish.Checkpoint, t *outbox, keptAnyway string) (uncompared, error) {
	record, err := records.Of(m.Source, conn).ReadVerified(ctx, t.Table)
	if err != nil {
		return uncompared{}, err
	}
	provenFrom, err := m.provenFrom(ctx, conn, cp, t, record)
	if err != nil || provenFrom == selfcheck.NoProof {
		return uncompared{}, err
	}

	terms := []string{
		outboxsql.Range{Column: record.Scope.Column, After: record.After}.Condition(t.sql), fmt.Sprint(outboxsql.RowXID, " >= ", provenFrom),
		t.sql.Times().Created("<", m.cutoff()), t.sql.Ours(), keptAnyway + " IS NOT TRUE",
	}
	for _, a := range t.attached {
		if a.Released {
			terms = append(terms, fmt.Sprint("t.tableoid <> ", a.OID))
		}
	}
	where := outboxsql.And(terms...)

	var keys missing.Keys
	err = outboxsql.Reading(ctx, m.read, func(tx pgx.Tx) error {
		return keys.Read(ctx, tx, t.sql, where, rowstate.Missing)
	})
	if err != nil {
		return uncompared{}, err
	}
	if len(keys.Incomplete) > 0 {
		return uncompared{waiting: rowstate.Rules{{
			Class: rowstate.Waiting, Reason: rowstate.Unproven, Where: where,
			Why:  "the bridge has not compared them with the stream yet",
			Next: "a later run deletes them; tidegate status shows how far the bridge has verified",
		}}}, nil
	}
	return uncompared{keys: keys}, nil
}

// provenFrom returns the transaction id from which on verification calls a row without a message missing. It returns selfcheck.NoProof if there is
// none, if the bridge does not verify the outbox, or if the record is of another stream or column type.
func (m *Maintainer) provenFrom(ctx context.Context, conn *publish.Conn, cp *publish.Checkpoint, t *outbox, record records.Verified) (uint64, error) {
	verifies := m.Source.Config.Slot.VerifyInterval > 0 && record.Obstacle == ""
	fits := record.Scope.Stream == t.source.StreamName && t.sql.TypeOf(record.Scope.Column) == record.Scope.Type
	if !verifies || !fits {
		return selfcheck.NoProof, nil
	}
	dismissed, err := records.Of(m.Source, conn).DismissedAt(ctx)
	if err != nil {
		return selfcheck.NoProof, err
	}
	removed, _, err := selfcheck.RemovedByLimits(ctx, conn, t.source.StreamName, cp)
	if err != nil {
		return selfcheck.NoProof, err
	}
	excusedUpTo := slices.MaxFunc([]time.Time{dismissed, record.Forgotten, cp.AcceptedAt}, time.Time.Compare)
	return selfcheck.ProvenFrom(removed, excusedUpTo, record.Earlier, record.Last), nil
}
