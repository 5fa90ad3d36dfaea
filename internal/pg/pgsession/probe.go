package pgsession

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"maps"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
)

// activity is what a server says about a statement that it has not answered. The zero value means that it was not asked.
type activity int

const (
	// working includes a wait for a lock.
	working activity = iota + 1
	// notWorking means that the server's process waits for the client or is gone, or that the server cannot be reached.
	notWorking
	unknown
)

// finding is the result of one probe.
type finding struct {
	activity activity
	// lock describes the lock that a working process waits for, if there is one.
	lock string
	// why is the reason for unknown.
	why string
	// timedOut means that the login or the question had neither an answer nor a refusal in time.
	timedOut bool
}

// probe asks the server of a watched connection, on a new one, what the watched one waits for.
type probe struct {
	// watched is the configuration of the watched connection, before the watch was added.
	watched *pgconn.Config
	server  net.Addr
	// serverName is the host that the watched connection has named in TLS, or "".
	serverName string
	pid        uint32
	closed     <-chan struct{}
	login      func(context.Context, func(url string) error) error
}

func newProbe(pg *pgconn.PgConn, config *pgconn.Config, login func(context.Context, func(url string) error) error) probe {
	p := probe{watched: config, server: pg.Conn().RemoteAddr(), pid: pg.PID(), closed: pg.CleanupDone(), login: login}
	if secure, is := pg.Conn().(*tls.Conn); is {
		p.serverName = secure.ConnectionState().ServerName
	}
	return p
}

// connect logs in with the current credentials.
func (p probe) connect(ctx context.Context) (pg *pgconn.PgConn, err error) {
	if p.login == nil {
		return p.connectWith(ctx, p.watched.Copy())
	}
	err = p.login(ctx, func(url string) error {
		config, err := pgconn.ParseConfig(url) // it reads the files of passwords and certificates anew
		if err == nil {
			pg, err = p.connectWith(ctx, config)
		}
		return err
	})
	return pg, err
}

// connectWith opens an ordinary connection with the application_name of the watched one. It changes config, so that only ctx limits it.
func (p probe) connectWith(ctx context.Context, config *pgconn.Config) (*pgconn.PgConn, error) {
	config.RuntimeParams = maps.Clone(p.watched.RuntimeParams)
	delete(config.RuntimeParams, "replication")
	config.ConnectTimeout, config.BuildFrontend = 0, pgproto3.NewFrontend

	// A full pooler would let a statement during the login wait, and so look like a server that is gone.
	config.ValidateConnect, config.AfterConnect = nil, nil

	// Another host may be off, and knows nothing of the statement. A single socket file is dialed as configured: its address is the path
	// that the server has used, which may be another one in a container.
	if p.server.Network() != "unix" || len(config.Fallbacks) > 0 {
		config.LookupFunc = func(_ context.Context, host string) ([]string, error) { return []string{host}, nil }
		config.DialFunc = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return p.watched.DialFunc(ctx, p.server.Network(), p.server.String())
		}
	}
	// Several hosts may share that address, behind a proxy that tells them apart by the name in TLS.
	i := slices.IndexFunc(config.Fallbacks, func(f *pgconn.FallbackConfig) bool { return f.Host == p.serverName })
	if i >= 0 && config.Host != p.serverName {
		config.Host, config.TLSConfig, config.Fallbacks = p.serverName, config.Fallbacks[i].TLSConfig, config.Fallbacks[i+1:]
	}

	pg, err := pgconn.ConnectConfig(ctx, config)
	return pg, Decisive(err)
}

// activitySQL reports whether process $1 is working, whether its state is hidden, and whether a pooler is in between. $2 is the process id that the asking connection
// was given. If that is not the server's own, a pooler has made up both ids, and any process with our application_name counts.
// PgBouncer's application_name_add_host appends " - " and the client's address to that name.
const activitySQL = `
	SELECT coalesce(pg_catalog.bool_or(state = 'active' AND coalesce(wait_event, '') NOT IN ('ClientRead', 'ClientWrite')), false),
		coalesce(pg_catalog.bool_or(state = 'disabled'), false), coalesce(pg_catalog.bool_or(state IS NULL), false),
		pg_catalog.pg_backend_pid() <> $2::int8
	FROM pg_catalog.pg_stat_activity
	WHERE pid <> pg_catalog.pg_backend_pid() AND datname = pg_catalog.current_database() AND
		CASE WHEN pg_catalog.pg_backend_pid() = $2::int8 THEN pid = $1::int8
		ELSE pg_catalog.split_part(application_name, ' - ', 1) = pg_catalog.split_part(pg_catalog.current_setting('application_name'), ' - ', 1)
		END`

// ask finds out what the process of the watched connection is doing. It gives up when ctx ends, or when that connection is closed.
//
// A wrong notWorking would end a scan that has run for minutes, and the next attempt would fare no better. So every refusal gives
// unknown: it shows that the server is there, but not what it does.
func (p probe) ask(ctx context.Context) finding {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-p.closed:
			cancel()
		case <-ctx.Done():
		}
	}()

	pg, err := p.connect(ctx)
	if refusal, refused := errors.AsType[*pgconn.PgError](err); refused {
		return finding{activity: unknown, why: "a second connection is refused: " + refusal.Message}
	}
	if isUnreachable(err) {
		return finding{activity: notWorking, timedOut: isOverdue(ctx)}
	}
	if err != nil {
		return finding{activity: unknown, why: "a second connection fails: " + err.Error()}
	}
	defer pg.Close(ctx)
	return readActivity(ctx, pg, p.pid)
}

// readActivity asks on pg what the process pid is doing.
func readActivity(ctx context.Context, pg *pgconn.PgConn, pid uint32) finding {
	pids := [][]byte{strconv.AppendUint(nil, uint64(pid), 10), strconv.AppendUint(nil, uint64(pg.PID()), 10)}
	result := pg.ExecParams(ctx, activitySQL, pids, nil, nil, nil).Read()
	if refusal, refused := errors.AsType[*pgconn.PgError](result.Err); refused {
		return finding{activity: unknown, why: "pg_stat_activity cannot be read: " + refusal.Message}
	}
	if result.Err != nil || len(result.Rows) != 1 { // the silent statement itself may use the last connection of a pool
		return finding{activity: unknown, why: "a second connection gets no answer after its login, as if the pool of a pooler is full", timedOut: isOverdue(ctx)}
	}

	is := func(column int) bool { return string(result.Rows[0][column]) == "t" }
	isWorking, untracked, hidden, behindPooler := is(0), is(1), is(2), is(3)
	if !isWorking && !untracked && !hidden {
		return finding{activity: notWorking}
	}
	if behindPooler {
		pid = 0
	}
	switch lock := readLock(ctx, pg, pid); {
	case isWorking || lock != "":
		return finding{activity: working, lock: lock}
	case untracked:
		return finding{activity: unknown, why: "track_activities is off"}
	}
	return finding{activity: unknown, why: "the role may not see the state of its own session in pg_stat_activity"}
}

// isOverdue reports whether the deadline of ctx has passed. A dial can notice that before ctx does.
func isOverdue(ctx context.Context) bool {
	deadline, has := ctx.Deadline()
	return has && !time.Now().Before(deadline)
}

// isUnreachable reports whether a login has failed without any word from the server.
func isUnreachable(err error) bool {
	isClosed := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
	return isClosed || errors.Is(err, context.DeadlineExceeded) || errors.As(err, new(*net.OpError))
}
