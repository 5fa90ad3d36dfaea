package lookup

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

const (
	connectTimeout = 10 * time.Second // also for a catalog query
	closeTimeout   = time.Second
	// validityTimeout limits a statement that also checks whether geometries are valid. PostGIS takes 60 ms for a circle of a
	// million vertices, but minutes for some polygons of a megabyte. Other rows must not wait for those.
	validityTimeout = time.Second
	// answerTimeout is slightly more than the longest statement_timeout. A server that seems busy for longer is not working.
	answerTimeout = 65 * time.Second
)

// settings are applied in addition to those of slot.SetUp. lock_timeout is shorter than the statement timeout, so that waiting
// for a lock is not mistaken for a slow geometry. JIT costs more time than it saves here.
var settings = []pgsession.Setting{{Name: "jit", Value: "off"}, {Name: "client_min_messages", Value: "error"}, {Name: "lock_timeout", Value: "500ms"}}

// session is a connection and what was learned over it. It is closed after any error, except when the server only refuses a
// value.
type session struct {
	conn      *pgconn.PgConn
	log       *slog.Logger
	watch     watch
	standby   bool
	catalogs  map[statementKey]catalog
	prepared  map[statementKey]string
	snapshot  snapshot
	keys      []byte
	asked     *Table // the table that was queried last
	invisible []*Row // rows of this round that were answered from a snapshot without their transaction
}

