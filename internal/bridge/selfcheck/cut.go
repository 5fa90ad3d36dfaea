package selfcheck

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/tally"
	"github.com/tidegate-cdc/tidegate/internal/bridge/unsent"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/records"
	"github.com/tidegate-cdc/tidegate/publish"
)

// outbox is the state of one outbox during a round.
type outbox struct {
	name   string
	source *source.Outbox
	table  *outboxsql.Table
	stream *publish.Stream
	scope  records.VerifiedScope
	// obstacle is the reason why it cannot be verified, or "".
	obstacle string

	// cut is where this round ends, and highest the value of scope.Column there. That is empty if the table has no row.
	cut     records.Cut
	highest string
	// streamCreated is when the stream of the cut was created.
	streamCreated time.Time

	// record is as it was last read or saved.
	record records.Verified
	// rows belongs to the present pass.
	rows rows
	// found counts the rows that the passes so far have found. flawed is set if they have not found all, and lapse is the last verdict.lapse.
	found  int64
	flawed bool
	lapse  string
	// done means that this round has no further pass for it.
	done bool
}

// cut takes a cut of each outbox, and returns those that can be verified.
func (r *Round) cut(ctx context.Context, cp *publish.Checkpoint) (outboxes []*outbox) {
	r.Failed = map[string]error{}
	ends := map[string]streamEnd{}
	for _, kept := range r.Source.Kept() {
		if _, known := ends[kept.StreamName]; !known {
			ends[kept.StreamName] = r.openEnd(ctx, kept.StreamName)
		}
		o := &outbox{name: kept.Table.Name, source: kept}
		if err := r.cutOne(ctx, o, ends[kept.StreamName], cp); err != nil {
			r.fail(o, err)
		} else if o.obstacle == "" {
			outboxes = append(outboxes, o)
		}
	}
	return outboxes
}

// cutOne takes the cut of an outbox, and makes its record fit.
func (r *Round) cutOne(ctx context.Context, o *outbox, end streamEnd, cp *publish.Checkpoint) error {
	if end.err != nil {
		return end.err
	}
	o.stream = end.stream
	o.streamCreated = end.created
	o.cut.Seq = end.last
	o.scope.Stream = end.stream.Name
	if cp != nil && !cp.AcceptedAt.IsZero() {
		o.scope.Accepted = cp.AcceptedAt.UnixMicro()
	}
	if o.stream.Retention != jetstream.LimitsPolicy {
		o.obstacle = records.VerifyConsumed
	} else if err := r.read(ctx, o.cutTable); errorpolicy.IsSchema(err) || errors.Is(err, outboxsql.ErrMissing) {
		o.obstacle = records.VerifyNoTable
	} else if err != nil {
		return err
	}
	err := r.fitRecord(ctx, o, cp)
	if kvrecord.Damage(err) == nil {
		return err
	}
	// This comes after the cut, so that each row is either unproven or yet to be compared.
	if err := (&unsent.Recorder{Source: r.Source, NATS: r.NATS, SQL: r.SQL}).RestartVerification(ctx, o.source); err != nil {
		return err
	}
	return r.fitRecord(ctx, o, cp)
}

func (r *Round) fitRecord(ctx context.Context, o *outbox, cp *publish.Checkpoint) error {
	var before records.Verified
	err := records.Of(r.Source, r.NATS).ChangeVerified(ctx, o.name, func(stored records.Verified) records.Verified {
		if cp == nil {
			stored = records.Verified{Missing: stored.Missing}
		}
		before = stored
		o.record = o.resume(stored)
		o.record.Uncompared = stored.Uncompared // the sum outlives a new beginning
		return o.record
	})
	if err == nil {
		r.logObstacle(o, before)
	}
	return err
}

