package selfcheck

import (
	"cmp"
	"context"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/tally"
	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/publish"
)

// outbox is the state of one outbox during a round.
type outbox struct {
	name   string
	source *source.Outbox
	table  *outboxsql.Table
	stream *publish.Stream
	scope  records.VerifiedScope
	// obstacle is the reason why the outbox cannot be verified at all, such as records.VerifyNoSelect. It is "" if it can.
	obstacle string
	// usable holds the columns by which new rows can be found, the best first. columns describes the table as it is now, and is saved in
	// the record, so that the next round can notice a migration.
	usable  []outboxsql.Finder
	columns records.VerifiedColumns
	// handover is set if this round finds new rows by another column than the stored record has, or if the record had none. It says where
	// the comparison goes on.
	handover *handover

	// cut is the moment up to which this round compares rows. highest is the highest value of scope.Column at that moment, or empty if the
	// table has no row.
	cut     records.Cut
	highest string
	// streamCreated is when the stream was created, as read with the cut. Another time later in the round means that the stream was
	// recreated, and the comparison fails.
	streamCreated time.Time

	// record is the outbox's record of verification, as this round has last read or saved it.
	record records.Verified
	// rows holds the rows that the present pass compares. Each pass replaces it.
	rows rows
	// found counts the rows whose messages this round's passes have found so far. flawed is set if any row of those passes was missing or
	// in doubt.
	found  int64
	flawed bool
	// lapse says why the round could neither find some rows nor call them missing, such as records.VerifyRemoved. It is the last such
	// reason of any pass, or "".
	lapse string
	// done is set once the round needs no further pass for this outbox, because it has reached the cut, cannot go on, or has failed.
	done bool
}

// cut fixes the point up to which this round compares each outbox (see records.Cut), and returns the outboxes that can be verified. It
// resets r.Failed. It saves the record of each outbox, also of one that cannot be verified. The last sequence of a stream is read once,
// before any of its tables.
func (r *Round) cut(ctx context.Context, cp *publish.Checkpoint) (outboxes []*outbox) {
	r.Failed = map[string]error{}
	r.patience = outboxsql.Patience{First: time.Second}
	if len(r.Source.Kept()) == 0 {
		return nil
	}

	known := r.readCatalog(ctx)
	ends := map[string]streamEnd{}
	for _, kept := range r.Source.Kept() {
		if _, read := ends[kept.StreamName]; !read {
			ends[kept.StreamName] = r.openEnd(ctx, kept.StreamName)
		}
		o := &outbox{name: kept.Table.Name, source: kept}
		if err := r.cutOne(ctx, o, &known, ends[kept.StreamName], cp); err != nil {
			r.fail(o, err)
		} else if o.obstacle == "" {
			outboxes = append(outboxes, o)
		}
	}
	return outboxes
}

// cutOne takes the cut of one outbox: it fixes the stream sequence, order value and transaction id up to which this round compares. It
// then saves the record from which the round goes on: see resume. A damaged record is replaced.
//
// If the outbox cannot be verified, as without SELECT on it, that is no error. The reason is set in o.obstacle, and saved in the
// record.
func (r *Round) cutOne(ctx context.Context, o *outbox, known *catalog, end streamEnd, cp *publish.Checkpoint) error {
	if err := cmp.Or(end.err, known.err); err != nil {
		return err
	}

	o.stream = end.stream
	o.streamCreated = end.created
	o.cut.Seq = end.last
	o.scope.Stream = end.stream.Name
	if cp != nil && !cp.AcceptedAt.IsZero() {
		o.scope.Accepted = cp.AcceptedAt.UnixMicro()
	}

	o.table = known.described.Fitting(o.source)
	switch {
	case o.stream.Retention != jetstream.LimitsPolicy:
		o.obstacle = records.VerifyConsumed
	case o.table == nil:
		o.obstacle = records.VerifyNoTable
	case !known.surveyed[o.name].MayRead:
		o.obstacle = records.VerifyNoSelect
	default:
		if err := r.read(ctx, func(ctx context.Context, tx pgx.Tx) error { return o.cutTable(ctx, tx, known.indexes[o.name]) }); err != nil {
			return err
		}
	}

	err := r.fitRecord(ctx, o, cp)
	if kvrecord.Damage(err) == nil {
		return err
	}

	// The record is damaged, so its list of missing rows is lost. RestartVerification marks as unproven every present row that is not known
	// to be done. The new record then compares the rows after the cut. The cut was taken first, so no row falls between the two.
	if err := (&unsent.Recorder{Source: r.Source, NATS: r.NATS, SQL: r.SQL}).RestartVerification(ctx, slotlock.None, o.source); err != nil {
		return err
	}
	return r.fitRecord(ctx, o, cp)
}

