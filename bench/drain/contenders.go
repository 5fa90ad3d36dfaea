package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
)

// pass is one run of one contender in one round.
type pass struct {
	*environment
	*backlog
	options *options
	round   int
	slot    string
	kind    string // of the source of bridgeCommand; empty: a slot
	peak    int64  // bytes of memory, of the last drainChanges
	// bridgeCPU is the CPU time of the bridge of whileStreaming, and writersCPU that of the sessions of commitAndReceive, in seconds.
	bridgeCPU  float64
	writersCPU [committers]float64
}

// figures are the measurements of one pass. CPU and memory are 0 if the system does not report them.
type figures struct {
	Rows         int     `json:"rows"`
	Seconds      float64 `json:"seconds"`
	RowsPerSec   float64 `json:"rows_per_second"`
	CPU          float64 `json:"cpu_seconds"`
	PeakBytes    int64   `json:"peak_bytes,omitempty"`
	NATSCPU      float64 `json:"nats_cpu_seconds,omitempty"`
	WalsenderCPU float64 `json:"walsender_cpu_seconds,omitempty"`
	QueryCPU     float64 `json:"query_cpu_seconds,omitempty"` // of the backends that look geometries up, or read a table
	Digest       string  `json:"digest,omitempty"`            // of the messages: see pass.digest
}

// timed returns the figures that follow from the duration for a number of rows.
func timed(rows int, took time.Duration) figures {
	return figures{Rows: rows, Seconds: took.Seconds(), RowsPerSec: float64(rows) / took.Seconds()}
}

const bridgeConfig = `
source: {name: %q, kind: %s}
postgres: {url: %q}
slot: {name: %q, publication: %q, create: false, snapshot: skip}
streams: [{name: %q, replicas: %d}]
nats: {url: %q}
publish: {max_in_flight: %d}
http: {listen: "127.0.0.1:%d"}
outboxes:
`

const outboxConfig = `  - {table: public.%s, stream: %s, %s}
`

// bridge drains the backlog with a bridge. The time runs from when it acquires the slot until its stream contains the last row.
func (p *pass) bridge(ctx context.Context, r rival) (f figures, err error) {
	if err := p.emptyStream(ctx); err != nil {
		return f, err
	}
	cmd, err := p.bridgeCommand(r)
	if err != nil {
		return f, err
	}
	if err := p.copySlot(ctx, p.slot); err != nil {
		return f, err
	}
	proc, err := startProcess(p.held, r.name, cmd)
	if err != nil {
		return f, err
	}
	defer proc.kill()
	if f, err = p.watchBridge(ctx, proc); err != nil {
		return f, err
	}
	if err := p.noteLookups(ctx, r); err != nil {
		return f, err
	}
	if err := proc.stop(); err != nil {
		return f, err
	}
	if f.Digest, err = p.digest(ctx, f); err != nil {
		return f, err
	}
	return f, p.dropSlot(ctx, p.slot)
}

func (p *pass) bridgeCommand(r rival) (*exec.Cmd, error) {
	port, err := pgcluster.FreePort()
	if err != nil {
		return nil, err
	}
	file := filepath.Join(p.held.Dir(), "tidegate.yaml")
	outbox := `subject: "outbox.{aggregate_type}.{aggregate_id}"`
	if p.options.inbox || p.options.effect {
		outbox = fmt.Sprintf("subject: %q", partitioned)
	}
	if r.paths {
		outbox += ", columns: {aggregate_id: {column: payload, path: order_id}, event_type: {column: payload, path: event_type}}"
	}
	if p.spatial {
		outbox = spatialOutbox
	}
	if p.inWAL {
		outbox += ", geometry: wal"
	}
	if p.options.tenants > 0 {
		outbox = r.sharedOutbox()
	}
	text := fmt.Sprintf(bridgeConfig, p.slot, cmp.Or(p.kind, kindSlot), p.pgURL, p.slot, publication, streamName, p.stream.Replicas, p.natsURL, p.options.window, port)
	for i := range p.tables {
		text += fmt.Sprintf(outboxConfig, tableName(i), streamName, outbox)
	}
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		return nil, err
	}
	return p.options.runCommand(r, file, profilePath(p.options.profile, p))
}

