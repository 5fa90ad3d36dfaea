// Package delivery runs tidegate deliver: it gives package deliver the program's connections, exit codes and listener.
package delivery

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/deliver"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/natsuser"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Options says what is delivered, and where.
type Options struct {
	Application deliver.Options
	// Inbox has the stream of the configuration if its Stream is empty.
	Inbox        inbox.Config
	CreateTables bool
	// HasOwnRole is set if the login is that of --inbox-url. Otherwise it may be the bridge's.
	HasOwnRole bool
	// NotifyURL and PingURL are optional. Each is a URL, or @ and the path of a file that has it.
	NotifyURL, PingURL string
}

// Run delivers events until ctx ends. It waits for servers that are down. Errors are *exitcode.Error.
func Run(ctx context.Context, cfg *config.Config, o Options, log *slog.Logger) error {
	app, err := deliver.NewApplication(o.Application)
	if err != nil {
		return usage(err)
	}
	if err := o.complete(cfg); err != nil {
		return usage(err)
	}
	src, err := source.New(cfg, log)
	if err != nil {
		return err
	}
	o.Inbox.Logger = log

	alerter, err := NewAlerter(o, log)
	if err != nil {
		return err
	}
	defer retry.InBackground(ctx, alerter.Run)()

	m := newMonitoring(cfg, alerter)
	stop, err := m.serve(ctx, log)
	if err != nil {
		return err
	}
	defer stop()

	r := &run{Options: o, source: src, app: app, monitoring: m}
	pool, err := r.newPool(ctx)
	if err != nil {
		return err
	}
	defer pool.Close()
	if o.NotifyURL != "" || o.PingURL != "" || m.listen != "" {
		defer retry.InBackground(ctx, func(ctx context.Context) { r.watch(ctx, pool) })()
	}
	return r.supervise(ctx, pool)
}

func usage(err error) error {
	return &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("deliver: %w", err), Hint: "tidegate deliver --help explains the flags"}
}

// complete chooses the stream, and checks what the inbox would refuse in the words of its Go API.
func (o *Options) complete(cfg *config.Config) error {
	in := &o.Inbox
	if in.Stream == "" && len(cfg.Streams) > 1 {
		return errors.New("the configuration has several streams: choose one with --stream")
	}
	if in.Stream == "" {
		in.Stream = cfg.Streams[0].Name
	}

	switch {
	case strings.ContainsAny(in.Stream, " \t\r\n.*>/\\"):
		return fmt.Errorf("read --stream: %q is no name of a stream; give subjects to --subjects", in.Stream)
	case in.Attempts < 1, in.MaxParked < 1:
		return errors.New("set --attempts and --max-parked to at least 1")
	case in.KeepIDs < 0:
		return errors.New("set --keep-ids to at least 0")
	}
	return nil
}

// run is one run of the command.
type run struct {
	Options
	source     *source.Source
	app        *deliver.Application
	monitoring *monitoring
}

// deliver waits for both servers, and then runs the inbox until ctx ends or it fails. If a refusal of NATS has ended it, that is the error.
func (r *run) deliver(ctx context.Context, pool *pgxpool.Pool) error {
	if err := r.await(ctx, func() error { return r.prepareTables(ctx, pool) }); err != nil {
		return err
	}

	ctx, refuse := context.WithCancelCause(ctx)
	defer refuse(nil)
	var conn *publish.Conn
	err := r.await(ctx, func() (err error) {
		conn, err = r.source.DialNATS(ctx, publish.Hooks{Refused: r.onRefusal(refuse)})
		return errorpolicy.FromNATS(err)
	})
	if err != nil {
		return err
	}
	defer conn.Close()

	d, err := deliver.New(conn.JetStream(), pool, r.app, r.Inbox)
	if err != nil {
		return usage(inFlags(err))
	}
	defer r.monitoring.follow(ctx, d)()

	err = d.Run(ctx)
	if refusal := context.Cause(ctx); exitcode.Code(refusal) == exitcode.NATS {
		return refusal
	}
	return r.explain(ctx, pool, err)
}

// await repeats a step of the start for as long as its server is down.
// It ends when the step succeeds, when errorpolicy.Fatal rules a retry out, or with ctx.
func (r *run) await(ctx context.Context, step func() error) error {
	const pause = 2 * time.Second
	for logged := ""; ; {
		err := step()
		if err == nil || ctx.Err() != nil {
			return err
		}
		if fatal := errorpolicy.Fatal(err); fatal != nil {
			return fatal
		}

		r.monitoring.health.Report(health.ProblemSession, err.Error())
		if err.Error() != logged {
			logged = err.Error()
			hint := "check --inbox-url and --nats-url, and that both servers run"
			if pgsession.IsFull(err) {
				hint = slot.Explain(err)
			}
			r.source.Log.Warn("cannot start yet; retrying", "error", err, "hint", hint)
		}
		if err := retry.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}

// onRefusal returns the hook that ends the run if NATS refuses a request without which no event can be read.
// A missing permission does so only before the process was first ready. Any other refusal always does.
func (r *run) onRefusal(end context.CancelCauseFunc) func(error) {
	return func(err error) {
		refused, ok := errors.AsType[*publish.RefusedError](err)
		if !ok || !errors.Is(refused.Err, nats.ErrPermissionViolation) {
			end(errorpolicy.ToExit(errorpolicy.FromNATS(err)))
			return
		}

		// The inbox lists consumers only to tidy up. Its other requests are all made before it first reads.
		if !r.monitoring.health.WasReady() {
			end(&exitcode.Error{Code: exitcode.NATS, Err: fmt.Errorf("read stream %s: %w", r.Inbox.Stream, refused.Err), Hint: natsPermissions(r.Inbox.Stream)})
		}
	}
}

func natsPermissions(stream string) string {
	var subjects []string
	for _, request := range grants.ConsumerRequests(source.LocalAPI, stream) {
		subjects = append(subjects, request.Name)
	}
	return natsuser.NeedsConsumer + ". It may subscribe to _INBOX.>, and publish to " + strings.Join(subjects, ", ")
}

// flagNames replaces the fields of inbox.Config in a message by the flags that set them.
var flagNames = strings.NewReplacer(
	"inbox: ", "", "Config.Subjects", "--subjects", "Config.Stream", "--stream", "Config.Name", "name", "Config.Partitions", "--partitions",
	"partitions in Config", "partitions", "Config names", "--subjects and --partitions name",
)

// inFlags returns an error of the inbox in the words of the command.
func inFlags(err error) error { return errors.New(flagNames.Replace(err.Error())) }
