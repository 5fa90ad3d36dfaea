package records

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/text/exactjson"
	"github.com/tidegate-cdc/tidegate/publish"
)

// takeover describes the record of the rows that another relay had finished before the first start. If it is damaged, the operator is
// told to restart the bridge, which renews it, and not to delete it. Without the record, a marked row may be tidegate's or the other
// relay's. tidegate recover then does not by itself publish those that are older than the stream's first message.
func (s Store) takeover(o *source.Outbox) kvrecord.Record[outboxsql.Takeover] {
	return kvrecord.Record[outboxsql.Takeover]{
		Key: parking.TakeoverKey(s.sourceName(), o.Table.Name), Holds: "the record of the rows of " + o.Table.Name + " that were done before the first start",
		Step: "do not delete it. Start or restart the bridge, which records the rows that are done by then",
	}
}

// ReadingOn returns a store that uses sql when it has to read an outbox to record a takeover, and does not open a connection each time. sql
// must not be in a transaction.
func (s Store) ReadingOn(sql *pgx.Conn) Store {
	s.sql = sql
	return s
}

// connect returns a connection to PostgreSQL for recording a takeover: that of ReadingOn, or a new one. The caller calls done afterwards,
// which closes only a new one.
func (s Store) connect(ctx context.Context) (sql *pgx.Conn, done func(), err error) {
	if s.sql != nil {
		return s.sql, func() {}, nil
	}
	sql, err = s.source.ConnectSQL(ctx, "takeover")
	return sql, func() { source.CloseSQL(ctx, sql) }, err
}

// RecordNoTakeover stores an empty takeover, which says that no other relay has finished any row of the outbox. An existing record stays.
func (s Writer) RecordNoTakeover(ctx context.Context, o *source.Outbox) error {
	if stored, err := s.Takeover(ctx, o); stored.Recorded || err != nil { // do not even try a write, which a full bucket would refuse
		return errorpolicy.FromNATS(kvrecord.UnlessDamaged(err))
	}
	return s.putTakeover(ctx, o, outboxsql.Takeover{}, kvrecord.Version{})
}

func (s Writer) putTakeover(ctx context.Context, o *source.Outbox, k outboxsql.Takeover, over kvrecord.Version) error {
	_, err := s.takeover(o).Write(ctx, s.lock, s.conn, k, over)
	if errors.Is(err, publish.ErrChanged) { // another instance has stored its takeover first, and that one stays
		return nil
	}
	return errorpolicy.FromNATS(err)
}

// RenewTakeover replaces a damaged takeover. Nothing shows any more who has marked a row. So all rows that are done by now count as another
// relay's, and no repair publishes them.
//
// In two cases it stores an empty takeover instead, which leaves out no row:
//
//   - The open gap says that the outbox's stream has lost messages. A recovery must still be able to publish these rows.
//   - The source polls a table that tidegate migrate has made. All its marks are tidegate's.
//
// It does nothing if the record is sound or absent, or if the table cannot be read. It waits only a second for a lock, because a later
// start can renew the record too.
func (s Writer) RenewTakeover(ctx context.Context, o *source.Outbox) error {
	_, err := s.Takeover(ctx, o)
	damaged := kvrecord.Damage(err)
	if damaged == nil {
		return errorpolicy.FromNATS(err)
	}
	gap, err := s.readGap(ctx)
	if err != nil {
		return err
	}
	sql, done, err := s.connect(ctx)
	if err != nil {
		return err
	}
	defer done()
	madeByMigrate, err := outboxsql.MadeByMigrate(ctx, sql, o.Table.Name)
	if err != nil {
		return err
	}
	k := &outboxsql.Takeover{}
	_, streamLost := gap.Losses[o.StreamName]
	ownMarks := madeByMigrate && s.source.Polls()
	if !streamLost && !ownMarks {
		if k, err = s.ReadingOn(sql).readTakeover(ctx, o, outboxsql.Beginning{}, "lock_timeout = 1s"); k == nil {
			return err
		}
	}
	s.source.Log.Warn("recording a damaged takeover anew; tidegate verify may leave out the rows that are done now", "table", o.Table.Name, "error", damaged)
	return s.putTakeover(ctx, o, *k, kvrecord.Version{Revision: damaged.Revision})
}

