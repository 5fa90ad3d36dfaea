package slot

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/pg/charset"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/pg/wire"
	"github.com/tidegate-cdc/tidegate/internal/text/pinned"
)

// System identifies the server at the other end of a Stream, as returned by IDENTIFY_SYSTEM.
type System struct {
	ID       string
	Timeline uint32
	WALEnd   decoder.LSN
	Database string
}

// Stream is one replication session. One goroutine calls Connect, optionally History, then Start,
// Run and Finish, in this order. Once Start has succeeded, any goroutine may call Confirm, Wake, Progress and Close.
type Stream struct {
	// PositionSQL is the ordinary connection on which Start reads the slot's position. It must be idle until Start returns, and the
	// caller closes it. If it is nil, Start opens one, which costs a dozen round trips and may exceed a connection limit.
	PositionSQL *pgx.Conn

	cfg     Config
	log     *slog.Logger
	system  System
	version int
	// timeout is the server's wal_sender_timeout, or 0 if that is off.
	timeout time.Duration
	pid     uint32

	walsender Walsender

	// pg is the connection until Start, and nil afterwards.
	pg *pgconn.PgConn
	// loan says whose pg is until Start: that may be the start lock's.
	loan *slotlock.Loan
	// conn is the socket that Start has taken over from pg.
	conn   net.Conn
	closed sync.Once

	frames *wire.Reader
	// sieve reads the oversized change that is arriving. It is nil at other times.
	sieve *sieve
	dec   *decoder.Decoder
	msg   decoder.Message
	// charset converts text to UTF-8. It is nil if the server does that.
	charset *charset.Charset
	// text holds the converted values of msg.
	text   []byte
	tables map[uint32]*decoder.Relation
	pos    *Position
	begin  decoder.Begin
	// inTransaction is set from a Begin until its Commit.
	inTransaction bool
	// needsFlush is set if the handler has received something since its last Flush.
	needsFlush bool
	// out is the reused buffer for status updates.
	out []byte

	clock timers
	signals
	// These are the values that Progress reads from other goroutines.
	received, flushed, walEnd, statuses atomic.Uint64
}

// Connect opens a replication connection to the slot's database and identifies the server. It does not
// acquire the slot. An error that needs a fix is a *RefusedError; one that is Transient can be retried.
func Connect(ctx context.Context, c Config) (*Stream, error) { return ConnectOn(ctx, slotlock.None, c) }

// ConnectOn is Connect on the connection of the start lock. Close gives that connection back to the lock, unless Start has taken it.
func ConnectOn(ctx context.Context, lock *slotlock.Lock, c Config) (*Stream, error) {
	if err := c.validate(); err != nil {
		return nil, err
	}
	loan, err := borrowReplication(ctx, lock, c)
	if err != nil {
		return nil, err
	}
	s := &Stream{cfg: c, log: c.logger(), pg: loan.Conn, loan: loan, pid: loan.Conn.PID(), dec: decoder.New(), tables: map[uint32]*decoder.Relation{}}
	s.frames = wire.NewReader(wire.XLogHeader + c.maxRow())
	s.wake = make(chan struct{}, 1)
	s.clock.limit = silenceLimit
	if err := s.identify(ctx); err != nil {
		_ = s.Close()
		return nil, fmt.Errorf("identify server: %w", classify(err, c))
	}
	return s, nil
}

// borrowReplication returns the connection of the start lock, or a new one for slotlock.None.
func borrowReplication(ctx context.Context, lock *slotlock.Lock, c Config) (*slotlock.Loan, error) {
	return lock.Borrow(ctx, func() (*pgconn.PgConn, error) { return connectReplication(ctx, c) })
}

// connectReplication connects with the current credentials from Config.ReplicationLogin. They go into the field of this copy of c that the URL came
// from, so that an error names the right key.
func connectReplication(ctx context.Context, c Config) (pg *pgconn.PgConn, err error) {
	used := &c.ReplicationURL
	if *used == "" {
		used = &c.URL
	}
	configured := *used
	replicating := c
	replicating.Login = c.ReplicationLogin // a probe is an SQL connection, and keeps Login
	err = replicating.logInWithRoom(ctx, "replication ", configured, func(url string) error {
		*used = url
		pg, err = dialReplication(ctx, c, configured)
		return err
	})
	return pg, err
}

