package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
)

const (
	pollingSuffix = " polling"
	nameLoop      = "plain loop"
	// loopRows is the part of the backlog that the plain loop publishes. It would take minutes for all of it.
	loopRows = 5000
)

// polledTable is a copy of the outbox whose rows are all unpublished, with an index of them.
const polledTable = `
DROP TABLE IF EXISTS polled;
CREATE TABLE polled (LIKE outbox INCLUDING ALL);
INSERT INTO polled OVERRIDING SYSTEM VALUE SELECT * FROM outbox ORDER BY seq LIMIT %d;
%s;
VACUUM ANALYZE polled;
CHECKPOINT`

const pollConfig = `
source: {name: %q, kind: poll}
postgres: {url: %q}
streams: [{name: %q}]
outboxes: [{table: public.polled, stream: %[3]q, %[7]s}]
nats: {url: %[4]q}
publish: {max_in_flight: %[5]d}
http: {listen: "127.0.0.1:%[6]d"}
`

// pollers returns the contenders that poll the backlog number i: the bridges, and the loop that most documents show: read some rows,
// publish each and wait, mark them.
func pollers(i int, o *options) (list []contender) {
	if !o.polling || o.varied || o.tables > 1 || i > 0 {
		return nil
	}
	for _, r := range o.bridges() {
		if name := r.name + pollingSuffix; !o.omits(name) {
			list = append(list, contender{name, func(ctx context.Context, p *pass) (figures, error) { return p.polling(ctx, r) }})
		}
	}
	if len(list) > 0 && !o.omits(nameLoop) && !o.shapes[i].spatial {
		list = append(list, contender{nameLoop, func(ctx context.Context, p *pass) (figures, error) { return p.plainLoop(ctx) }})
	}
	return list
}

func (p *pass) fillPolled(ctx context.Context, rows int, index string) error {
	for statement := range strings.SplitSeq(fmt.Sprintf(polledTable, rows, index), ";\n") { // VACUUM runs alone
		if _, err := p.sql.Exec(ctx, statement); err != nil {
			return fmt.Errorf("make the polled table: %w", err)
		}
	}
	return nil
}

// polling publishes the backlog with a polling bridge. The time runs from its first stored message to its last.
func (p *pass) polling(ctx context.Context, r rival) (f figures, err error) {
	if err := p.emptyStream(ctx); err != nil {
		return f, err
	}
	aggregate, outbox := event.Field{Column: "aggregate_id"}, `subject: "outbox.{aggregate_type}.{aggregate_id}"`
	if p.spatial {
		aggregate, outbox = event.Field{Column: "feature_id"}, spatialOutbox
	}
	if p.options.tenants > 0 {
		aggregate, outbox = event.Field{Columns: []string{r.tenantColumn(), "aggregate_id"}}, r.sharedOutbox()
	}
	if err := p.fillPolled(ctx, p.rows, outboxsql.PollingIndex("public.polled", aggregate, "seq", true)); err != nil {
		return f, err
	}
	port, err := pgcluster.FreePort()
	if err != nil {
		return f, err
	}
	file := filepath.Join(p.held.Dir(), "tidegate.yaml")
	text := fmt.Sprintf(pollConfig, p.slot, p.pgURL, streamName, p.natsURL, p.options.window, port, outbox)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		return f, err
	}
	cmd, err := p.options.runCommand(r, file, profilePath(p.options.profile, p)+"-polling")
	if err != nil {
		return f, err
	}
	proc, err := startProcess(p.held, "polling", cmd)
	if err != nil {
		return f, err
	}
	defer proc.kill()
	bridge, nats := followWhole(proc.pid()), p.followNATS()
	err = poll(ctx, "wait for the rows", proc, func() (bool, error) {
		bridge.look()
		stored, err := p.stored(ctx)
		return stored >= uint64(p.rows), err
	})
	if err != nil {
		return f, err
	}
	nats.look()
	if f, err = p.betweenMessages(ctx, p.rows); err != nil {
		return f, err
	}
	f.CPU, f.PeakBytes, f.NATSCPU = bridge.cpu, bridge.peak, nats.cpu
	if f.Digest, err = p.digest(ctx, f); err != nil {
		return f, err
	}
	return f, proc.stop()
}

