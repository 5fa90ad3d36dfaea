package owner

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/publish"
)

const (
	// RenewEvery is how often a publishing bridge renews its claim.
	RenewEvery = 2 * time.Second
	// slotLease and pollLease are how long a claim has to stay unchanged before its bridge counts as stopped.
	slotLease = 4 * RenewEvery
	pollLease = 15 * time.Second
	// maxClockSkew is by how much the clocks of two bridges may differ. A claim that seems expired by less is still watched briefly.
	maxClockSkew = time.Minute
	watchEvery   = 250 * time.Millisecond
	// shortestWatch is long enough for a running bridge to renew its claim once.
	shortestWatch = RenewEvery * 3 / 2
)

func leaseOf(polls bool) time.Duration {
	if polls {
		return pollLease
	}
	return slotLease
}

// claim says from which server a bridge publishes a source. With a slot, it is a part of the checkpoint.
type claim struct {
	Server
	At time.Time `json:"at"`
}

// Guard compares the server of this process with the one that owns the source. It is safe for concurrent use.
type Guard struct {
	Source string
	Polls  bool

	mu sync.Mutex
	// seen holds the servers to which postgres.url has led this process.
	seen    []Server
	renewAt time.Time
	// expired is when the last claim was written that Check has found expired.
	expired time.Time
}

// Saw records that postgres.url leads to a server. If it leads to another one later, that is a restart or a failover, and no copy.
func (g *Guard) Saw(here *Server) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !slices.ContainsFunc(g.seen, func(s Server) bool { return s.Is(here) }) {
		g.seen = append(g.seen, *here)
	}
}

// Reached reports whether postgres.url has led this process to a server.
func (g *Guard) Reached(server *Server) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.ContainsFunc(g.seen, func(s Server) bool { return s.Is(server) })
}

// isNoRival reports whether there is no claim, or only one of a server that this process has reached itself.
func (g *Guard) isNoRival(c *claim) bool { return c == nil || g.Reached(&c.Server) }

// RivalError means that the source is being published from another server.
type RivalError struct {
	Source      string
	Owner, Here Server
}

func (e *RivalError) Error() string {
	return fmt.Sprintf("source %q is being published from %s, and this is another server: %s", e.Source, &e.Owner, &e.Here)
}

// Separate is the advice for a second environment.
const Separate = "give it a source.name, streams and NATS credentials of its own: see docs/running.md#staging-and-production"

// Hint returns what to change.
func (e *RivalError) Hint() string {
	return "if this is another database, such as a copy of production, " + Separate + ". If it replaces the other server, first stop all instances that use that one, which a rolling update does not do"
}

// Exit returns the error with its exit code.
func (e *RivalError) Exit() error {
	return &exitcode.Error{Code: exitcode.Drift, Err: e, Hint: e.Hint()}
}

// Check returns a rival if a bridge is publishing the source from a server that this process has never reached. To find that out, it
// watches a recent claim of such a server until it is renewed or has expired, after a call of waits. It writes nothing.
// It returns nil if the caller may go on. g remembers here, and a claim that has expired, which Renew may then replace. waits must not be nil.
func (g *Guard) Check(ctx context.Context, conn *publish.Conn, here *Server, waits func(owner *Server)) (*RivalError, error) {
	g.Saw(here)
	first, err := g.read(ctx, conn)
	if err != nil || g.isNoRival(first) {
		return nil, err
	}
	watch := g.watchFor(&first.Server, here, time.Since(first.At))
	if watch == 0 {
		g.noteExpired(first)
		return nil, nil
	}
	waits(&first.Server)
	for end := time.Now().Add(watch); time.Now().Before(end); {
		if err := retry.Sleep(ctx, watchEvery); err != nil {
			return nil, err
		}
		now, err := g.read(ctx, conn)
		if err != nil || g.isNoRival(now) {
			return nil, err
		}
		if !now.At.Equal(first.At) {
			return &RivalError{g.Source, now.Server, *here}, nil
		}
	}
	g.noteExpired(first)
	return nil, nil
}

