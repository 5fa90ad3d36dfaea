package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
)

// Every turn has the same configuration: an outbox, and a table whose rows are as large as the outbox's payloads.
const tablesConfig = `
source: {name: %[1]q}
slot: {name: %[1]q, snapshot: publish}
postgres: {url: %q}
nats: {url: %q}
http: {listen: "127.0.0.1:%d"}
streams: [{name: OUTBOX, replicas: %d}]
outboxes: [{table: public.outbox, subject: %q}]
tables: [{table: public.orders, columns: [total, status, note], subject: "outbox.table.{event_type}.{aggregate_id}"}]
`

const (
	emptyDatabase = "DROP PUBLICATION IF EXISTS drain, tidegate, tidegate_tables; DROP SCHEMA IF EXISTS public, tidegate CASCADE; CREATE SCHEMA public;"
	ordersTable   = `;
CREATE TABLE orders (id bigint PRIMARY KEY, total numeric DEFAULT 111.90, status text DEFAULT 'placed', note text DEFAULT repeat('x', %d - 46));
ALTER TABLE orders REPLICA IDENTITY FULL;
INSERT INTO orders SELECT generate_series(1, %d)`
)

// backlogs are the ways to write row i in writeBacklog.
var backlogs = []turn{
	{"outbox", "CALL outbox_row(i, aggregates, size)"},
	{"table, inserts", "INSERT INTO orders VALUES (-i)"},
	{"table, updates", "UPDATE orders SET total = total + 1 WHERE id = 1 + (hashint8(i)::bigint + 2147483648) % aggregates"},
}

const writeBacklog = `DO $$ DECLARE aggregates int := %d; size int := %d; BEGIN
	FOR i IN 1..%d LOOP %s; IF i %% 100 = 0 THEN COMMIT; END IF; END LOOP; END $$`

const nameTriggers = "triggers"

// captures are the ways to capture a writer's changes.
var captures = []turn{
	{"no capture", ""},
	{"table", "ALTER TABLE features REPLICA IDENTITY FULL; CREATE PUBLICATION drain FOR TABLE features"},
	{nameTriggers, ""},
}

const insertPolygons = `INSERT INTO features (id, geom)
SELECT i, ST_Buffer(ST_SetSRID(ST_MakePoint(6 + i %% 9000 / 1000.0, 47 + i / 9000 / 10.0), 4326), 0.0005, 4) FROM generate_series(1, %d) AS i`

// turn is a contender that differs from the others by SQL.
type turn struct{ name, sql string }

// measureTables measures published tables: the rate of their changes and their cost to a writer, or the copy of existing rows.
func measureTables(ctx context.Context, o *options, out io.Writer) (err error) {
	e, err := prepare(ctx, o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, e.close()) }()
	if err := e.buildBridge(ctx, o); err != nil {
		return err
	}
	p := &pass{environment: e, backlog: &backlog{}, options: o}
	if fmt.Fprintln(out, o.describe()); o.copy {
		return p.measureCopies(ctx, out)
	}
	fmt.Fprintf(out, "Draining %d changes, 100 a transaction\n", o.rows)
	if err := p.takeTurns(ctx, out, "rows/s", backlogs, p.drainChanges); err != nil {
		return err
	}
	fmt.Fprintf(out, "One UPDATE of %d polygons, while no bridge runs\n", o.rows)
	return p.takeTurns(ctx, out, "ms", captures, p.bulkUpdate)
}

// takeTurns measures each contender in each round, and prints the medians and the ratios to the first.
func (p *pass) takeTurns(ctx context.Context, out io.Writer, unit string, turns []turn, measure func(context.Context, turn) (float64, error)) error {
	values, ratios := make([][]float64, len(turns)), make([][]float64, len(turns))
	for round := range p.options.rounds {
		for i, t := range turns {
			value, err := measure(ctx, t)
			if err != nil {
				return fmt.Errorf("%s, round %d: %w", t.name, round+1, err)
			}
			values[i] = append(values[i], value)
			ratios[i] = append(ratios[i], value/values[0][round])
		}
	}
	for i, t := range turns {
		_, value, _ := spread(values[i])
		least, ratio, most := spread(ratios[i])
		fmt.Fprintf(out, "  %-15s %7.0f %s, ratio %.2f (%.2f to %.2f)\n", t.name, value, unit, ratio, least, most)
	}
	return nil
}

