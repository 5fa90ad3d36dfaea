package lookup

import (
	"context"
	"log/slog"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

const (
	connectTimeout = 10 * time.Second // also for a catalog query
	closeTimeout   = time.Second
	// After silence, the server is asked whether it is still working on a statement. That question may take probeTimeout.
	silence      = 10 * time.Second
	probeTimeout = 3 * time.Second
	// validityTimeout limits a statement that also checks whether geometries are valid. PostGIS takes 60 ms for a circle of a
	// million vertices, but minutes for some polygons of a megabyte. Other rows must not wait for those.
	validityTimeout = time.Second
	// longestTimeout limits any statement.
	longestTimeout = time.Minute
	// answerTimeout is how long an answer is awaited. A server that seems busy for longer is not working.
	answerTimeout = longestTimeout + 5*time.Second
)

// settings are applied in addition to those of slot.SetUp. lock_timeout is shorter than the statement timeout, so that waiting
// for a lock is not mistaken for a slow geometry. JIT costs more time than it saves here. Warnings tell why a server ends a connection.
var settings = []pgsession.Setting{{Name: "jit", Value: "off"}, {Name: "client_min_messages", Value: "warning"}, {Name: "lock_timeout", Value: "500ms"}}

// session is a connection and what was learned over it. It is closed after any error, except when the server only refuses a
// value.
type session struct {
	conn      *pgconn.PgConn
	log       *slog.Logger
	standby   bool
	catalogs  map[statementKey]catalog
	access    map[*Table]access
	prepared  map[form]string
	snapshot  Snapshot
	asked     *Table // the table that was queried last
	invisible []*Row // rows of this round that were answered from a snapshot without their transaction

	crashes *Crashes
	// epoch changes when the server recovers from a crash. It is empty if it is unknown.
	epoch string
	// warned is set when the server has said that it ends the connection.
	warned bool
	// received counts the bytes of geometries and properties in this round.
	received int
	// timeout is the statement_timeout of the connection.
	timeout time.Duration
	// avoidsScans is set while enable_seqscan is off.
	avoidsScans bool
	// planLifetime is that of the Lookup.
	planLifetime time.Duration
	// readTime holds how long a statement takes without the validity check, for those that are slow.
	readTime map[statementKey]time.Duration
}

func (l *Lookup) connect(ctx context.Context) (*session, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	s := &session{
		log: l.log, planLifetime: l.planLifetime, crashes: l.Crashes,
		catalogs: make(map[statementKey]catalog), access: make(map[*Table]access),
		prepared: make(map[form]string), readTime: make(map[statementKey]time.Duration),
	}
	silence := pgsession.Silence{After: l.silence, ProbeTimeout: probeTimeout, Login: l.server.logIn, Log: l.log}
	var err error
	onNotice := func(_ *pgconn.PgConn, n *pgconn.Notice) { s.warned = s.warned || isIntervention(n.Code) }
	if s.conn, err = l.server.connect(ctx, silence, onNotice); err != nil {
		return nil, classify("connect", err)
	}
	err = s.prepare(ctx)
	if err == nil && s.standby && !l.isReplica {
		err = errStandby
	}
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *session) prepare(ctx context.Context) error {
	if err := pgsession.Set(ctx, s.conn, settings...); err != nil {
		return classify("prepare the connection", err)
	}
	if err := s.setStatementTimeout(ctx, validityTimeout); err != nil {
		return err
	}
	standby, err := s.queryText(ctx, "SELECT pg_catalog.pg_is_in_recovery()::text")
	if err != nil {
		return err
	}
	s.standby = standby == "true"
	if err := s.readEpoch(ctx); err != nil {
		return err
	}
	return s.takeSnapshot(ctx)
}

// takeSnapshot takes a new snapshot.
func (s *session) takeSnapshot(ctx context.Context) error {
	text, err := s.queryText(ctx, "SELECT pg_catalog.pg_current_snapshot()::text")
	if err != nil {
		return err
	}
	return s.snapshot.Parse(text)
}

func (s *session) setStatementTimeout(ctx context.Context, limit time.Duration) error {
	if limit == s.timeout {
		return nil
	}
	if err := pgsession.Set(ctx, s.conn, pgsession.Setting{Name: "statement_timeout", Value: strconv.FormatInt(limit.Milliseconds(), 10)}); err != nil {
		return classify("prepare the connection", err)
	}
	s.timeout = limit
	return nil
}

// avoidScans sets whether the planner prefers any index to reading a whole table. Otherwise it reads a small layer whole for each id.
func (s *session) avoidScans(ctx context.Context, avoid bool) error {
	if avoid == s.avoidsScans {
		return nil
	}
	if err := pgsession.Set(ctx, s.conn, pgsession.Setting{Name: "enable_seqscan", Value: strconv.FormatBool(!avoid)}); err != nil {
		return classify("prepare the connection", err)
	}
	s.avoidsScans = avoid
	return nil
}

func (s *session) close() {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	_ = s.conn.Close(ctx) // nothing was written, so nothing can be lost
}

// queryText runs a statement that returns a single text; "" if there is no row, or if it is null.
func (s *session) queryText(ctx context.Context, sql string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	params := make([][]byte, len(args))
	for i, a := range args {
		params[i] = []byte(a)
	}
	result := s.conn.ExecParams(ctx, sql, params, nil, nil, nil).Read()
	if result.Err != nil {
		return "", classify("query the catalog", result.Err)
	}
	if len(result.Rows) == 0 {
		return "", nil
	}
	return string(result.Rows[0][0]), nil
}
