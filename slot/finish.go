package slot

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"
)

// finishTimeout limits Finish. Finish reads what the server still sends, because closing a socket
// with unread bytes resets the connection, and the last status could be lost.
const finishTimeout = 2 * time.Second

// Finish reports the confirmed LSN a last time, ends the stream in order, and closes the connection. It
// takes two seconds at most, and stops earlier if ctx is done. Call it after Run has returned. If it returns
// nil for a started session, the server has received the last status. The connection is closed in any case.
func (s *Stream) Finish(ctx context.Context) error {
	defer func() { _ = s.Close() }()
	if s.pos == nil || s.conn == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, finishTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = s.Close() })()
	if err := s.sendTerminate(); err != nil {
		if cause := context.Cause(ctx); cause != nil {
			err = cause
		}
		return fmt.Errorf("finish replication: %w", err)
	}
	return nil
}

// sendTerminate sends the last status and CopyDone, and then Terminate once the server is ready for a query. The server reads in
// order, so its answer proves that it has the status.
func (s *Stream) sendTerminate() error {
	if err := s.status(time.Now(), false); err != nil {
		return err
	}
	s.shareProgress()
	if _, err := s.conn.Write([]byte{msgCopyDone, 0, 0, 0, 4}); err != nil {
		return err
	}
	for {
		m, ok, err := s.frames.Next()
		if err != nil {
			return err
		}
		if !ok {
			_ = s.conn.SetReadDeadline(time.Time{}) // a late Confirm may have set a deadline
			if _, err := s.frames.Fill(s.conn); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
				return err
			}
			continue
		}
		switch m.Kind {
		case msgError:
			return s.control(m)
		case msgReadyForQuery:
			_, err := s.conn.Write([]byte{msgTerminate, 0, 0, 0, 4})
			return err
		}
	}
}
