package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"
)

const (
	publication = "drain"
	backlogSlot = "drain_backlog"
	// fillers is the number of sessions that write the backlog, so that its transactions interleave like those of an application.
	fillers = 4
	// leastPayload is the size of a payload's fixed fields, in bytes.
	leastPayload = 100
)

// outboxTable creates a table with the columns of the generic outbox (migrations/), and the procedures that fill it. Each table of
// several has its own name in place of "outbox".
const outboxTable = `
CREATE TABLE outbox (
	id uuid PRIMARY KEY DEFAULT gen_random_uuid(),
	seq bigint NOT NULL GENERATED ALWAYS AS IDENTITY (CACHE 1) UNIQUE,
	aggregate_type text NOT NULL, aggregate_id text NOT NULL, event_type text NOT NULL,
	payload jsonb, headers jsonb, traceparent text,
	created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz);
-- A row of an order: the aggregate is chosen at random, but alike in every run; the payload is padded to its size.
-- It ends with the aggregate and the event type, so JSON paths give the same message as the columns.
CREATE PROCEDURE outbox_row(i bigint, aggregates int, size int) LANGUAGE plpgsql AS $$
DECLARE
	aggregate text := 'order-' || (hashint8(i)::bigint + 2147483648) % aggregates;
	payload text := format('{"note": "", "total": "%s.90", "order_id": "%s", "event_type": "OrderPlaced"}', lpad((i % 1000)::text, 3, '1'), aggregate);
BEGIN
	INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
	VALUES ('order', aggregate, 'OrderPlaced', replace(payload, '"note": ""', '"note": "' || repeat('x', size - length(payload)) || '"')::jsonb);
END $$;
CREATE PROCEDURE outbox_rows(first bigint, last bigint, per_tx int, aggregates int, size int) LANGUAGE plpgsql AS $$
BEGIN
	FOR i IN first..last LOOP
		CALL outbox_row(i, aggregates, size);
		IF (i - first + 1) % per_tx = 0 THEN COMMIT; END IF;
	END LOOP;
END $$`

// tableName returns the name of an outbox table. The first, or only one, is number 0.
func tableName(i int) string {
	if i == 0 {
		return "outbox"
	}
	return fmt.Sprintf("outbox_%d", i)
}

// backlog is a filled outbox behind an inactive slot. Each contender gets a copy of the slot.
type backlog struct {
	env *environment
	shape
	end     string // LSN after the last row
	lookups string // spatial: the statement with which the bridge looks geometries up
}

// fill writes the backlog for one shape.
func (e *environment) fill(ctx context.Context, s shape) (*backlog, error) {
	if _, err := e.sql.Exec(ctx, "DROP PUBLICATION IF EXISTS drain, drain_features; DROP SCHEMA public CASCADE; CREATE SCHEMA public"); err != nil {
		return nil, fmt.Errorf("remove outbox: %w", err)
	}
	if s.spatial {
		return e.fillSpatial(ctx, s)
	}
	var tables []string
	for i := range s.tables {
		tables = append(tables, tableName(i))
		if _, err := e.sql.Exec(ctx, strings.ReplaceAll(outboxTable, "outbox", tableName(i))); err != nil {
			return nil, fmt.Errorf("make outbox: %w", err)
		}
	}
	if s.tenants > 0 {
		if _, err := e.sql.Exec(ctx, fmt.Sprintf(tenantColumns, s.tenants)); err != nil {
			return nil, fmt.Errorf("add the tenants to the outbox: %w", err)
		}
	}
	if _, err := e.sql.Exec(ctx, fmt.Sprintf("CREATE PUBLICATION %s FOR TABLE %s WITH (publish = 'insert', publish_via_partition_root = true)",
		publication, strings.Join(tables, ", "))); err != nil {
		return nil, fmt.Errorf("make publication: %w", err)
	}
	if _, err := e.sql.Exec(ctx, "SELECT pg_create_logical_replication_slot($1, 'pgoutput')", backlogSlot); err != nil {
		return nil, fmt.Errorf("make slot: %w", err)
	}
	var fill errgroup.Group
	per := (s.rows + fillers - 1) / fillers
	for first := 1; first <= s.rows; first += per {
		fill.Go(func() error { return e.addRows(ctx, first, min(first+per-1, s.rows), s) })
	}
	if err := fill.Wait(); err != nil {
		return nil, fmt.Errorf("fill outbox: %w", err)
	}
	b := &backlog{env: e, shape: s}
	return b, b.check(ctx)
}