func (l *Lookup) connect(ctx context.Context) (*session, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	s := &session{
		log: l.log, watch: watch{server: l.server, silence: l.silence},
		catalogs: make(map[statementKey]catalog), prepared: make(map[statementKey]string),
	}
	var err error
	if s.conn, err = l.server.connect(ctx, s.watch.listen); err != nil {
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
	if !pgsession.Pooled(s.conn) {
		s.watch.pid = strconv.FormatUint(uint64(s.conn.PID()), 10)
	}
	return s.takeSnapshot(ctx)
}

// takeSnapshot takes a new snapshot.
func (s *session) takeSnapshot(ctx context.Context) error {
	text, err := s.queryText(ctx, "SELECT pg_catalog.pg_current_snapshot()::text")
	if err != nil {
		return err
	}
	return s.snapshot.parse(text)
}

func (s *session) setStatementTimeout(ctx context.Context, limit time.Duration) error {
	if err := pgsession.Set(ctx, s.conn, pgsession.Setting{Name: "statement_timeout", Value: strconv.FormatInt(limit.Milliseconds(), 10)}); err != nil {
		return classify("prepare the connection", err)
	}
	return nil
}

func (s *session) close() {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	_ = s.conn.Close(ctx) // nothing was written, so nothing can be lost
}

// answer fills rows of one statementKey. If the server refuses a batch because of a value in it, the batch is halved until the
// refused rows are alone. Such a row gets a status, and is no error. A batch that times out is repeated row by row, and a single row
// without the validity check. rows must not be empty.
func (s *session) answer(ctx context.Context, rows []*Row) error {
	s.asked = rows[0].Table
	name, err := s.statement(ctx, rows[0].statementKey())
	if err != nil {
		return err
	}

	before, began := len(s.invisible), time.Now()
	err = s.ask(ctx, rows, func(ctx context.Context, keys [][]byte) *pgconn.ResultReader {
		if name == "" {
			return s.conn.ExecParams(ctx, s.asked.sql(s.catalogs[rows[0].statementKey()], true), keys, textArray, binaryFormat, binaryFormat)
		}
		return s.conn.ExecPrepared(ctx, name, keys, binaryFormat, binaryFormat)
	})
	if mayBeTimeout(err) && time.Since(began) >= validityTimeout {
		if len(rows) > 1 {
			return s.answerEach(ctx, rows)
		}
		err = s.answerWithoutValidity(ctx, rows)
	}

	if err == nil {
		return s.recheckAtMapEdge(ctx, rows)
	}
	if !isValueError(err) {
		return err
	}

	s.invisible = s.invisible[:before]
	if len(rows) == 1 {
		return s.answerRefused(ctx, rows[0], err)
	}
	half := len(rows) / 2
	if err := s.answer(ctx, rows[:half]); err != nil {
		return err
	}
	return s.answer(ctx, rows[half:])
}

// answerEach answers rows one by one, after a batch took too long. Only the slow ones then go without a validity check.
func (s *session) answerEach(ctx context.Context, rows []*Row) error {
	for i := range rows {
		if err := s.answer(ctx, rows[i:i+1]); err != nil {
			return err
		}
	}
	return nil
}

// answerWithoutValidity fills rows without checking whether their geometries are valid. It raises statement_timeout for that, and restores
// it after a success or a value error. After any other error the session is closed anyway.
func (s *session) answerWithoutValidity(ctx context.Context, rows []*Row) error {
	t := rows[0].Table
	s.log.Warn("feature look-up timed out; repeating it without the validity check", "table", t.Table, "features", len(rows))
	if err := s.setStatementTimeout(ctx, answerTimeout-5*time.Second); err != nil {
		return err
	}
	err := s.askOnce(ctx, rows, t.sql(s.catalogs[rows[0].statementKey()], false))
	if err != nil && !isValueError(err) {
		return err
	}
	return cmp.Or(s.setStatementTimeout(ctx, validityTimeout), err)
}

// answerRefused fills a row that the server refuses. A value that is not a key of the table finds no feature. Of a geometry that
// PostGIS cannot process, version and SRID are kept. cause is the value error of the first attempt. If a property cannot be converted to
// UTF-8, the row also becomes Unreadable.
func (s *session) answerRefused(ctx context.Context, r *Row, cause error) error {
	const untranslatable = "22P05"
	if sqlState(cause) == untranslatable && len(r.Table.Properties) > 0 {
		r.Unreadable = fmt.Errorf("read the properties of the feature in %s: %s: correct the value there, and retry the row", r.Table.Table, message(cause))
	}
	err := s.askOnce(ctx, []*Row{r}, r.Table.plainSQL(s.catalogs[r.statementKey()]))
	if err == nil {
		giveUp(r.Feature, cause)
	} else if isValueError(err) {
		giveUpKey(r.Feature, err)
		err = nil
	}
	s.log.Warn("feature refused by the server", "table", r.Table.Table, "id", string(r.ID[:min(len(r.ID), 100)]), "sqlstate", sqlState(cause))
	return err
}

var (
	binaryFormat = []int16{1}
	textArray    = []uint32{1009}
)

// askOnce is ask with a statement that is not prepared.
func (s *session) askOnce(ctx context.Context, rows []*Row, sql string) error {
	return s.ask(ctx, rows, func(ctx context.Context, keys [][]byte) *pgconn.ResultReader {
		return s.conn.ExecParams(ctx, sql, keys, textArray, binaryFormat, binaryFormat)
	})
}

// keptKeys is the size of the largest parameter, in bytes, whose memory is reused. It may contain geometries.
const keptKeys = 1 << 20

// ask runs one statement, and fills rows as the answers arrive. After a success it adds to s.invisible the rows whose transaction the
// statement did not see, which have to be asked again. On a standby, awaitReplay has ruled that out. After an error some rows may be
// filled.
func (s *session) ask(ctx context.Context, rows []*Row, exec func(context.Context, [][]byte) *pgconn.ResultReader) error {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	ctx, stop := s.watch.during(ctx, s.log)
	defer stop()

	s.keys = appendKeys(s.keys[:0], rows)
	result := exec(ctx, [][]byte{s.keys})
	var bad error
	for result.NextRow() && bad == nil {
		s.watch.pause()
		bad = s.read(rows, result.Values())
		s.watch.resume()
	}
	if _, err := result.Close(); err != nil {
		if errors.Is(context.Cause(ctx), errSilent) {
			err = errSilent
		}
		return classify("look up "+rows[0].Table.Table, err)
	}

	if cap(s.keys) > keptKeys {
		s.keys = nil
	}
	if bad != nil {
		return fmt.Errorf("look up %s: %w", rows[0].Table.Table, bad)
	}

	for _, r := range rows {
		if r.XID != 0 && !s.standby && !s.snapshot.sees(r.XID) {
			s.invisible = append(s.invisible, r)
		}
	}
	return nil
}

// read fills the row that one result row answers. If that carries the statement's snapshot, it also replaces s.snapshot.
func (s *session) read(rows []*Row, values [][]byte) error {
	if len(values) != columns || len(values[colOrdinal]) != 4 {
		return errors.New("unexpected columns in the result")
	}
	i := int(binary.BigEndian.Uint32(values[colOrdinal])) - 1
	if i < 0 || i >= len(rows) {
		return fmt.Errorf("unexpected row %d of %d in the result", i+1, len(rows))
	}
	if values[colSnapshot] != nil {
		if err := s.snapshot.parse(string(values[colSnapshot])); err != nil {
			return err
		}
	}
	fill(rows[i], values)
	return nil
}

// statement returns the name of the prepared statement for q, and prepares it at first use. Behind a pooler the name is
// empty: the server only checks the statement, and does not keep it.
func (s *session) statement(ctx context.Context, q statementKey) (string, error) {
	if name, ok := s.prepared[q]; ok {
		return name, nil
	}
	t := q.table
	c, err := s.describe(ctx, q)
	if err != nil {
		return "", err
	}
	name := "lookup_" + strconv.Itoa(len(s.prepared))
	if pgsession.Pooled(s.conn) {
		name = ""
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	if _, err := s.conn.Prepare(ctx, name, t.sql(c, true), textArray); err != nil {
		return "", classify("look up "+t.Table, err)
	}
	s.catalogs[q], s.prepared[q] = c, name
	return name, nil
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

// appendKeys writes the ids, or the given geometries, as a text[] in binary format. Nulls need not be announced: the server
// finds them.
func appendKeys(dst []byte, rows []*Row) []byte {
	const textOID = 25
	for _, v := range [...]uint32{1, 0, textOID, uint32(len(rows)), 1} { // dimensions, no nulls announced, type, length, lower bound
		dst = binary.BigEndian.AppendUint32(dst, v)
	}
	for _, r := range rows {
		key := r.ID
		if r.Given {
			if key = r.Geometry; key == nil {
				dst = binary.BigEndian.AppendUint32(dst, math.MaxUint32)
				continue
			}
		}
		dst = binary.BigEndian.AppendUint32(dst, uint32(len(key)))
		dst = append(dst, key...)
	}
	return dst
}