// RecordTakeover stores which rows of an outbox are already done before tidegate publishes any. Comparisons do not expect messages for
// them.
//
// first reports whether the source has yet to publish its first row. An existing record is replaced only while that is true, because the
// other relay may have gone on after a failed start. Replacing it later would count tidegate's own rows as the other relay's, and hide
// their loss. So first is asked both before and after the table is read.
//
// Nothing is stored if the table cannot be read as configured, or if another instance has written first. That is no error.
func (s Writer) RecordTakeover(ctx context.Context, o *source.Outbox, began outboxsql.Beginning, first func() (bool, error)) error {
	_, version, err := s.takeover(o).Read(ctx, s.conn)
	if kvrecord.UnlessDamaged(err) != nil {
		return errorpolicy.FromNATS(err)
	}
	replaces := version.Revision != 0
	if replaces {
		if again, err := first(); !again || err != nil {
			return err
		}
	}
	k, err := s.readTakeover(ctx, o, began)
	if k == nil {
		return err
	}
	stillFirst, err := first()
	if err != nil {
		return err
	}
	if replaces && !stillFirst { // another instance has begun to publish, so k may include tidegate's own marks
		return nil
	}
	return s.putTakeover(ctx, o, *k, version)
}

// RecordReturn is for an outbox that was taken out of the configuration at the moment left, and is now added again. Another relay may have
// finished rows in between. RecordReturn adds them to the takeover, so that they are not called missing.
//
// It records nothing if left is zero, or if the outbox has no takeover. A takeover holds only one Absence. After a second one, it reaches
// from the first departure to the last return.
func (s Writer) RecordReturn(ctx context.Context, o *source.Outbox, left outboxsql.Moment) error {
	if !o.TakesOver() || left == (outboxsql.Moment{}) {
		return nil
	}
	k, version, err := s.takeover(o).Read(ctx, s.conn)
	if err != nil || version.Revision == 0 {
		return errorpolicy.FromNATS(kvrecord.UnlessDamaged(err))
	}
	done, err := s.readTakeover(ctx, o, outboxsql.Beginning{})
	if done == nil || !done.Rows {
		return err
	}
	if k.Absence != nil {
		left = k.Absence.Left
	}
	k.Absence = &outboxsql.Absence{Left: left, Done: *done}
	return s.putTakeover(ctx, o, k, version)
}

// readTakeover reads from an outbox which of its rows are already marked as done, and describes them as a takeover. It stores nothing. The
// result is nil without an error if the table does not fit the configuration, or if the role may not read it. settings apply to its
// transaction, such as "lock_timeout = 1s".
func (s Store) readTakeover(ctx context.Context, o *source.Outbox, began outboxsql.Beginning, settings ...string) (*outboxsql.Takeover, error) {
	sql, done, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	tx, err := outboxsql.BeginRead(ctx, sql)
	if err != nil {
		return nil, err
	}
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }()
	if len(settings) > 0 {
		if _, err := tx.Exec(ctx, outboxsql.SetLocal(settings...)); err != nil {
			return nil, err
		}
	}

	t, err := o.Fitting(ctx, tx)
	if t == nil {
		return nil, err
	}
	if may, err := outboxsql.MayRead(ctx, tx, t.Name); s.source.Polls() && (err != nil || !may) { // the poller reports the missing privilege
		return nil, err
	}
	k, err := outboxsql.ReadTakeover(ctx, tx, t, began)
	switch {
	case pgerr.Is(err, pgerr.InsufficientPrivilege): // no reason to fail the start: a slot publishes without SELECT on the table
		s.source.Log.Warn("cannot read which rows are done already; tidegate verify --all may report them as missing", "table", o.Table.Name, "error", err)
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("read which rows of %s are done already: %w", o.Table.Name, err)
	}
	return &k, nil
}

// Takeover returns the stored takeover of an outbox. Without a record the result is zero, so no row counts as another relay's. k.Recorded
// distinguishes that from a stored takeover that has no rows.
func (s Store) Takeover(ctx context.Context, o *source.Outbox) (k outboxsql.Takeover, err error) {
	if !o.TakesOver() && !s.source.Polls() {
		return k, nil
	}
	record := s.takeover(o)
	stored, err := kvrecord.Get(ctx, s.conn, record.Key)
	if !kvrecord.Exists(stored) {
		return k, err
	}
	if k, _, err = record.Decode(stored); err != nil {
		return k, err
	}
	k.Recorded = true
	k.At = stored.At
	if exactjson.WasDamaged(stored.Data) {
		s.source.Log.Warn("the record of the rows that were done before the first start has lost bytes that are not UTF-8; rows of that time may be left out of the comparison",
			"table", o.Table.Name)
	}
	return k, nil
}
