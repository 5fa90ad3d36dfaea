package slot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/pg/wire"
)

// Handler receives the messages of a replication stream. Its methods must not block, because the goroutine that calls
// them also sends the status updates that keep the connection alive.
//
// Text is in UTF-8, unless the database's encoding is SQL_ASCII. A byte without a Unicode equivalent, such as 0x81 in
// WIN1252, arrives as NUL and two hexadecimal digits.
type Handler interface {
	// Handle receives one message. The message and everything it refers to are valid only during the call, except that
	// a Relation may be kept. walStart is the LSN that the server has sent with the message, which is 0 for Relation,
	// Type and Origin. An error ends Run, and Run returns that error.
	Handle(m *decoder.Message, walStart decoder.LSN) error
	// Idle is called when the server reports how far it has read its WAL, and no transaction is open in the stream.
	// Handle has received every transaction whose commit record begins before walEnd. So walEnd may be confirmed as
	// soon as the handler has stored those transactions durably.
	Idle(walEnd decoder.LSN)
	// Full reports whether the handler has no room for another message. Run asks before each message, and stops reading
	// while the answer is true. Call Stream.Wake when there is room again.
	Full() bool
	// Flush is called before the stream waits for more data, so that the handler can pass on all that Handle has
	// collected. That happens once for each read from the socket, not once for each row.
	Flush()
}

// OversizeHandler is a Handler that is also told of inserts and updates that are larger than Config.MaxRow. An error
// from Oversize ends Run. If the handler lacks this method, an oversized insert ends Run, and an oversized update is
// skipped.
type OversizeHandler interface {
	Oversize(*TooLargeError) error
}

// Run passes the stream to h until ctx is done, h returns an error, or the connection ends. It never returns nil. Until
// it returns, nothing else reads or writes the socket. Status updates are sent at regular intervals, also while h is
// full, and soon after Confirm.
func (s *Stream) Run(ctx context.Context, h Handler) error {
	if s.pos == nil {
		return errors.New("read replication stream: the session was not started")
	}
	defer s.interruptWhenDone(ctx)()
	s.clock.start(time.Now(), s.timeout)

	for {
		if err := context.Cause(ctx); err != nil {
			return err
		}
		full, err := s.drain(h)
		s.clock.paused = full
		if err == nil {
			err = s.tick(ctx, time.Now())
		}
		s.shareProgress()
		if err != nil {
			return err
		}

		if s.needsFlush {
			s.needsFlush = false
			h.Flush()
		}
		if full {
			s.pause(ctx)
			continue
		}
		if err := s.read(); err != nil {
			return err
		}
	}
}

// drain passes the buffered messages to h until h is full, more bytes are needed, or an error occurs. It does not read
// from the socket.
func (s *Stream) drain(h Handler) (full bool, err error) {
	for {
		if h.Full() {
			return true, nil
		}
		if s.sieve != nil {
			if done, err := s.sift(); err != nil || !done {
				return false, err
			}
			continue
		}
		m, ok, err := s.frames.Next()
		if err != nil || !ok {
			return false, err
		}
		switch {
		case m.Kind != msgCopyData:
			err = s.control(m)
		case m.Cut:
			err = s.oversize(h, m)
		default:
			err = s.copyData(h, m.Body)
		}
		if err != nil {
			return false, err
		}
	}
}

// copyData handles the body of one CopyData message.
func (s *Stream) copyData(h Handler, body []byte) error {
	if len(body) == 0 {
		return fmt.Errorf("%w: empty CopyData", wire.ErrMalformed)
	}
	switch body[0] {
	case copyXLogData:
		return s.change(h, body)
	case copyKeepalive:
		return s.keepalive(h, body)
	}
	return fmt.Errorf("%w: CopyData of type %q", wire.ErrMalformed, body[0])
}