// dialReplication connects as c says. configured is that URL without the credentials from Config.Login.
func dialReplication(ctx context.Context, c Config, configured string) (*pgconn.PgConn, error) {
	pc, err := c.replicationConfig()
	if err != nil {
		return nil, err
	}

	pg, err := c.waitsAt(configured).Open(ctx, pc)
	if err != nil {
		return nil, fmt.Errorf(pinned.OpenReplication+"%w", classify(pgsession.Decisive(err), c))
	}
	// A former primary keeps its slots, and from PostgreSQL 16 on it would decode them. Inspect may have reached another server.
	if pg.ParameterStatus("in_hot_standby") == "on" {
		_ = pg.Close(ctx)
		return nil, &RefusedError{
			Check: CheckServer, Seen: "the replication connection has reached a standby",
			Fix: fixStandby + "; the same holds for postgres.replication_url",
		}
	}
	return pg, nil
}

// identify reads the server's identity, its version and wal_sender_timeout.
func (s *Stream) identify(ctx context.Context) error {
	id, err := pglogrepl.IdentifySystem(ctx, s.pg)
	if err != nil {
		return err
	}
	s.system = System{ID: id.SystemID, Timeline: uint32(id.Timeline), WALEnd: decoder.LSN(id.XLogPos), Database: id.DBName}
	const query = `SELECT pg_catalog.current_setting('server_version_num'), setting
		FROM pg_catalog.pg_settings WHERE name = 'wal_sender_timeout'`
	row, err := oneRow(ctx, s.pg, query)
	if err != nil {
		return err
	}
	if s.version, err = strconv.Atoi(row[0]); err != nil {
		return err
	}
	ms, err := strconv.Atoi(row[1])
	s.timeout = time.Duration(ms) * time.Millisecond
	return err
}

// oneRow returns the only row of a query. It uses the simple protocol, because walsenders support no other.
func oneRow(ctx context.Context, pg *pgconn.PgConn, query string) ([]string, error) {
	results, err := pg.Exec(ctx, query).ReadAll()
	if err != nil {
		return nil, err
	}
	if len(results) != 1 || len(results[0].Rows) != 1 {
		return nil, errors.New("want one row")
	}
	var row []string
	for _, v := range results[0].Rows[0] {
		row = append(row, string(v))
	}
	return row, nil
}

// System returns the identity of the server.
func (s *Stream) System() System { return s.system }

// PID returns the process ID of the walsender. It is the slot's active_pid once Start has returned.
func (s *Stream) PID() int { return int(s.pid) }

// Start acquires the slot and returns its confirmed_flush_lsn, which no other session can move any more. The
// server sends from then on, so Run must follow well within wal_sender_timeout. A Handler that is Full keeps
// the session alive while its owner prepares. If another session holds the slot, the error is an *ActiveError. A failed start closes the
// Stream.
func (s *Stream) Start(ctx context.Context) (confirmed decoder.LSN, err error) {
	if s.pg == nil {
		return 0, errors.New("start slot: the session was started before, or is closed")
	}
	defer func() {
		if err != nil {
			_ = s.Close()
		}
	}()

	if err := s.readUnconverted(ctx); err != nil {
		return 0, fmt.Errorf("start slot: %w", classify(err, s.cfg))
	}
	if err := s.hijack(ctx); err != nil {
		return 0, fmt.Errorf("start slot: %w", err)
	}

	stop := context.AfterFunc(ctx, func() { _ = s.conn.SetDeadline(expiredDeadline) })
	err = s.startReplication()
	if !stop() {
		return 0, fmt.Errorf("start slot: %w", context.Cause(ctx))
	}
	if err != nil {
		return 0, fmt.Errorf("start slot: %w", classify(err, s.cfg))
	}

	held, err := readHeld(ctx, s.cfg, s.PositionSQL, s.PID())
	if err != nil {
		if shown := s.pendingError(); shown != nil { // the server has ended the stream and released the slot
			err = shown
		}
		return 0, fmt.Errorf("read slot position: %w", err)
	}
	s.walsender = held.walsender
	s.pos, err = NewPosition(held.confirmed, max(held.end, s.system.WALEnd))
	if err != nil {
		return 0, &LostError{Slot: s.cfg.Slot, Confirmed: held.confirmed, Reason: "it is ahead of the server's WAL", Err: err}
	}
	s.shareProgress()
	return held.confirmed, nil
}

