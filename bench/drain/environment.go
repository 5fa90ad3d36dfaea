package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/reaper"
	"github.com/tidegate-cdc/tidegate/publish"
)

const (
	streamName   = "OUTBOX"
	pollInterval = 2 * time.Millisecond
	startTimeout = 30 * time.Second
	// stuck is how long a contender may make no progress before it is aborted.
	stuck = time.Minute
)

// environment holds what all contenders share: a directory, a PostgreSQL cluster, and NATS servers in processes of their own.
// close removes it. If this process dies before that, the reaper does.
type environment struct {
	bin            string // PostgreSQL's programs
	held           *reaper.Leash
	postgres       *pgcluster.Cluster
	sql            *pgx.Conn
	servers        []*process
	pgURL, natsURL string // for the contenders
	conn           *nats.Conn
	js             jetstream.JetStream
	stream         jetstream.StreamConfig // as a bridge creates it
	passes         int                    // so far; each has a slot of its own
	closers        []func() error
}

// prepare creates the environment, with an empty database and an empty JetStream. After an error it removes everything again.
func prepare(ctx context.Context, o *options) (_ *environment, err error) {
	e := &environment{}
	defer func() {
		if err != nil {
			err = errors.Join(err, e.close())
		}
	}()
	if err = e.makeFolder(); err != nil {
		return nil, err
	}
	if err = e.startPostgres(ctx, o); err != nil {
		return nil, err
	}
	return e, e.startNATS(ctx, o)
}

func (e *environment) makeFolder() error {
	dir, err := os.MkdirTemp("", "tidegate-bench-")
	if err != nil {
		return err
	}
	if e.held, err = reaper.Hold(dir); err != nil {
		return errors.Join(err, os.Remove(dir))
	}
	e.closers = append(e.closers, e.held.Release)
	return nil
}

// startPostgres starts a cluster that does no background work while a contender runs: no checkpoint, no vacuum.
func (e *environment) startPostgres(ctx context.Context, o *options) (err error) {
	if e.bin, err = pgcluster.FindBinaries(); err != nil {
		return err
	}
	conf := map[string]string{
		"autovacuum": "off", "checkpoint_timeout": "1d", "max_wal_size": "64GB", "shared_buffers": "256MB", "fsync": strconv.FormatBool(o.sync),
		"synchronous_commit": "off", "track_activity_query_size": "16384", "track_commit_timestamp": strconv.FormatBool(o.inbox || o.effect),
	}
	if o.cost {
		slots := max(40, 2*o.sources)
		maps.Copy(conf, map[string]string{
			"shared_preload_libraries": "pg_stat_statements", "pg_stat_statements.max": strconv.Itoa(200 * slots),
			"max_replication_slots": strconv.Itoa(slots), "max_wal_senders": strconv.Itoa(slots), "max_connections": strconv.Itoa(5 * slots),
			"log_connections": "on",
		})
	}
	e.postgres, err = pgcluster.New(ctx, pgcluster.Options{BinDir: e.bin, Conf: conf})
	if err != nil {
		return err
	}
	e.closers = append(e.closers, e.postgres.Remove)
	if err = e.postgres.Start(ctx); err != nil {
		return err
	}
	if o.standby {
		if err = e.addStandby(ctx); err != nil {
			return err
		}
	}
	if e.sql, err = e.postgres.Connect(ctx, "postgres"); err != nil {
		return err
	}
	e.closers = append(e.closers, func() error { return e.sql.Close(context.WithoutCancel(ctx)) })
	address, err := url.Parse(e.postgres.URL("postgres"))
	if err == nil && o.distance > 0 {
		address.Host, err = e.delay(address.Host, o.distance)
	}
	if err != nil {
		return err
	}
	e.pgURL = address.String()
	return nil
}

// addStandby makes pg_receivewal the synchronous standby. It flushes the WAL but replays none, so it takes no time from a contender.
func (e *environment) addStandby(ctx context.Context) error {
	sql, err := e.postgres.Connect(ctx, "postgres")
	if err != nil {
		return err
	}
	defer func() { _ = sql.Close(ctx) }()
	cmd := exec.CommandContext(context.WithoutCancel(ctx), filepath.Join(e.bin, "pg_receivewal"), "--synchronous", "-D", e.held.Dir(), "-d", e.postgres.URL("postgres"))
	standby, err := startProcess(e.held, "pg_receivewal", cmd)
	if err != nil {
		return err
	}
	e.closers = append(e.closers, func() error { standby.kill(); return nil })
	if _, err := sql.Exec(ctx, "ALTER SYSTEM SET synchronous_standby_names = 'pg_receivewal'"); err != nil {
		return err
	}
	return poll(ctx, "wait for the standby", standby, func() (synchronous bool, err error) {
		err = sql.QueryRow(ctx, "SELECT pg_reload_conf() AND EXISTS (SELECT FROM pg_stat_replication WHERE sync_state = 'sync')").Scan(&synchronous)
		return synchronous, err
	})
}

// startNATS starts one server, or a cluster whose servers and clients reach each other through proxies that delay.
func (e *environment) startNATS(ctx context.Context, o *options) error {
	servers := o.servers()
	ports := make([]int, 2*servers)         // for clients, then for the other servers
	addresses := make([]string, len(ports)) // how they reach these ports
	for i := range ports {
		port, err := pgcluster.FreePort()
		if err != nil {
			return err
		}
		ports[i], addresses[i] = port, fmt.Sprintf("127.0.0.1:%d", port)
	}
	direct := addresses[0]
	for i := range addresses {
		if servers == 1 {
			break
		}
		var err error
		if addresses[i], err = e.delay(addresses[i], distance); err != nil {
			return err
		}
	}
	for i := range servers {
		if err := e.startServer(i, ports[i], ports[servers+i], addresses[servers:], o.sync); err != nil {
			return err
		}
	}
	if o.distance > 0 && !o.nearNATS {
		var err error
		if addresses[0], err = e.delay(direct, o.distance); err != nil {
			return err
		}
	}
	e.natsURL = "nats://" + addresses[0]
	if err := e.connectNATS(ctx, "nats://"+direct); err != nil {
		return err
	}
	return e.createStream(ctx, servers)
}

