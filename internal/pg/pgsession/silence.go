package pgsession

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
)

// ErrUnanswered ends a statement whose answer will not come. It is transient, because a new connection may work.
var ErrUnanswered = fmt.Errorf("PostgreSQL does not answer, and is not working on the statement: %w", os.ErrDeadlineExceeded)

// Silence tells a slow statement from a dead connection. Neither TCP nor the server may notice a dead one, because a proxy can keep
// both of its sides open. A deadline cannot tell them apart either, because a statement may rightly scan a table for minutes.
//
// So when nothing has arrived for a while, a brief second connection, the probe, asks the same server whether it is working on the
// statement. If it is not, the statement fails with ErrUnanswered. If the server cannot tell, the statement goes on waiting.
type Silence struct {
	// After is how long nothing may arrive before the server is asked, and the interval of further probes. If it is 0, no answer counts as lost.
	After time.Duration
	// ProbeTimeout limits each probe, with its login.
	ProbeTimeout time.Duration
	// Impatient is for a command that only looks. Probes then begin long before After, so that the error of a statement that times out behind
	// a lock can name the lock and its holder. And one probe that times out ends the statement, also if a pooler has accepted its login.
	Impatient bool
	// Login calls connect with a connection string that has the current credentials. If it is nil, a probe has those of the watched connection.
	Login func(ctx context.Context, connect func(url string) error) error
	// Log may be nil.
	Log *slog.Logger
	// Unknown is called with the reason whenever the server cannot tell, and with "" when that has ended. It may be nil.
	Unknown func(why string)
	// Locked is called with the lock and its holder whenever the statement waits for one, and with "" when that has ended. It may be nil.
	Locked func(lock string)
}

// Watch applies s to each connection that will be opened with config, or with a copy of it. Call it once, after all other changes of config.
// Such a connection must not wait for notifications, which would look like a lost answer.
// received returns a number that grows with each answer.
func (s Silence) Watch(config *pgconn.Config) (received func() uint64) {
	s.Log = cmp.Or(s.Log, slog.New(slog.DiscardHandler))
	plain := config.Copy()
	var (
		reads atomic.Uint64
		// sockets holds the *watchedSocket of each login by its *pgproto3.Frontend, which is all that both hooks see.
		sockets sync.Map
	)
	config.BuildFrontend = func(from io.Reader, to io.Writer) *pgproto3.Frontend {
		socket := &watchedSocket{watch: &watch{Silence: s}, from: from, to: to, reads: &reads}
		frontend := plain.BuildFrontend(socket, socket)
		sockets.Store(frontend, socket)
		return frontend
	}

	config.AfterConnect = func(ctx context.Context, pg *pgconn.PgConn) error {
		built, _ := sockets.LoadAndDelete(pg.Frontend())
		socket, ok := built.(*watchedSocket)
		if !ok {
			return errors.New("watch the connection: BuildFrontend was replaced after Watch")
		}
		w := socket.watch
		w.begin(pg.Conn(), newProbe(pg, plain, s.Login).ask) // until now, the connect timeout has applied
		if s.Impatient {
			*pg.Frontend() = *pgproto3.NewFrontend(w.nameLocks(*pg.Frontend()), socket)
		}
		if plain.AfterConnect == nil {
			return nil
		}
		return plain.AfterConnect(ctx, pg)
	}
	return reads.Load
}