// watchBridge measures a bridge that has been started. The time ends when the server stored the last row, or at the limit.
func (p *pass) watchBridge(ctx context.Context, proc *process) (f figures, err error) {
	nats := p.followNATS()
	pid, began, err := p.awaitWalsender(ctx, p.slot, proc)
	if err != nil {
		return f, err
	}
	bridge, walsender := followWhole(proc.pid()), followWhole(pid)
	var last uint64
	moved := time.Now()
	err = poll(ctx, "wait for the rows", proc, func() (bool, error) {
		stored, err := p.stored(ctx)
		if stored != last {
			last, moved = stored, time.Now()
		}
		if err == nil && time.Since(moved) > stuck {
			err = fmt.Errorf("%s stored %d of %d rows and then none for %v: %s", proc.name, stored, p.rows, stuck, proc.tail())
		}
		late := p.options.limit > 0 && time.Since(began) > p.options.limit
		return stored >= uint64(p.rows) || late && stored > 0, err
	})
	if err != nil {
		return f, err
	}
	bridge.look()
	walsender.look()
	nats.look()
	queries, err := p.queryCPU(ctx, "tidegate lookup")
	if err != nil {
		return f, err
	}
	state, err := p.streamState(ctx)
	if err == nil && state.Msgs > uint64(p.rows) {
		err = fmt.Errorf("look at stream: it holds %d messages for %d rows", state.Msgs, p.rows)
	}
	f = timed(int(state.Msgs), state.LastTime.Sub(began))
	f.CPU, f.PeakBytes, f.WalsenderCPU, f.NATSCPU = bridge.cpu, bridge.peak, walsender.cpu, nats.cpu
	f.QueryCPU = queries.cpu
	return f, err
}

// queryCPU follows the backends whose application_name matches a pattern, from their start.
func (e *environment) queryCPU(ctx context.Context, application string) (*usage, error) {
	var pids []int
	err := e.sql.QueryRow(ctx, "SELECT array_agg(pid) FROM pg_stat_activity WHERE application_name LIKE $1", application).Scan(&pids)
	return followWhole(pids...), err
}

// awaitStored waits until the stream has a message for each of so many rows. It fails if there are more.
func (e *environment) awaitStored(ctx context.Context, proc *process, rows int) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	return poll(ctx, "wait for the rows", proc, func() (bool, error) {
		stored, err := e.stored(ctx)
		if err == nil && stored > uint64(rows) {
			err = fmt.Errorf("look at stream: it holds %d messages for %d rows", stored, rows)
		}
		return stored == uint64(rows), err
	})
}

// stored returns the number of messages in the stream.
func (e *environment) stored(ctx context.Context) (uint64, error) {
	select {
	case <-ctx.Done():
		return 0, ctx.Err()
	case <-time.After(lookInterval): // each request costs the server time
	}
	state, err := e.streamState(ctx)
	return state.Msgs, err
}

func (e *environment) streamState(ctx context.Context) (jetstream.StreamState, error) {
	stream, err := e.js.Stream(ctx, streamName)
	if err != nil {
		return jetstream.StreamState{}, fmt.Errorf("look at stream: %w", err)
	}
	return stream.CachedInfo().State, nil
}

// recvlogical drains the backlog with pg_recvlogical, which discards everything. The time runs from when it acquires the slot
// until it has received the end of the backlog.
func (p *pass) recvlogical(ctx context.Context) (f figures, err error) {
	if err := p.copySlot(ctx, p.slot); err != nil {
		return f, err
	}
	cmd := exec.Command(filepath.Join(p.bin, "pg_recvlogical"),
		"--dbname="+p.postgres.URL("postgres"), "--slot="+p.slot, "--start", "--endpos="+p.end, "--file=/dev/null", "--fsync-interval=0",
		"--no-loop", "-o", "proto_version=1", "-o", "publication_names="+publication, "-o", "messages=true")
	cmd.Env = cleanEnv()
	proc, err := startProcess(p.held, nameRecvlogical, cmd)
	if err != nil {
		return f, err
	}
	defer proc.kill()
	pid, began, err := p.awaitWalsender(ctx, p.slot, proc)
	if err != nil {
		return f, err
	}
	reader, walsender := followWhole(proc.pid()), followWhole(pid)
	if err := await(ctx, proc, reader, walsender); err != nil {
		return f, err
	}
	f = timed(p.rows, proc.ended.Sub(began))
	f.CPU, f.PeakBytes, f.WalsenderCPU = reader.cpu, reader.peak, walsender.cpu
	return f, p.dropSlot(ctx, p.slot)
}

// await waits until a process has ended, and samples the usages meanwhile. It returns an error if the process failed.
func await(ctx context.Context, proc *process, usages ...*usage) error {
	tick := time.NewTicker(lookInterval)
	defer tick.Stop()
	for {
		select {
		case <-proc.gone:
			return proc.failure()
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
			for _, u := range usages {
				u.look()
			}
		}
	}
}