// addRows writes rows to one table after the other, 100 at a time.
func (e *environment) addRows(ctx context.Context, first, last int, s shape) error {
	conn, err := e.postgres.Connect(ctx, "postgres")
	if err != nil {
		return err
	}
	defer conn.Close(context.WithoutCancel(ctx))
	const batch = 100
	for ; first <= last; first += batch {
		// Use the simple protocol: a procedure that commits cannot run inside a transaction block.
		_, err = conn.Exec(ctx, "CALL "+tableName(first/batch%s.tables)+"_rows($1, $2, $3, $4, $5)", pgx.QueryExecModeSimpleProtocol,
			first, min(first+batch-1, last), s.perTx, s.aggregates, s.payload)
		if err != nil {
			return err
		}
	}
	return nil
}

// check verifies the number and size of the rows, and runs a checkpoint so that none is due during a measurement.
func (b *backlog) check(ctx context.Context) error {
	all := 0
	for i := range b.tables {
		var rows, other int
		err := b.env.sql.QueryRow(ctx, "SELECT count(*), count(*) FILTER (WHERE length(payload::text) <> $1) FROM "+tableName(i), b.payload).Scan(&rows, &other)
		if err != nil {
			return fmt.Errorf("check outbox: %w", err)
		}
		if other > 0 {
			return fmt.Errorf("check outbox: the payloads of %d rows do not have %d bytes", other, b.payload)
		}
		all += rows
	}
	if all != b.rows {
		return fmt.Errorf("check outbox: it has %d rows, want %d", all, b.rows)
	}
	if _, err := b.env.sql.Exec(ctx, "CHECKPOINT"); err != nil {
		return fmt.Errorf("checkpoint: %w", err)
	}
	return b.env.sql.QueryRow(ctx, "SELECT pg_current_wal_lsn()::text").Scan(&b.end)
}

// copySlot creates a contender's slot at the start of the backlog.
func (b *backlog) copySlot(ctx context.Context, name string) error {
	if _, err := b.env.sql.Exec(ctx, "SELECT pg_copy_logical_replication_slot($1, $2)", backlogSlot, name); err != nil {
		return fmt.Errorf("copy slot: %w", err)
	}
	return nil
}

// dropSlot drops a slot after its walsender has ended.
func (e *environment) dropSlot(ctx context.Context, name string) error {
	deadline := time.Now().Add(stopTimeout)
	for {
		pid, err := e.walsender(ctx, name)
		if err != nil {
			return err
		}
		if pid == 0 || time.Now().After(deadline) {
			break
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(pollInterval):
		}
	}
	if _, err := e.sql.Exec(ctx, "SELECT pg_drop_replication_slot($1)", name); err != nil {
		return fmt.Errorf("drop slot: %w", err)
	}
	return nil
}

// walsender returns the process id of a slot's walsender, or 0 if there is none.
func (e *environment) walsender(ctx context.Context, slot string) (pid int, err error) {
	err = e.sql.QueryRow(ctx, "SELECT coalesce(max(active_pid), 0) FROM pg_replication_slots WHERE slot_name = $1", slot).Scan(&pid)
	if err != nil {
		return 0, fmt.Errorf("look at slot %s: %w", slot, err)
	}
	return pid, nil
}

// awaitWalsender waits until p has acquired the slot. Its time is measured from then on.
func (e *environment) awaitWalsender(ctx context.Context, slot string, p *process) (pid int, began time.Time, err error) {
	bounded, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	err = poll(bounded, "wait for "+p.name+" to take its slot", p, func() (bool, error) {
		pid, err = e.walsender(bounded, slot)
		return pid != 0, err
	})
	return pid, time.Now(), err
}