func (e *environment) exec(ctx context.Context, statements ...string) error {
	for _, sql := range statements {
		if _, err := e.sql.Exec(ctx, sql); err != nil {
			return fmt.Errorf("run %.40q: %w", sql, err)
		}
	}
	return nil
}

// newOrders begins a turn: an empty stream and outbox, a table with rows, and a new source whose events have the subject.
func (p *pass) newOrders(ctx context.Context, rows int, subject string) error {
	port, err := pgcluster.FreePort()
	if err != nil {
		return err
	}
	p.passes++
	p.slot = fmt.Sprintf("tables_%d", p.passes)
	text := fmt.Appendf(nil, tablesConfig, p.slot, p.pgURL, p.natsURL, port, p.stream.Replicas, subject)
	return errors.Join(os.WriteFile(filepath.Join(p.held.Dir(), "tidegate.yaml"), text, 0o600), p.emptyStream(ctx),
		p.exec(ctx, emptyDatabase+outboxTable+fmt.Sprintf(ordersTable, p.options.payload, rows), "VACUUM ANALYZE orders"))
}

// withBridge runs the bridge of newOrders while do runs.
func (p *pass) withBridge(r rival, do func(*process) error) (err error) {
	cmd, err := p.options.runCommand(r, filepath.Join(p.held.Dir(), "tidegate.yaml"), filepath.Join(p.options.profile, p.slot))
	if err != nil {
		return err
	}
	proc, err := startProcess(p.held, nameBridge, cmd)
	if err != nil {
		return err
	}
	defer proc.kill()
	if err := do(proc); err != nil {
		return err
	}
	return proc.stop()
}

// drainChanges returns the rows per second of a backlog that is written after the first copy, while the bridge is stopped.
func (p *pass) drainChanges(ctx context.Context, t turn) (float64, error) {
	o := p.options
	if err := p.newOrders(ctx, o.aggregates, "outbox.order.{aggregate_id}"); err != nil {
		return 0, err
	}
	var f figures
	watch := func(proc *process) (err error) {
		f, err = p.watchBridge(ctx, proc)
		return err
	}
	p.rows = o.aggregates + 2 // with begin and end
	if err := p.withBridge(rival{}, watch); err != nil {
		return 0, err
	}
	if err := p.exec(ctx, fmt.Sprintf(writeBacklog, o.aggregates, o.payload, o.rows, t.sql), "CHECKPOINT"); err != nil {
		return 0, err
	}
	p.rows += o.rows
	if err := p.withBridge(rival{}, watch); err != nil {
		return 0, err
	}
	p.peak = f.PeakBytes
	return float64(o.rows) / f.Seconds, p.dropSlot(ctx, p.slot)
}

// bulkUpdate returns the milliseconds that it takes to move every feature.
func (p *pass) bulkUpdate(ctx context.Context, t turn) (float64, error) {
	err := errors.Join(p.exec(ctx, emptyDatabase+"CREATE EXTENSION postgis"), p.migrate(ctx, "up"),
		p.exec(ctx, fmt.Sprintf(insertPolygons, p.options.rows), t.sql, "VACUUM ANALYZE features", "CHECKPOINT"))
	if err == nil && t.name == nameTriggers {
		err = p.migrate(ctx, "capture", "public.features")
	}
	if err != nil {
		return 0, err
	}
	began := time.Now()
	err = p.exec(ctx, "UPDATE features SET geom = ST_Translate(geom, 0.001, 0), version = version + 1")
	return time.Since(began).Seconds() * 1000, err
}

func (p *pass) migrate(ctx context.Context, args ...string) error {
	cmd := exec.CommandContext(ctx, p.options.tidegate, append(append([]string{"migrate"}, args...), "--url", p.postgres.URL("postgres"))...)
	cmd.Env = cleanEnv()
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("migrate %s: %w: %s", args[0], err, out)
	}
	return nil
}