// prepareHandover sets o.handover if the stored record v has found new rows by another column than this round will. It does nothing if v is
// about another table or stream, or from before an accepted restore: such a record cannot be continued.
func (r *Round) prepareHandover(ctx context.Context, o *outbox, v records.Verified) error {
	if o.obstacle != "" || v.Scope == o.scope || !sameHistory(v.Scope, o.scope) {
		return nil
	}
	return r.read(ctx, func(ctx context.Context, tx pgx.Tx) error { return o.readHandover(ctx, tx, v) })
}

// fitRecord reads the outbox's stored record, adapts it to this round's cut (see resume), saves it, and puts it into o.record. At a
// first start, cp is nil. A stored record is then from an earlier source, so only its lists of missing, watched and lost rows are
// kept.
func (r *Round) fitRecord(ctx context.Context, o *outbox, cp *publish.Checkpoint) error {
	var before records.Verified
	var unread error
	err := records.Of(r.Source, r.NATS).Under(slotlock.None).ChangeVerified(ctx, o.name, func(stored records.Verified) records.Verified {
		if unread = r.prepareHandover(ctx, o, stored); unread != nil {
			return stored
		}
		if cp == nil {
			stored = stored.Findings()
			stored.Uncompared = records.Uncompared{}
		}
		before = stored
		o.record = o.resume(stored)
		return o.record
	})
	err = cmp.Or(err, unread)
	if err == nil {
		r.logObstacle(o, before)
	}
	return err
}

// resume returns the record from which this round goes on. That is usually v, the stored one. Verification starts again at this round's cut
// if v cannot be continued: its scope differs, outboxes[].only selects more rows, or a server was restored to a point before v's last cut.
// Rows that are known to be missing stay listed.
//
// It also sets o.columns.NumberedSince, and may drop o.handover. It runs again if another process has written the record meanwhile.
func (o *outbox) resume(v records.Verified) records.Verified {
	v.Obstacle = o.obstacle
	if o.obstacle != "" {
		return o.awaitColumn(v)
	}

	if o.columns.Zeros {
		o.columns.NumberedSince = cmp.Or(v.Columns.NumberedSince, v.Last.At, o.cut.At)
	}
	only := o.source.Table.Only
	widened := !outboxsql.Selection{Only: only}.Within(outboxsql.Selection{Only: v.Only})
	restored := o.cut.Seq < v.Last.Seq || o.cut.XID < v.Last.XID
	if o.scope.Keys.RetypesID(v.Scope.Keys) { // the id has another type now, so the listed ids match no row
		v.Missing.IDs = nil
	}

	// Apply the handover, unless the record has advanced since the handover was read from it. This must come before the comparison of the
	// scopes, which would otherwise start verification again.
	if h := o.handover; h != nil && v.Last.At.Equal(h.from.At) {
		v.Scope, v.After = o.scope, h.after
		v.ReadFrom = v.Last.Seq
	}
	if v.Scope != o.scope || widened || restored {
		v = o.beginAtCut(v)
		o.handover = nil
	}
	if o.byClock() {
		v.After = notAhead(v)
	}

	// The stream may have been deleted and created again. The stored cuts would then prove nothing, so replace them. Keep the position, so
	// that the rows are still compared: the servers of a cluster can report different creation times for the same stream.
	if !v.StreamCreated.IsZero() && !v.StreamCreated.Equal(o.streamCreated) {
		v.Earlier, v.Last = o.cut, o.cut
	}
	v.StreamCreated = o.streamCreated
	v.Only = only
	return v
}