// startServer starts the NATS server number i. If there are several routes, it joins the cluster.
func (e *environment) startServer(i, port, routePort int, routes []string, sync bool) error {
	name, interval := serverName(i), ""
	if sync {
		interval = ", sync_interval: always"
	}
	conf := filepath.Join(e.held.Dir(), name+".conf")
	text := fmt.Sprintf("server_name: %s\nlisten: \"127.0.0.1:%d\"\njetstream { store_dir: %q, max_file_store: 64GB%s }\n",
		name, port, filepath.Join(e.held.Dir(), name), interval)
	if len(routes) > 1 {
		others := slices.Delete(slices.Clone(routes), i, i+1)
		// Nothing listens at the advertised address, so that the servers cannot bypass the proxies.
		text += fmt.Sprintf("cluster { name: drain, listen: \"127.0.0.1:%d\", advertise: \"127.0.0.1:1\", no_advertise: true, routes: [%s] }\n",
			routePort, "\"nats-route://"+strings.Join(others, "\", \"nats-route://")+"\"")
	}
	if err := os.WriteFile(conf, []byte(text), 0o600); err != nil {
		return err
	}
	cmd, err := self("nats-server", conf)
	if err != nil {
		return err
	}
	server, err := startProcess(e.held, name, cmd)
	if err != nil {
		return err
	}
	e.servers = append(e.servers, server)
	e.closers = append(e.closers, func() error { server.kill(); return nil })
	return nil
}

func serverName(i int) string { return fmt.Sprintf("nats-server-%d", i) }

// followNATS counts the CPU time of all NATS servers from now on.
func (e *environment) followNATS() *usage {
	var pids []int
	for _, s := range e.servers {
		pids = append(pids, s.pid())
	}
	return follow(pids...)
}

// connectNATS waits until JetStream responds.
func (e *environment) connectNATS(ctx context.Context, url string) error {
	bounded, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	err := poll(bounded, "connect to nats-server", e.servers[0], func() (bool, error) {
		if e.conn == nil {
			conn, err := nats.Connect(url, nats.Timeout(startTimeout))
			if err != nil {
				return false, nil // not listening yet
			}
			e.conn = conn
			e.closers = append(e.closers, func() error { conn.Close(); return nil })
		}
		js, err := jetstream.New(e.conn)
		if err != nil {
			return false, err
		}
		e.js = js
		asking, cancel := context.WithTimeout(bounded, time.Second) // a cluster without a leader does not answer
		defer cancel()
		_, err = js.AccountInfo(asking)
		return err == nil, nil
	})
	return err
}

// createStream creates the stream as a bridge does by default, and remembers its configuration for emptyStream.
func (e *environment) createStream(ctx context.Context, replicas int) error {
	conn, err := publish.Connect(ctx, publish.Config{URL: e.natsURL}, slog.New(slog.DiscardHandler), publish.Hooks{})
	if err != nil {
		return err
	}
	defer conn.Close()
	defaults := publish.StreamConfig{Name: streamName, Create: true, Replicas: replicas, DuplicateWindow: 2 * time.Minute}
	bounded, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	err = poll(bounded, "create stream", e.servers[0], func() (bool, error) {
		_, err := conn.EnsureStream(bounded, defaults, []string{"outbox.>"}, false)
		return err == nil, nil // a cluster refuses it until all servers have joined
	})
	if err != nil {
		return err
	}
	stream, err := e.js.Stream(ctx, streamName)
	if err != nil {
		return fmt.Errorf("look at stream: %w", err)
	}
	e.stream = stream.CachedInfo().Config
	return nil
}

// close stops everything, the last started first. It continues after errors.
func (e *environment) close() error {
	var failures []error
	for i := len(e.closers) - 1; i >= 0; i-- {
		failures = append(failures, e.closers[i]())
	}
	e.closers = nil
	return errors.Join(failures...)
}

// emptyStream creates the stream anew, so that no contender meets the messages of another, or their ids in the duplicate window. In a
// cluster it repeats this until the server that the contenders connect to leads the stream: they are all equally far from it.
func (e *environment) emptyStream(ctx context.Context) error {
	// Each turn publishes the same rows as a new source, which a bridge refuses while NATS has the checkpoint of the former one.
	for _, bucket := range []string{"tidegate", "tidegate_parked"} {
		if err := e.js.DeleteKeyValue(ctx, bucket); err != nil && !errors.Is(err, jetstream.ErrBucketNotFound) {
			return fmt.Errorf("delete bucket %s: %w", bucket, err)
		}
	}
	for {
		if err := e.js.DeleteStream(ctx, streamName); err != nil {
			return fmt.Errorf("remove stream: %w", err)
		}
		stream, err := e.js.CreateStream(ctx, e.stream)
		if err != nil {
			return fmt.Errorf("make stream: %w", err)
		}
		if c := stream.CachedInfo().Cluster; c == nil || c.Leader == "" || c.Leader == serverName(0) {
			return nil
		}
	}
}

// poll calls done until it returns true or an error. It fails if p ends before that.
func poll(ctx context.Context, what string, p *process, done func() (bool, error)) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		if yes, err := done(); yes || err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-p.gone:
			return p.endedEarly()
		case <-ctx.Done():
			return fmt.Errorf("%s: %w", what, ctx.Err())
		}
	}
}
