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
	"github.com/tidegate-cdc/tidegate/slot/wire"
)

// Handler receives the messages of a stream. The goroutine of Run calls its methods, so they must not block.
//
// Text is in UTF-8, unless the database's encoding is SQL_ASCII. A byte without a Unicode equivalent, such as 0x81 in WIN1252, arrives as NUL
// and two hexadecimal digits.
type Handler interface {
	// Handle receives one message. The message, and everything it refers to except Relations, is valid only during the
	// call. walStart is the LSN in XLogData, which is 0 for Relation, Type and Origin. An error ends Run, which returns it.
	Handle(m *decoder.Message, walStart decoder.LSN) error
	// Idle is called when no transaction is open in the stream. Every transaction whose commit record begins
	// before walEnd has been handed over, so walEnd may be confirmed as soon as all of them are durable.
	Idle(walEnd decoder.LSN)
	// Full reports whether the handler can accept nothing more until Stream.Wake. It is checked before each message.
	Full() bool
	// Flush is called before the stream waits for more data, so that the handler can pass on what
	// Handle collected: once for each read, not for each row.
	Flush()
}

// OversizeHandler is a Handler that also receives rows above Config.MaxRow; an error from Oversize
// ends Run. With any other Handler, such an insert ends Run and such an update is skipped.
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
	defer s.gather.end() // Finish must not wait for gatherBytes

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

// drain passes the buffered messages to h until h is full, more bytes are needed, or an error occurs. It does not read from the socket.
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
	s.gather.sent(body)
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

// isStreamAbort reports whether a message is Stream Abort, with its two transaction ids. PostgreSQL 18 sends it even with protocol 1, for a
// large transaction that was rolled back. It has sent no row of that transaction, so there is nothing to undo.
func isStreamAbort(data []byte) bool { return len(data) == 9 && data[0] == 'A' }

// keepalive notes how far the server has read its WAL. h learns of that only between transactions, because inside one there are
// rows that it has not received yet.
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

// oversize handles the prefix of a message above the limit. Rows go to oversizeRow, and a Truncate is decoded from the prefix. A Begin,
// Commit or Relation ends the stream with an error. Any other message, such as a logical one, is logged and skipped.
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
	case decoder.KindTruncate: // the prefix has room for 16,000 tables
		return s.change(h, m.Body)
	case decoder.KindBegin, decoder.KindCommit, decoder.KindRelation:
		return fmt.Errorf("%w: type %q of %d bytes", wire.ErrMalformed, kind, m.Size)
	default:
		s.log.Warn("skipped an oversized message that is neither insert nor update", slog.String("lsn", walStart.String()), slog.Int("bytes", m.Size))
		return nil
	}
}

// oversizeRow handles the first bytes of an insert, update or delete of the given size. It offers the row to a partHandler first.
// Otherwise a delete is skipped, and an OversizeHandler gets the rest. Without one, an update is skipped and an insert ends Run.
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
		// The leading columns are those of the old row, and must not be taken for the new one.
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

// control handles a message that is not CopyData. It returns an error also when the server ends the
// stream in order, because the client has not requested that.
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

// notice returns an error if PostgreSQL 18 reports a missing publication. A notice is the only sign: the stream
// continues without its rows. The text may be translated, so notice only looks for the publication's name. That holds for
// Config.Publication and Config.Changes. Every other notice is only logged, also one about Config.Features.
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

// read reads from the socket once. It returns nil when data has arrived, a timer is due, or another goroutine has interrupted it, so nil
// does not promise data. An error means that the connection has ended.
func (s *Stream) read() error {
	due := s.due()
	if s.gather.on {
		if !s.arm(s.conn, earlier(due, time.Now().Add(gatherFor))) {
			return nil
		}
		s.gather.wait()
		due = earlier(due, time.Now().Add(gatherFor))
	}
	if !s.arm(s.conn, due) {
		return nil
	}
	n, err := s.frames.Fill(s.conn)
	if n > 0 {
		now := time.Now()
		s.clock.heard(now)
		s.gather.heard(now, s.begin.CommitTime)
		return nil
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		s.gather.end()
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
	// Nothing was read during the pause, so it does not count as silence of the server.
	s.clock.heard(time.Now())
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
