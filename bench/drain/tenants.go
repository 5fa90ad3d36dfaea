package main

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
)

const (
	// The roles that init --sql creates.
	bridgeRole   = "tidegate"
	maintainRole = "tidegate_maintain"

	// stepTimeout limits one start or command.
	stepTimeout = 10 * time.Minute

	tenantTable = "CREATE SCHEMA t%[1]d; CREATE TABLE t%[1]d.outbox (LIKE public.outbox INCLUDING ALL);\n"
	tenantRow   = `INSERT INTO t%d.outbox (aggregate_type, aggregate_id, event_type, payload, created_at)
		VALUES ('order', 'a', 'Placed', '1', now() - interval '%d days');`

	tenantsConfig = `
source: {name: app, kind: %s}
postgres: {url: %q}
slot: {snapshot: publish}
streams: [{name: %s}]
retention: {keep: 192h}
nats: {url: "nats://%s"}
http: {listen: %q}
outboxes:
`
	tenantConfig = "  - {table: t%[1]d.outbox, subject: \"outbox.t%[1]d.{aggregate_id}\"}\n"
	// expiredDays is an age above retention.keep.
	expiredDays = 10
)

// tenantRun is one bridge with a schema for each tenant, on servers of its own.
type tenantRun struct {
	*environment
	options  *options
	kind     string
	outboxes int
	bridge   int // its index in options.bridges
	name     string

	ofBridge, ofCommands *meter
	listen               string
	running              *process
	rows                 int // written so far

	steps       map[string]step
	scriptBytes int
	peak        int64 // bytes of memory, of all starts
}

// step is the traffic of one step. code is the exit code of a command.
type step struct {
	traffic
	code int
}

func (s step) String() string {
	text := fmt.Sprintf("%d / %d", s.roundTrips, s.requests)
	if s.code != 0 {
		text += fmt.Sprintf(" (exit %d)", s.code)
	}
	return text
}

func (r *tenantRun) String() string {
	return fmt.Sprintf("%s, %s, %d outboxes", r.name, r.kind, r.outboxes)
}

// countStartsAndCommands counts all steps but the idle one. No bridge runs afterwards.
func (r *tenantRun) countStartsAndCommands(ctx context.Context, say func(string, ...any)) error {
	if err := r.setUp(ctx); err != nil {
		return err
	}
	began := time.Now()
	tell := func(name string) {
		say("%s: %s: %s, in %.1f s", r, name, r.steps[name], time.Since(began).Seconds())
		began = time.Now()
	}

	if err := r.countFirstStart(ctx); err != nil {
		return err
	}
	tell(stepFirstStart)
	if err := r.countRestart(ctx); err != nil {
		return err
	}
	tell(stepReady)

	for _, name := range countedCommands {
		if err := r.countCommand(ctx, name, say); err != nil {
			return err
		}
		tell(name)
	}
	return r.stop()
}

// setUp creates the outboxes, and runs the script of init --sql.
func (r *tenantRun) setUp(ctx context.Context) (err error) {
	if r.ofBridge, err = r.newMeter(); err != nil {
		return err
	}
	if r.ofCommands, err = r.newMeter(); err != nil {
		return err
	}
	port, err := pgcluster.FreePort()
	if err != nil {
		return err
	}
	r.listen = fmt.Sprint("127.0.0.1:", port)

	if _, err := r.sql.Exec(ctx, outboxTable+"; CREATE TABLE other ();"+r.forEach(tenantTable)); err != nil {
		return fmt.Errorf("make outboxes: %w", err)
	}
	cmd, err := r.command(r.ofCommands, bridgeRole, "init", "--sql")
	if err != nil {
		return err
	}
	script, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("run init --sql: %w", err)
	}
	r.scriptBytes = len(script)

	psql := exec.CommandContext(ctx, filepath.Join(r.bin, "psql"), "-Xq", "-v", "ON_ERROR_STOP=1", r.postgres.URL("postgres"))
	psql.Env, psql.Stdin = cleanEnv(), bytes.NewReader(script)
	if out, err := psql.CombinedOutput(); err != nil {
		return fmt.Errorf("run the script of init --sql: %w: %s", err, out)
	}
	return nil
}

// forEach repeats a format for the number of each tenant, which is its first argument.
func (r *tenantRun) forEach(format string, more ...any) string {
	var text strings.Builder
	for tenant := 1; tenant <= r.outboxes; tenant++ {
		fmt.Fprintf(&text, format, append([]any{tenant}, more...)...)
	}
	return text.String()
}

// command returns a call of the program that reaches both servers through a meter.
func (r *tenantRun) command(m *meter, role string, args ...string) (*exec.Cmd, error) {
	file := filepath.Join(r.held.Dir(), args[0]+".yaml")
	text := fmt.Sprintf(tenantsConfig, r.kind, m.postgresURL(role), streamName, m.natsHost, r.listen) + r.forEach(tenantConfig)
	bridge := r.options.bridges()[r.bridge]
	cmd := r.options.command(bridge, append(args, "--config", file)...)
	return cmd, os.WriteFile(file, []byte(text), 0o600)
}

