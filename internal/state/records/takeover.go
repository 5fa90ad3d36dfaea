package records

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/text/exactjson"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// RecordNoTakeover stores that no row of an outbox is another relay's, unless there is a record.
func (r Store) RecordNoTakeover(ctx context.Context, o *source.Outbox) error {
	if stored, err := r.Takeover(ctx, o); stored.Recorded || err != nil { // a full bucket would refuse the attempt
		return errorpolicy.FromNATS(err)
	}
	data, err := exactjson.Marshal(outboxsql.Takeover{})
	if err == nil {
		_, err = r.conn.Put(ctx, parking.TakeoverKey(r.sourceName(), o.Table.Name), data, 0)
	}
	if errors.Is(err, publish.ErrChanged) {
		return nil
	}
	return errorpolicy.FromNATS(err)
}

// RecordTakeover stores which rows of an outbox are done before tidegate publishes any. An earlier record is replaced only while first
// returns true: the other relay may have continued after a start that failed.
func (r Store) RecordTakeover(ctx context.Context, o *source.Outbox, began outboxsql.Beginning, first func() (bool, error)) error {
	key := parking.TakeoverKey(r.sourceName(), o.Table.Name)
	var revision uint64
	stored, err := r.conn.Get(ctx, key)
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	if stored != nil {
		if again, err := first(); !again || err != nil {
			return err
		}
		revision = stored.Seq
	}
	data, err := readTakeover(ctx, r.source, o, began)
	if data == nil {
		return err
	}
	stillFirst, err := first()
	if err != nil {
		return err
	}
	if stored != nil && !stillFirst { // another instance may have marked rows in the meantime
		return nil
	}
	if _, err = r.conn.Put(ctx, key, data, revision); errors.Is(err, publish.ErrChanged) { // by another instance
		return nil
	}
	return errorpolicy.FromNATS(err)
}

// readTakeover returns an outboxsql.Takeover as JSON, or nil if the table cannot be read as configured.
func readTakeover(ctx context.Context, s *source.Source, o *source.Outbox, began outboxsql.Beginning) ([]byte, error) {
	sql, err := slot.ConnectSQL(ctx, s.Slot, "takeover")
	if err != nil {
		return nil, err
	}
	defer source.CloseSQL(ctx, sql)
	tx, err := outboxsql.BeginRead(ctx, sql)
	if err != nil {
		return nil, err
	}
	t, err := o.Fitting(ctx, tx)
	if t == nil {
		return nil, err
	}
	if may, err := t.MayRead(ctx, tx); s.Polls() && (err != nil || !may) { // the poller reports the missing privilege
		return nil, err
	}
	k, err := t.ReadTakeover(ctx, tx, began)
	refusal := (*pgconn.PgError)(nil)
	switch {
	case errors.As(err, &refusal) && refusal.Code == "42501": // a slot needs no privilege on the table
		s.Log.Warn("cannot read which rows are done already; tidegate verify --all may report them as missing", "table", o.Table.Name, "error", err)
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("read which rows of %s are done already: %w", o.Table.Name, err)
	}
	return exactjson.Marshal(k)
}

// Takeover returns what RecordTakeover has stored. Without a record no row is left out.
func (r Store) Takeover(ctx context.Context, o *source.Outbox) (k outboxsql.Takeover, err error) {
	if !o.TakesOver() && !r.source.Polls() {
		return k, nil
	}
	stored, err := r.conn.Get(ctx, parking.TakeoverKey(r.sourceName(), o.Table.Name))
	if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
		return k, err
	}
	if stored != nil && len(stored.Data) > 0 {
		if err := exactjson.Unmarshal(stored.Data, &k); err != nil {
			return k, fmt.Errorf("read key %s of bucket %s: %w", stored.Key(), publish.ParkedBucket, err)
		}
		k.Recorded = true
		k.At = stored.At
		if exactjson.WasDamaged(stored.Data) {
			r.source.Log.Warn("the record of the rows that were done before the first start has lost bytes that are not UTF-8; rows of that time may be left out of the comparison",
				"table", o.Table.Name)
		}
	}
	return k, nil
}