// change decodes the pgoutput message in an XLogData, notes where the stream is, and passes the message to h.
func (s *Stream) change(h Handler, body []byte) error {
	walStart, data, err := wire.XLogData(body)
	if err != nil {
		return err
	}
	if isStreamAbort(data) {
		return nil
	}
	if err := s.decode(data); err != nil {
		return fmt.Errorf("decode message at %s: %w", walStart, err)
	}
	s.pos.Received(walStart)
	switch s.msg.Kind {
	case decoder.KindBegin:
		s.inTransaction = true
		s.begin = s.msg.Begin
	case decoder.KindCommit:
		s.inTransaction = false
		s.pos.Received(s.msg.Commit.EndLSN)
	case decoder.KindRelation:
		s.tables[s.msg.Relation.OID] = s.msg.Relation
	}
	s.needsFlush = true
	return h.Handle(&s.msg, walStart)
}

// isStreamAbort reports whether a message is Stream Abort, with its two transaction ids. PostgreSQL 18 sends it even
// with protocol 1, for a large transaction that was rolled back. It has sent no row of that transaction, so there is
// nothing to undo.
func isStreamAbort(data []byte) bool { return len(data) == 9 && data[0] == 'A' }

// keepalive handles the message in which the server reports how far it has read its WAL. The handler is told that LSN
// only between transactions. Inside a transaction, the handler still lacks rows from before that LSN, and must not
// confirm it.
func (s *Stream) keepalive(h Handler, body []byte) error {
	walEnd, reply, err := wire.Keepalive(body)
	if err != nil {
		return err
	}
	s.pos.WALEnd(walEnd)
	if !s.inTransaction {
		s.pos.Received(walEnd)
		s.needsFlush = true
		h.Idle(walEnd)
	}
	if reply {
		return s.status(time.Now(), false)
	}
	return nil
}

// oversize handles a message that exceeds the size limit, of which only the first bytes were read. An insert, update or
// delete goes to oversizeRow. A Truncate is decoded from those first bytes. A Begin, Commit or Relation ends the stream
// with an error. Any other message, such as a logical one, is logged and skipped.
func (s *Stream) oversize(h Handler, m wire.Message) error {
	walStart, data, err := wire.XLogData(m.Body)
	if err != nil || len(data) == 0 {
		return fmt.Errorf("%w: CopyData of %d bytes", wire.ErrMalformed, m.Size)
	}
	s.pos.Received(walStart)
	kind := decoder.Kind(data[0])
	switch kind {
	case decoder.KindInsert, decoder.KindUpdate, decoder.KindDelete:
		return s.oversizeRow(h, walStart, data, m.Size-wire.XLogHeader)
	case decoder.KindTruncate: // the first bytes have room for 16,000 tables
		return s.change(h, m.Body)
	case decoder.KindBegin, decoder.KindCommit, decoder.KindRelation:
		return fmt.Errorf("%w: type %q of %d bytes", wire.ErrMalformed, kind, m.Size)
	default:
		s.log.Warn("skipped an oversized message that is neither insert nor update", slog.String("lsn", walStart.String()), slog.Int("bytes", m.Size))
		return nil
	}
}

// oversizeRow handles an insert, update or delete that is too large. data holds its first bytes, and size is its full
// length. The first case that applies decides:
//
//   - The handler is a partHandler and wants some columns of this table: only those columns are read.
//   - The change is a delete: it is logged and skipped.
//   - The handler is an OversizeHandler: its Oversize is called.
//   - The change is an update: it is skipped.
//   - The change is an insert: Run ends with a *TooLargeError.
func (s *Stream) oversizeRow(h Handler, walStart decoder.LSN, data []byte, size int) error {
	kind := decoder.Kind(data[0])
	oid, row := insertPrefix(data)
	s.convert(new([]byte), row)
	if s.tables[oid] == nil {
		return fmt.Errorf("%w: row of unknown relation %d", wire.ErrMalformed, oid)
	}

	tooLarge := &TooLargeError{
		Relation: s.tables[oid], LSN: walStart, Commit: s.begin.FinalLSN, XID: s.begin.XID,
		Size: size, Max: s.cfg.maxRow(), Prefix: row,
	}
	tooLarge.Update = kind == decoder.KindUpdate
	if tooLarge.Update && !isNewRow(data) {
		// This update begins with the old row. Its values must not be mistaken for the values of the new row.
		tooLarge.Prefix = nil
	}

	if s.startSieve(h, tooLarge, data) {
		return nil
	}
	if kind == decoder.KindDelete {
		s.log.Warn("skipped an oversized message that is neither insert nor update", slog.String("lsn", walStart.String()), slog.Int("bytes", size))
		return nil
	}
	if oh, ok := h.(OversizeHandler); ok {
		s.needsFlush = true
		return oh.Oversize(tooLarge)
	}
	if tooLarge.Update {
		return nil
	}
	return tooLarge
}