// betweenMessages returns the speed between the first and the last message of the stream.
func (p *pass) betweenMessages(ctx context.Context, rows int) (f figures, err error) {
	state, err := p.streamState(ctx)
	if err != nil {
		return f, err
	}
	if state.Msgs != uint64(rows) {
		return f, fmt.Errorf("look at stream: it holds %d messages for %d rows", state.Msgs, rows)
	}
	return timed(rows, state.LastTime.Sub(state.FirstTime)), nil
}

// plainLoop publishes a part of the backlog with the plain loop, which runs in a process of its own.
func (p *pass) plainLoop(ctx context.Context) (f figures, err error) {
	rows := min(p.rows, loopRows)
	if err := p.emptyStream(ctx); err != nil {
		return f, err
	}
	if err := p.fillPolled(ctx, rows, "CREATE INDEX ON polled (seq) WHERE published_at IS NULL"); err != nil {
		return f, err
	}
	cmd, err := self("loop", p.pgURL, p.natsURL)
	if err != nil {
		return f, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return f, err
	}
	proc, err := startProcess(p.held, "loop", cmd)
	if err != nil {
		return f, err
	}
	defer proc.kill()
	var result rawResult
	if err := json.NewDecoder(out).Decode(&result); err != nil {
		<-proc.gone
		return f, proc.endedEarly()
	}
	f, err = p.betweenMessages(ctx, rows)
	f.CPU = result.CPU
	return f, err
}

// loopBatch is how many rows the plain loop reads at once.
const loopBatch = 200

// publishPlainly runs in the child process: it publishes row by row until no row is left.
func publishPlainly(ctx context.Context, url, natsURL string, out io.Writer) error {
	conn, err := pgx.Connect(ctx, url)
	if err != nil {
		return err
	}
	defer conn.Close(context.WithoutCancel(ctx))
	nc, err := nats.Connect(natsURL)
	if err != nil {
		return err
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		return err
	}
	began := time.Now()
	for n := 1; n > 0; {
		err := pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
			n, err = publishRows(ctx, tx, js)
			return err
		})
		if err != nil {
			return err
		}
	}
	return json.NewEncoder(out).Encode(rawResult{Seconds: time.Since(began).Seconds(), CPU: ownCPU()})
}

func publishRows(ctx context.Context, tx pgx.Tx, js jetstream.JetStream) (int, error) {
	type row struct {
		ID, Type, Aggregate, Event string
		Payload                    []byte
	}
	selected, err := tx.Query(ctx, `SELECT id::text, aggregate_type, aggregate_id, event_type, payload::text::bytea
		FROM polled WHERE published_at IS NULL ORDER BY seq LIMIT $1 FOR UPDATE SKIP LOCKED`, loopBatch)
	if err != nil {
		return 0, err
	}
	rows, err := pgx.CollectRows(selected, pgx.RowToStructByPos[row])
	if err != nil || len(rows) == 0 {
		return 0, err
	}
	var ids []string
	for _, r := range rows {
		m := nats.NewMsg("outbox." + r.Type + "." + r.Aggregate)
		m.Data = r.Payload
		m.Header.Set("Event-Type", r.Event)
		if _, err := js.PublishMsg(ctx, m, jetstream.WithMsgID(r.ID)); err != nil {
			return 0, err
		}
		ids = append(ids, r.ID)
	}
	_, err = tx.Exec(ctx, "UPDATE polled SET published_at = now() WHERE id = ANY ($1::text[]::uuid[])", ids)
	return len(rows), err
}