// hijack takes over the socket from pgconn, which must not have read ahead.
func (s *Stream) hijack(ctx context.Context) error {
	if err := s.pg.SyncConn(ctx); err != nil {
		return err
	}
	hijacked, err := s.pg.Hijack()
	if err != nil {
		return err
	}
	s.loan.HandOver()
	s.conn = hijacked.Conn
	s.pg = nil
	if n := hijacked.Frontend.ReadBufferLen(); n != 0 {
		return fmt.Errorf("take over connection: %d bytes were read ahead", n)
	}
	return s.conn.SetDeadline(time.Time{})
}

// startReplication sends START_REPLICATION, and waits until the server has accepted it. The stream begins at the slot's
// confirmed_flush_lsn, or at Config.From if that is later. Data that has arrived already stays in s.frames for Run. Start interrupts the
// wait through the socket's deadline.
func (s *Stream) startReplication() error {
	command := []byte(startCommand(s.cfg, s.version))
	if s.charset != nil {
		var err error
		if command, err = s.charset.Encode(command); err != nil {
			return err
		}
	}
	query, err := (&pgproto3.Query{String: string(command)}).Encode(nil)
	if err != nil {
		return err
	}
	if _, err := s.conn.Write(query); err != nil {
		return err
	}

	for {
		m, ok, err := s.frames.Next()
		if err != nil {
			return err
		}
		if !ok {
			if _, err := s.frames.Fill(s.conn); err != nil {
				return err
			}
			continue
		}
		switch m.Kind {
		case msgCopyBothResponse:
			return nil
		case msgCopyData, msgCommandComplete, msgReadyForQuery:
			return fmt.Errorf("%w: type %q before the stream", wire.ErrMalformed, m.Kind)
		}
		if err := s.control(m); err != nil {
			return err
		}
	}
}

// pendingError returns the error with which the server has already ended the stream, or nil if it has not. It reads for up to a second and
// discards all other messages, so the session cannot be used afterwards.
func (s *Stream) pendingError() error {
	_ = s.conn.SetReadDeadline(time.Now().Add(time.Second))
	for {
		m, ok, err := s.frames.Next()
		if err == nil && !ok {
			_, err = s.frames.Fill(s.conn)
		}
		if err != nil {
			return nil //nolint:nilerr // it has sent nothing
		}
		if ok && m.Kind == msgError {
			return s.control(m)
		}
	}
}

// startCommand returns the START_REPLICATION command. With protocol version 1, PostgreSQL sends
// whole transactions after their commit, in commit order.
func startCommand(c Config, version int) string {
	names := pgquote.Ident(c.Publication)
	for _, name := range []string{c.Features, c.Changes} {
		if name != "" {
			names += "," + pgquote.Ident(name)
		}
	}
	// Later protocols can stream a transaction before its commit. The server then does not always report the rollback of a large savepoint, a
	// rolled-back ALTER TABLE can block the slot, and a row's index differs if the publication changes during its transaction.
	// Values come as text, because binary ones are not measurably faster.
	options := "proto_version '1', publication_names " + pgquote.Standard(names)
	if version >= 140000 {
		options += ", messages 'true'"
	}
	return fmt.Sprintf(`START_REPLICATION SLOT %s LOGICAL %s (%s)`, pgquote.Ident(c.Slot), c.From, options)
}

// Close closes the connection at once. Unlike Finish, it does not report the confirmed LSN. It may
// be called more than once, also during Run.
func (s *Stream) Close() error {
	var err error
	s.closed.Do(func() {
		switch {
		case s.conn != nil:
			err = s.conn.Close()
		case s.pg != nil:
			s.loan.Return()
		}
	})
	return err
}