// beginAtCut returns a record with which verification starts again at this round's cut. Older rows are never compared. It keeps the
// missing, watched and lost rows of v: see records.Verified.Findings.
func (o *outbox) beginAtCut(v records.Verified) records.Verified {
	next := v.Findings()
	next.Scope, next.Columns = o.scope, o.columns
	next.After, next.ReadFrom = o.highest, o.cut.Seq
	next.Last, next.Earlier = o.cut, o.cut
	next.Since = o.cut.At
	return next
}

// awaitColumn returns the record of an outbox that cannot be verified at present. If no column can find its new rows, the record moves to
// this round's cut. Once a migration adds such a column, the rows since that cut can then be compared.
//
// A record that already has a column keeps its position, so that verification goes on from there, for example when a missing index is
// created. The exception is a column that has got NULLs.
func (o *outbox) awaitColumn(v records.Verified) records.Verified {
	hasCut := o.cut.XID != 0
	keepsColumn := v.Scope.Column != "" && o.obstacle != records.VerifyNulls
	if !hasCut || keepsColumn {
		return v
	}
	next := o.beginAtCut(v)
	next.Obstacle, next.UpTo = o.obstacle, v.UpTo
	next.Only, next.StreamCreated = o.source.Table.Only, o.streamCreated
	return next
}

// cutTable reads the database's part of the cut: the time, the highest value of the chosen column, and the next transaction id. If no
// column is usable, it sets o.obstacle, and still reads the rest for awaitColumn. full holds the table's indexes that are not partial.
func (o *outbox) cutTable(ctx context.Context, tx pgx.Tx, full outboxsql.Indexes) error {
	size, err := outboxsql.ReadActivity(ctx, tx, o.table.Name)
	if err != nil {
		return err
	}
	o.cut.At = size.At
	if err := o.chooseColumn(ctx, tx, full, size.Bytes); err != nil {
		return err
	}
	o.scope.Keys, err = o.table.KeyForm()
	if err != nil {
		return err
	}
	o.scope.Keys.Time = outboxsql.KeyColumn{} // verification ignores the time in a key, so a change of created_at is no new scope

	highest, zeros := "NULL", "false"
	if o.obstacle == "" {
		highest = "(" + o.highestQuery() + ")"
		if best := o.usable[0]; o.table.GrowthOf(best.Column).Sequence != "" {
			zeros = "(" + o.rowQuery(best, " = '0'") + ") IS NOT NULL"
		}
	}
	// The cut needs the next unused transaction id. The snapshot's xmax is not enough, because an open transaction may have a higher id. age()
	// counts from the next id without using it up, so xmax + age(xmax) is that id. It is read after the snapshot of the highest value, so
	// every transaction that may still commit a lower value has a lower id.
	query := "SELECT " + highest + ", " + zeros + ", next::text::bigint + age(next::xid) FROM pg_snapshot_xmax(pg_current_snapshot()) AS next"
	return outboxsql.Rows(ctx, tx, query, nil, func(row decoder.Tuple) (err error) {
		o.highest, o.columns.Zeros = string(row[0].Data), outboxsql.IsTrue(row[1])
		o.cut.XID, err = strconv.ParseUint(string(row[2].Data), 10, 64)
		return err
	})
}

// highestQuery returns the query for the highest value of the column. If the column is a time, it ignores rows that are dated in the
// future. One row dated next year would otherwise move the position there, and no new row would be compared until then.
func (o *outbox) highestQuery() string {
	t := o.table
	column := outboxsql.Column(o.scope.Column)
	where := column + " IS NOT NULL"
	switch {
	case o.byClock():
		where = column + " <= " + outboxsql.Literal(o.cut.At.UTC().Format(time.RFC3339Nano))
	case o.scope.Column == t.CreatedName():
		where = t.Times().Created("<=", o.cut.At.Add(o.clockError()))
	}
	return "SELECT " + column + t.From() + " WHERE " + inScope(o.scope, where) + " ORDER BY 1" + o.usable[0].Descending() + " LIMIT 1"
}

// clockError returns by how much the created_at of a row may differ from the server's clock at its insert. It is a whole day if the
// column has no time zone.
func (o *outbox) clockError() time.Duration {
	if o.table.Times().CreatedWithoutZone() { // the application may be in another time zone
		return 24 * time.Hour
	}
	return tally.Ahead
}