// isNewRow reports whether an Update begins with the new row. The old row, if it was sent, comes first.
func isNewRow(data []byte) bool { return len(data) > 5 && data[5] == 'N' }

// control handles a message that is not CopyData, such as an error or a notice. Even an orderly end of the stream is an
// error, because the client has not asked the server to stop.
func (s *Stream) control(m wire.Message) error {
	switch m.Kind {
	case msgError:
		var e pgproto3.ErrorResponse
		if err := e.Decode(m.Body); err != nil {
			return fmt.Errorf("%w: %w", wire.ErrMalformed, err)
		}
		refusal := pgconn.ErrorResponseToPgError(&e)
		if s.charset != nil {
			s.charset.DecodeError(refusal)
		}
		return fmt.Errorf("read replication stream: %w", classify(refusal, s.cfg))
	case msgNotice:
		var n pgproto3.NoticeResponse
		if err := n.Decode(m.Body); err != nil {
			return fmt.Errorf("%w: %w", wire.ErrMalformed, err)
		}
		if s.charset != nil {
			n.Message = s.charset.String(n.Message)
		}
		return s.notice(&n)
	case msgParameterStatus, msgNotification:
		return nil
	case msgCopyDone, msgCommandComplete, msgReadyForQuery:
		return fmt.Errorf("read replication stream: ended by the server: %w", io.ErrUnexpectedEOF)
	}
	return fmt.Errorf("%w: type %q", wire.ErrMalformed, m.Kind)
}

// notice returns an error if PostgreSQL 18 reports that the publication Config.Publication or Config.Changes is
// missing. The server sends only a notice then, and continues the stream without that publication's rows. The notice
// may be translated, so only its SQLSTATE and the publication's name are examined. Every other notice is just logged,
// even a notice that Config.Features is missing.
func (s *Stream) notice(n *pgproto3.NoticeResponse) error {
	if n.Code == notInPrerequisiteState && names(n.Message, s.cfg.Publication) {
		return publicationGone(s.cfg.Publication, pgconn.ErrorResponseToPgError((*pgproto3.ErrorResponse)(n)))
	}
	if n.Code == notInPrerequisiteState && names(n.Message, s.cfg.Changes) {
		return ErrChangesAbsent
	}
	s.log.Warn("the server sent a notice", slog.String("code", n.Code), slog.String("message", n.Message))
	return nil
}

// read reads from the socket once. It returns nil when data has arrived, when a timer is due, or when another goroutine
// has interrupted the read. So nil does not promise data. An error means that the connection has ended.
func (s *Stream) read() error {
	if !s.arm(s.conn, s.due()) {
		return nil
	}
	n, err := s.frames.Fill(s.conn)
	if n > 0 {
		s.clock.heard(time.Now())
		return nil
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		s.disarm()
		return nil
	case errors.Is(err, io.EOF):
		err = io.ErrUnexpectedEOF
	case errors.Is(err, net.ErrClosed):
		err = net.ErrClosed
	}
	return fmt.Errorf("read replication stream: %w", err)
}

// pause waits while the handler is full, until Wake is called or a timer is due.
func (s *Stream) pause(ctx context.Context) {
	timer := time.NewTimer(time.Until(s.due()))
	defer timer.Stop()
	select {
	case <-s.wake:
	case <-timer.C:
	case <-ctx.Done():
	}
	// The socket was not read during the pause, so that time must not count towards the timeout for a silent server.
	s.clock.heard(time.Now())
}