// countFirstStart counts until the bridge is ready, and has published an old row of each outbox. Each outbox then gets a new row too.
func (r *tenantRun) countFirstStart(ctx context.Context) error {
	if err := r.write(ctx, r.forEach(tenantRow, expiredDays)); err != nil {
		return err
	}
	if err := r.startReady(ctx); err != nil {
		return err
	}
	if err := r.awaitRows(ctx); err != nil {
		return err
	}
	r.steps[stepFirstStart] = step{traffic: r.ofBridge.take()}

	if err := r.write(ctx, r.forEach(tenantRow, 0)); err != nil {
		return err
	}
	if err := r.awaitRows(ctx); err != nil {
		return err
	}
	return r.stop()
}

// countRestart counts a start while one row waits, in the last outbox.
func (r *tenantRun) countRestart(ctx context.Context) error {
	if err := r.write(ctx, fmt.Sprintf(tenantRow, r.outboxes, 0)); err != nil {
		return err
	}
	r.ofBridge.take()
	if err := r.start(); err != nil {
		return err
	}
	if err := r.awaitRows(ctx); err != nil {
		return err
	}
	first := r.ofBridge.take()

	if err := r.awaitReady(ctx); err != nil {
		return err
	}
	rest := r.ofBridge.take()
	r.steps[stepFirstRow] = step{traffic: first}
	r.steps[stepReady] = step{traffic: traffic{first.roundTrips + rest.roundTrips, first.requests + rest.requests}}
	return nil
}

// countCommand counts the command's own traffic. An exit code other than 0 goes into the result, because a release may fail with many outboxes.
func (r *tenantRun) countCommand(ctx context.Context, name string, say func(string, ...any)) error {
	role := bridgeRole
	if name == "maintain" {
		role = maintainRole
	}
	cmd, err := r.command(r.ofCommands, role, name)
	if err != nil {
		return err
	}
	r.ofCommands.take()
	proc, err := startProcess(r.held, name, cmd)
	if err != nil {
		return err
	}
	defer proc.kill()

	select {
	case <-proc.gone:
	case <-time.After(stepTimeout):
		return fmt.Errorf("run %s: it has not ended after %v", name, stepTimeout)
	case <-ctx.Done():
		return ctx.Err()
	}
	r.steps[name] = step{traffic: r.ofCommands.take(), code: cmd.ProcessState.ExitCode()}
	if err := proc.failure(); err != nil {
		say("%s: %v", r, err)
	}
	return nil
}

// countIdle counts while the application writes only to a table that is no outbox. That moves the WAL, as in any database that is in use.
func (r *tenantRun) countIdle(ctx context.Context) error {
	r.ofBridge.take()
	began := time.Now()
	for time.Since(began) < r.options.duration {
		if _, err := r.sql.Exec(ctx, "INSERT INTO other DEFAULT VALUES"); err != nil {
			return err
		}
		if err := retry.Sleep(ctx, idleSample); err != nil {
			return err
		}
	}

	idle, minutes := r.ofBridge.take(), time.Since(began).Minutes()
	r.steps[stepIdle] = step{traffic: traffic{int64(float64(idle.roundTrips) / minutes), int64(float64(idle.requests) / minutes)}}
	return r.stop()
}

// write runs statements that insert one row each.
func (r *tenantRun) write(ctx context.Context, inserts string) error {
	results, err := r.sql.PgConn().Exec(ctx, inserts).ReadAll()
	if err != nil {
		return fmt.Errorf("write rows: %w", err)
	}
	r.rows += len(results)
	return nil
}

func (r *tenantRun) start() error {
	cmd, err := r.command(r.ofBridge, bridgeRole, "run")
	if err != nil {
		return err
	}
	proc, err := startProcess(r.held, "bridge", cmd)
	if err != nil {
		return err
	}
	r.running = proc
	r.closers = append(r.closers, func() error { proc.kill(); return nil })
	return nil
}

func (r *tenantRun) startReady(ctx context.Context) error {
	if err := r.start(); err != nil {
		return err
	}
	return r.awaitReady(ctx)
}

func (r *tenantRun) stop() error {
	r.peak = max(r.peak, peakBytes(r.running.pid()))
	return r.running.stop()
}

func (r *tenantRun) awaitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+r.listen+"/readyz", nil)
	if err != nil {
		return err
	}
	return poll(ctx, "wait until the bridge is ready", r.running, func() (bool, error) {
		if answer, err := http.DefaultClient.Do(request); err == nil { // at first it does not listen
			answer.Body.Close()
			if answer.StatusCode == http.StatusOK {
				return true, nil
			}
		}
		return false, retry.Sleep(ctx, lookInterval)
	})
}

func (r *tenantRun) awaitRows(ctx context.Context) error {
	return r.awaitStored(ctx, r.running, r.rows)
}
