package poller

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
)

const (
	// A starting instance asks through PostgreSQL who else polls its tables, and running ones answer (see checkNoOtherSource). listenEvery is
	// how often the workers check for such a question. They check between outboxes, and while they rest. If all are busy, standIn does it.
	listenEvery = askFor / 2
	// askFor is how long a starting instance waits for such answers. listenEvery must stay below it, or the start could miss a
	// running instance.
	askFor = 900 * time.Millisecond
)

// checkNoOtherSource returns an *exitcode.Error if a running bridge of another source polls the same rows. Each would publish and mark a
// part of them, so no stream would get all events. For example, a staging bridge was given the URL of the production database.
//
// Instances of one source are recognized by its token, which the source's first start stores in NATS.
func checkNoOtherSource(ctx context.Context, r *instance.Resources, sql *pgx.Conn, me *owner.Poller) error {
	peers, err := me.Ask(ctx, sql, askFor)
	if err != nil || len(peers) == 0 {
		return err
	}
	// Read the token again: another instance of this source may have stored it meanwhile.
	if me, err = r.Records().PollerName(ctx); err != nil {
		return err
	}
	for _, peer := range peers {
		switch {
		case !isRival(me, &peer):
		case peer.SameRows:
			return &exitcode.Error{
				Code: exitcode.Usage,
				Err:  fmt.Errorf("poll %s as source %q: %s polls the same rows and keeps its state elsewhere, so each would get a part of the events", peer.Table, me.Source, &peer),
				Hint: "correct postgres.url, or give each environment a database of its own: see docs/running.md#staging-and-production. " +
					"Instances of one source need the same source.name and NATS account",
			}
		default:
			r.Log.Warn("another source polls this outbox too, with another outboxes[].only or mark", "table", peer.Table, "other", peer.String(),
				"hint", "make sure that no row is selected and marked by both")
		}
	}
	return nil
}

// isRival reports whether a peer belongs to another source, which would go on polling beside this one. A peer that has never polled is
// no rival of a source that has: it is the peer's start that fails.
func isRival(me *owner.Poller, peer *owner.Peer) bool {
	sameName := strings.HasPrefix(me.Source, peer.Source) // PostgreSQL may have cut the peer's name short
	sameSource := peer.Token == me.Token && sameName
	givesWay := peer.Token == "" && me.Token != "" // the peer has never polled, and this source has
	return !sameSource && !givesWay
}

// presence lets a session answer starting instances that ask who polls its tables: see checkNoOtherSource. The workers take turns at that,
// and share it with the stand-in. It is safe for concurrent use.
type presence struct {
	// me identifies this source to starting instances that ask who polls their tables. Its token is empty until the first start of the
	// source has stored one in NATS.
	me atomic.Pointer[owner.Poller]
	// claimed is set once the first worker has passed the checks of the start. Only from then on does listen renew the record in NATS that
	// says which PostgreSQL server owns the source.
	claimed atomic.Bool
	// listenAt is when the workers next check whether a starting instance asks, in Unix nanoseconds.
	listenAt atomic.Int64
	// question is nil unless the session has begun while this instance was still asking. It is set before the presence is shared.
	question *question
}

// newPresence returns the presence of a new session. Its workers first check after listenEvery whether a starting instance asks who polls
// these tables.
func newPresence(me *owner.Poller) *presence {
	p := &presence{}
	p.me.Store(me)
	p.postponeListening()
	return p
}

// postponeListening makes the next check for a starting instance due after listenEvery.
func (p *presence) postponeListening() { p.listenAt.Store(time.Now().Add(listenEvery).UnixNano()) }

// identify sets how this source names itself to starting instances.
func (p *presence) identify(me *owner.Poller) { p.me.Store(me) }

// hasToken reports whether a start of this source has stored its token in NATS.
func (p *presence) hasToken() bool { return p.me.Load().Token != "" }

// isSibling reports whether the peer with this token and source name is another instance of this source.
func (p *presence) isSibling(token, name string, now time.Time) bool {
	me := p.me.Load()
	if token == me.Token || me.Token == "" { // before its first start is recorded, this source has no token to compare
		return true
	}
	// A peer without a token may be an instance of this source that began to ask before the first start was recorded. That can be so only
	// shortly after that start.
	justStarted := now.Sub(me.Since) < time.Minute
	return token == "" && name == me.Source && justStarted
}

// untilListening returns the time until the workers next check whether a starting instance asks.
func (p *presence) untilListening() time.Duration { return time.Until(time.Unix(0, p.listenAt.Load())) }

// takeTurn reports whether the caller is to call listen now. It gives true to only one worker in each period of listenEvery, so the
// workers do not all send the same query. early lets the caller take the turn that much before it is due.
func (p *presence) takeTurn(early time.Duration) bool {
	now, due := time.Now(), p.listenAt.Load()
	return now.Add(early).UnixNano() >= due && p.listenAt.CompareAndSwap(due, now.Add(listenEvery).UnixNano())
}

// answer tells starting instances that this one polls their tables. If one of them belongs to another source and wants the same rows, it
// reports that. It returns the identity of the PostgreSQL server that sql is connected to.
func (p *presence) answer(ctx context.Context, r *instance.Resources, sql *pgx.Conn) (owner.Server, error) {
	now := time.Now()
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	here, peers, err := p.me.Load().Answer(ctx, sql)
	for _, peer := range peers {
		if peer.SameRows && !p.isSibling(peer.Token, peer.Source, now) {
			r.Contested(peer.String()+", which polls "+peer.Table+",", now)
		}
	}
	return here, err
}

// show answers starting instances that ask who polls these tables, if listenEvery has passed since any worker last did. Call
// it often, as between two outboxes.
func (p *presence) show(ctx context.Context, r *instance.Resources, sql *pgx.Conn) error {
	if !p.question.hasPassed() || !p.takeTurn(0) {
		return nil
	}
	return p.listen(ctx, r, sql)
}

// listen answers starting instances that ask who polls these tables. If it is due, it also renews the record that says which
// PostgreSQL server owns the source: see renewClaim.
func (p *presence) listen(ctx context.Context, r *instance.Resources, sql *pgx.Conn) error {
	here, err := p.answer(ctx, r, sql)
	if err != nil || !p.claimed.Load() || !r.Guard.Due(listenEvery) {
		return err
	}
	return renewClaim(ctx, r, &here)
}

// claim records in NATS that the PostgreSQL server of sql owns the source. From then on, listen renews that record.
func (p *presence) claim(ctx context.Context, r *instance.Resources, sql *pgx.Conn) error {
	here, err := r.Source.ReadServer(ctx, sql)
	if err != nil {
		return err
	}
	p.claimed.Store(true)
	return renewClaim(ctx, r, &here)
}

// renewClaim renews the record in NATS that says which PostgreSQL server owns the source. It returns an error if another server has taken
// the source over. A write that merely fails is only logged. here identifies the caller's server. It must have been read just now,
// because a pooler may have moved the connection to another one.
func renewClaim(ctx context.Context, r *instance.Resources, here *owner.Server) error {
	owns, err := r.Guard.Renew(ctx, r.Conn, here)
	if !owns {
		return errorpolicy.ErrConcurrentStart // the next start finds out whether the other server keeps the source
	}
	if err != nil && ctx.Err() == nil && !r.ReportDamage(err) { // a full bucket does not stop publishing, and a batch reports other faults
		r.Log.Debug("cannot renew the claim to the source", "error", err)
	}
	return nil
}