// watchFor returns how long the claim of another server has to stay unchanged before a bridge at here may start. 0 means at once.
// With a lease of 8 s, a claim that is 2 s old is watched for 6 s, one of 30 s for shortestWatch, and one of more than 68 s not at all.
func (g *Guard) watchFor(claimant, here *Server, age time.Duration) time.Duration {
	lease := leaseOf(g.Polls)
	left := min(lease, lease-age) // the age is negative if the claimant's clock is ahead
	expiredByAnyClock := left < -maxClockSkew
	if expiredByAnyClock || here.Succeeds(claimant) {
		return 0
	}
	return max(left, shortestWatch)
}

// mayReplace reports whether this process may write its claim over a stored one, which is zero if there is none. Only polling
// asks this, after Check has watched the claim expire. With a slot, Check and the relay's checkNoCopy decide alone.
func (g *Guard) mayReplace(stored *claim) bool {
	return stored.Started.IsZero() || g.isNoRival(stored) || g.sawExpire(stored)
}

// read returns the claim, or nil if there is none.
// A checkpoint that names no server, as that of an earlier release, has none.
func (g *Guard) read(ctx context.Context, conn *publish.Conn) (*claim, error) {
	if g.Polls {
		c, _, err := claimRecord(g.Source).Read(ctx, conn)
		if c.Started.IsZero() {
			return nil, err
		}
		return &c, nil
	}
	cp, err := ReadCheckpoint(ctx, conn, g.Source)
	if server, named := ServerOf(cp); named {
		return &claim{server, cp.WrittenAt}, nil
	}
	return nil, err
}

// Due reports whether the caller is to call Renew now, given that it asks again after the time next.
// It reports true at least once in RenewEvery, to one caller, whether or not that renewal succeeds.
func (g *Guard) Due(next time.Duration) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Now().Add(next).Before(g.renewAt) {
		return false
	}
	g.renewAt = time.Now().Add(RenewEvery)
	return true
}

// Renew renews the claim of a polling source, whose server has just answered. It reports false, and writes nothing, if another server
// has claimed the source since the Check that the caller has passed. With an error, owns is true: no rival was seen, so the poller goes on.
func (g *Guard) Renew(ctx context.Context, conn *publish.Conn, here *Server) (owns bool, err error) {
	g.Saw(here)
	record := claimRecord(g.Source)
	for {
		old, version, err := record.Read(ctx, conn)
		if err != nil {
			return true, err
		}
		if !g.mayReplace(&old) {
			return false, nil
		}
		if _, err = record.Write(ctx, slotlock.None, conn, claim{Server: *here, At: time.Now()}, version); !errors.Is(err, publish.ErrChanged) {
			return true, err
		}
	}
}

// Release notes in the claim of a polling source that this process has stopped cleanly, if the claim is its own.
func (g *Guard) Release(ctx context.Context, conn *publish.Conn) error {
	record := claimRecord(g.Source)
	last, version, err := record.Read(ctx, conn)
	host, _ := os.Hostname()
	isOwn := last.Bridge == host && g.Reached(&last.Server)
	if !isOwn {
		return err
	}
	last.Stopped = true
	_, err = record.Write(ctx, slotlock.None, conn, last, version)
	return err
}

// sawExpire reports whether Check has seen a claim expire.
func (g *Guard) sawExpire(c *claim) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return c.At.Equal(g.expired)
}

// noteExpired remembers that a claim has expired, so that Renew may replace it.
func (g *Guard) noteExpired(c *claim) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.expired = c.At
}

func revisionOf(m *publish.Message) uint64 {
	if m == nil {
		return 0
	}
	return m.Seq
}

// Silence returns for how much longer a claim of the server has to stay unchanged before no bridge counts as running. After a clean stop,
// only another instance could renew it.
func (s *Server) Silence(claimedAt time.Time, polls bool) time.Duration {
	lease := leaseOf(polls)
	age := max(0, time.Since(claimedAt))
	switch {
	case age > lease+maxClockSkew:
		return 0
	case s.Stopped:
		return shortestWatch
	}
	return max(lease-age, shortestWatch)
}