// resume returns the record from which the round goes on. If the stored one does not fit, verification begins at the cut. Rows that are known
// to be missing stay so.
func (o *outbox) resume(v records.Verified) records.Verified {
	v.Obstacle = o.obstacle
	if o.obstacle != "" {
		return v
	}
	only := o.source.Table.Only
	widened := !outboxsql.Selection{Only: only}.Within(outboxsql.Selection{Only: v.Only})
	restored := o.cut.Seq < v.Last.Seq || o.cut.XID < v.Last.XID
	if o.scope.Keys.RetypesID(v.Scope.Keys) { // no row can have these ids any more
		v.Missing.IDs = nil
	}
	if v.Scope != o.scope || widened || restored {
		v = records.Verified{Scope: o.scope, After: o.highest, ReadFrom: o.cut.Seq, Last: o.cut, Earlier: o.cut, Since: o.cut.At, Missing: v.Missing}
	}
	// The earlier cuts may be those of another stream, and then prove nothing. The rows are still looked for, because the servers of a
	// cluster can report different times for one stream.
	if !v.StreamCreated.IsZero() && !v.StreamCreated.Equal(o.streamCreated) {
		v.Earlier, v.Last = o.cut, o.cut
	}
	v.StreamCreated = o.streamCreated
	v.Only = only
	return v
}

// cutTable reads the database's part of the cut, or sets the obstacle.
func (o *outbox) cutTable(ctx context.Context, tx pgx.Tx) (err error) {
	o.table, err = outboxsql.Open(ctx, tx, o.source.Spec())
	if err != nil {
		return err
	}
	var finder outboxsql.Finder
	finder, o.obstacle, err = chooseColumn(ctx, tx, o.table)
	o.scope.Column, o.scope.Where = finder.Column, finder.Where
	if err != nil || o.obstacle != "" {
		return err
	}
	o.scope.Type = o.table.TypeOf(o.scope.Column)
	o.scope.Keys, err = o.table.KeyForm(ctx, tx)
	if err != nil {
		return err
	}
	o.scope.Keys.Time = outboxsql.KeyColumn{} // rows are compared by their ids alone
	if err := tx.QueryRow(ctx, "SELECT clock_timestamp()").Scan(&o.cut.At); err != nil {
		return err
	}
	if err := o.readHighest(ctx, tx); err != nil {
		return err
	}
	// An open transaction may have an id above the snapshot's xmax. age counts from the next id, and does not use it up.
	const nextXID = "SELECT next::text::bigint + age(next::xid) FROM pg_snapshot_xmax(pg_current_snapshot()) AS next"
	return tx.QueryRow(ctx, nextXID).Scan(&o.cut.XID)
}

// chooseColumn returns the column by which new rows are found, or the reason why there is none.
func chooseColumn(ctx context.Context, tx pgx.Tx, t *outboxsql.Table) (none outboxsql.Finder, obstacle string, err error) {
	may, err := t.MayRead(ctx, tx)
	if err != nil || !may {
		return none, records.VerifyNoSelect, err
	}
	finders, err := t.Finders(ctx, tx)
	if err != nil || len(finders) == 0 {
		return none, records.VerifyNoColumn, err
	}
	size, err := t.Activity(ctx, tx)
	if err != nil {
		return none, "", err
	}
	for _, f := range finders {
		if size.Bytes <= outboxsql.SmallTable {
			f.Where = ""
			return f, "", nil
		}
		if f.Indexed {
			return f, "", nil
		}
	}
	return none, records.VerifyNoIndex, nil
}

// readHighest reads the highest value of the column. It ignores a row that is dated ahead, which would put all new rows below the cut.
func (o *outbox) readHighest(ctx context.Context, tx pgx.Tx) error {
	t := o.table
	column := outboxsql.Column(o.scope.Column)
	where := column + " IS NOT NULL"
	if o.scope.Column == t.CreatedName() {
		ahead := tally.Ahead
		if t.CreatedWithoutZone() { // the application may be in another time zone
			ahead = 24 * time.Hour
		}
		where = t.Created("<=", o.cut.At.Add(ahead))
	}
	return outboxsql.Rows(ctx, tx, "SELECT "+column+t.From()+" WHERE "+outboxsql.And(where, cmp.Or(o.scope.Where, "true"))+" ORDER BY 1 DESC LIMIT 1", nil, func(row decoder.Tuple) error {
		o.highest = string(row[0].Data)
		return nil
	})
}
