package records

import (
	"context"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// Verified records how far package selfcheck has compared an outbox with its stream, and what it has found. It is stored as JSON. Its times
// are those of PostgreSQL.
type Verified struct {
	Scope VerifiedScope `json:"scope,omitzero"`
	// Only is the setting outboxes[].only with which rows were compared. Rows that it excludes were not looked for, so verification starts
	// again if the setting selects more.
	Only map[string][]string `json:"only,omitempty"`

	// After is the position of verification, as a value of Scope.Column. Rows up to it are finished, and the next round compares those
	// above it. If it is empty, the next round compares all rows.
	After string `json:"after,omitempty"`
	// ReadFrom is the stream sequence after which the next round begins to look for the messages of new rows. If it does not find them all
	// there, it also reads the messages since the cut Earlier.
	ReadFrom uint64 `json:"read_from,omitempty"`
	// Last is the cut up to which the last complete round has compared rows. Earlier is that of the round before. A row can be called
	// missing only if it is newer than one of them: see selfcheck.ProvenFrom.
	Last    Cut `json:"last,omitzero"`
	Earlier Cut `json:"earlier,omitzero"`
	// Columns describes the table's columns as they were at the cut Last. The next round compares them with the present ones, to notice a
	// migration.
	Columns VerifiedColumns `json:"columns,omitzero"`
	// StreamCreated is when the stream of these cuts was created, by the clock of NATS. If NATS reports another time later, the stream may
	// have been recreated. The cuts' sequences then prove nothing, and are replaced. It is zero in a record that release 0.6.0 has written.
	StreamCreated time.Time `json:"stream_created,omitzero"`

	// Found counts the rows that were found in the stream since Since. Both start again whenever a row is missing or in doubt, so every
	// row that was compared since then was found.
	Found int64     `json:"found,omitempty"`
	Since time.Time `json:"since,omitzero"`
	// UpTo is the time up to which new rows were last verified without a flaw. It is the cut of the last round that had new rows, and found
	// all of them.
	UpTo time.Time `json:"up_to,omitzero"`
	// Lapse is the reason why some of the newest rows could not be verified. Obstacle is the reason why the outbox cannot be verified at all.
	// Each is "" or one of the Verify constants.
	Lapse    string `json:"lapse,omitempty"`
	Obstacle string `json:"obstacle,omitempty"`

	Uncompared Uncompared `json:"uncompared,omitzero"`

	// Stale is written by the session that reads the slot. A round keeps it unchanged.
	Stale Stale `json:"stale,omitzero"`

	Missing outboxsql.MissingRows `json:"missing,omitzero"`
	// Watched lists unpublished rows, so that their deletion is noticed. Lost counts the rows that were deleted without a message, such as
	// watched or missing ones. Package unsent writes both, and verification keeps them unchanged.
	Watched Watched `json:"watched,omitzero"`
	Lost    Lost    `json:"lost,omitzero"`
	// Forgotten is the newest commit time among the rows that an operator has discarded and then removed from the bucket of parked rows. Such
	// a row has no message on purpose: see RecordForgotten.
	Forgotten time.Time `json:"forgotten,omitzero"`
}

// Uncompared counts the rows that the bridge has stored, and that no round has compared.
type Uncompared struct {
	// Rows is the least number of such rows. There may be more.
	Rows int64 `json:"rows"`
	// At is the time of the last round that has added to Rows.
	At time.Time `json:"at"`
}

// VerifiedScope names the table, column and stream to which the positions in a record refer. "Verified up to 500" means nothing for another
// column or stream. So when the scope changes, verification starts again, or carries its position over to the new column.
type VerifiedScope struct {
	Keys   outboxsql.KeyForm `json:"keys"`
	Column string            `json:"column"`
	Type   uint32            `json:"type"`
	Stream string            `json:"stream"`
	// Where is the condition of the partial index by which rows are found, or "". Other rows are not compared.
	Where string `json:"where,omitempty"`
	// Accepted is when an operator last accepted a restore or a loss, in Unix microseconds. Transaction ids and stream sequences from before
	// that cannot be compared with later ones.
	Accepted int64 `json:"accepted"`
}

// VerifiedColumns records which columns had a value in every row at the last cut, and whether some rows still waited for a number.
// Verification needs that to tell old rows from new ones after a migration. For example, a migration adds a column seq, and numbers the old
// rows later. They then sort like new rows. If their messages have expired, they would wrongly be called missing.
type VerifiedColumns struct {
	// Filled names the columns that had no NULL at the last cut. If verification changes to such a column, old rows had their values
	// already, so the column shows which rows are new.
	Filled []string `json:"filled,omitempty"`
	// Zeros is set if a sequence fills VerifiedScope.Column, and some rows have the value 0. These are older than the column, and a
	// migration may still give them numbers.
	Zeros bool `json:"zeros,omitempty"`
	// NumberedSince is set with Zeros. It is about when verification began to use the column. A row that was created earlier is old,
	// whatever number it has.
	NumberedSince time.Time `json:"numbered_since,omitzero"`
}

// Cut is one moment, given as a stream's last sequence, the database's next transaction id, and the time. Seq is read before XID. So the
// message of a row from transaction XID or later has a sequence above Seq.
type Cut struct {
	Seq uint64    `json:"seq"`
	XID uint64    `json:"xid"`
	At  time.Time `json:"at"`
}

func (s Store) verified(table string) kvrecord.Record[Verified] {
	return kvrecord.Record[Verified]{
		Key: parking.VerifiedKey(s.sourceName(), table), Holds: "the record of which rows of " + table + " verification has found missing",
		Step: "do not delete it. Start or restart the bridge, which begins it anew",
	}
}

// ReadVerified returns the record of a table. It is zero if there is none.
func (s Store) ReadVerified(ctx context.Context, table string) (Verified, error) {
	return read(ctx, s.conn, s.verified(table))
}

// RestartVerified replaces an outbox's record of verification with an empty one if it is damaged, and otherwise does nothing.
//
// The damaged record may have listed missing rows, and that list alone kept tidegate maintain from deleting them. So RestartVerified first
// calls doubt, which must mark every row that is not known to be done as unproven in the boundary. If doubt fails, or there is no boundary,
// the record stays.
func (s Writer) RestartVerified(ctx context.Context, o *source.Outbox, doubt func() error) error {
	_, err := s.ReadVerified(ctx, o.Table.Name)
	damaged := kvrecord.Damage(err)
	if damaged == nil {
		return err
	}
	b, err := s.StoredBoundary(ctx, o)
	if err != nil {
		return err
	}
	if b.Of == (outboxsql.Identity{}) {
		return fmt.Errorf("%w, and the outbox has no boundary yet", damaged)
	}
	if err := doubt(); err != nil {
		return err
	}
	s.source.Log.Warn("beginning a damaged record anew; older rows are kept until they are found in the stream", "table", o.Table.Name, "error", damaged,
		"hint", "tidegate verify shows whether rows are missing")
	_, err = s.verified(o.Table.Name).Write(ctx, s.lock, s.conn, Verified{Lapse: VerifyInDoubt}, kvrecord.Version{Revision: damaged.Revision})
	return errorpolicy.FromNATS(err)
}

// ChangeVerified reads the record of verification of a table, passes it to change, and stores the result. If another process has written
// the record in the meantime, it calls change again.
func (s Writer) ChangeVerified(ctx context.Context, table string, change func(Verified) Verified) error {
	return errorpolicy.FromNATS(s.verified(table).Change(ctx, s.lock, s.conn, change))
}

// DropMissing takes rows off the list of those that verification has found missing in an outbox. Call it once they are stored, parked,
// deleted or dismissed. The list keeps tidegate maintain from deleting them.
func (s Writer) DropMissing(ctx context.Context, o *source.Outbox, rows outboxsql.MissingRows) error {
	if rows.IsZero() {
		return nil
	}
	err := s.ChangeVerified(ctx, o.Table.Name, func(v Verified) Verified {
		v.Missing = v.Missing.Without(rows)
		return v
	})
	return kvrecord.UnlessDamaged(err) // a damaged record needs no change: RestartVerified replaces it
}

// RecordForgotten notes the commit time of a discarded row whose entry an operator removes from the bucket of parked rows. The row then has
// neither a message nor an entry, so verification would call it missing. With the note, it counts rows up to that time as in doubt instead.
//
// Nothing is recorded if verification has not begun, or if the row is older than the cut Earlier: no round can call it missing then.
func (s Writer) RecordForgotten(ctx context.Context, table string, committed time.Time) error {
	err := s.ChangeVerified(ctx, table, func(v Verified) Verified {
		mayBeAhead := !v.Earlier.At.IsZero() && committed.After(v.Earlier.At)
		if mayBeAhead && committed.After(v.Forgotten) {
			v.Forgotten = committed
		}
		return v
	})
	return kvrecord.UnlessDamaged(err) // a damaged record needs no change: RestartVerified replaces it
}
