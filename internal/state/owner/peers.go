package owner

import (
	"context"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// Sources that poll one table may share nothing but the database. They meet through shared advisory locks, which last for one
// transaction, because a pooler would leak those of a session. A starting instance holds a lock that asks, and running instances answer.
// Both hold a lock that describes their rows, and carry their source in application_name.
//
// Each lock has two keys. Instances of different releases must compute the same ones:
//
//	(askLock, tableKey)       "who polls this table?" Only an asking instance holds it as a shared lock.
//	(tableKey, selectionKey)  "I take these rows of it." The others read that from pg_locks.

// Polled is a table with the choice of its rows.
type Polled struct {
	Table string
	// Only is outboxes[].only, in a form that is equal for equal values.
	Only string
	// Mark is the column that polling marks. It is "" if polling deletes rows.
	Mark string
}

// Poller is a polling source.
type Poller struct {
	Source string
	// Token tells sources of one name on different NATS servers apart. It is "" before the first start.
	Token string
	// Since is the time of the first start.
	Since  time.Time
	Tables []Polled
}

// Peer is an instance that polls, or is about to poll, one of a source's tables.
type Peer struct {
	Source, Token string
	Table         string
	// Session says from where the instance is connected.
	Session string
	// SameRows is set if it takes the same rows as this source.
	SameRows bool
}

func (p *Peer) String() string { return fmt.Sprintf("source %q (%s)", p.Source, p.Session) }

const (
	askLock   = 0x74696465 // "tide"
	appPrefix = "tidegate:"
	// answerFor is how long an answer stays visible, and readEvery how often an asking instance looks for one.
	answerFor = 200 * time.Millisecond
	readEvery = 40 * time.Millisecond
	// markBits is the part of a selection key that describes the mark.
	markBits = 0xffff
)

// hash returns 31 bits of FNV-1a, so the result is never negative.
func hash(text string) int32 {
	h := fnv.New32a()
	h.Write([]byte(text))
	return int32(h.Sum32() >> 1)
}

// tableKey identifies the table in an advisory lock.
func (p *Polled) tableKey() int32 { return hash("tidegate poller of " + p.Table) }

// selectionKey packs the choice of rows into one key of an advisory lock. The high 16 bits are a hash of Only. The low 16 are a hash of
// Mark, from 1 to 0xffff, or 0 if rows are deleted. So 0x1234_0007 and 0x1234_0000 have the same filter, and the second deletes its rows.
func (p *Polled) selectionKey() int32 {
	filter := hash(p.Only) &^ markBits
	if p.Mark == "" {
		return filter
	}
	mark := hash(p.Mark)%markBits + 1
	return filter | mark
}

// takeSameRows reports whether two sources with these selection keys take rows away from each other. With different mark columns each
// gets every row, but a deleted row is gone for both. Filters that differ count as disjoint, because a hash cannot show an overlap.
func takeSameRows(a, b int32) bool {
	sameFilter := a&^markBits == b&^markBits
	sameMark := a&markBits == b&markBits
	oneDeletes := a&markBits == 0 || b&markBits == 0
	return sameFilter && (sameMark || oneDeletes)
}

// lockKeys returns both keys of each table, in the order of p.Tables.
func (p *Poller) lockKeys() (tableKeys, selectionKeys []int32) {
	for i := range p.Tables {
		tableKeys = append(tableKeys, p.Tables[i].tableKey())
		selectionKeys = append(selectionKeys, p.Tables[i].selectionKey())
	}
	return tableKeys, selectionKeys
}

// Ask returns the instances that show themselves within a time, also those of this source. It returns early at an answer that isDecisive.
func (p *Poller) Ask(ctx context.Context, sql *pgx.Conn, within time.Duration) ([]Peer, error) {
	return p.announce(ctx, sql, true, within)
}

// Answer shows this instance to those that are asking, if there are any, and returns them. here is the result of Read, which shares its statement.
func (p *Poller) Answer(ctx context.Context, sql *pgx.Conn) (here Server, asking []Peer, err error) {
	tableKeys, _ := p.lockKeys()
	// The exclusive lock is refused while an asking instance holds the shared one.
	const isAsked = "(SELECT coalesce(bool_or(NOT pg_try_advisory_xact_lock($1, key)), false) FROM unnest($2::int[]) key)"
	var asked bool
	if here, err = readWith(ctx, sql, isAsked, &asked, int32(askLock), tableKeys); err != nil || !asked {
		return here, nil, err
	}
	asking, err = p.announce(ctx, sql, false, answerFor)
	return here, asking, err
}

// announce holds the locks for a time, and returns the instances that hold theirs meanwhile. With asks, it holds askLock too, and
// returns at the first decisive answer.
func (p *Poller) announce(ctx context.Context, sql *pgx.Conn, asks bool, lasts time.Duration) (peers []Peer, err error) {
	tableKeys, selectionKeys := p.lockKeys()
	err = pgx.BeginFunc(ctx, sql, func(tx pgx.Tx) (err error) {
		// One round trip, so that the answer of a distant instance is in time. The peers are read first, because an instance that asks leaves as
		// soon as it has seen the answer.
		var show pgx.Batch
		p.queuePeers(&show, &peers)
		show.Queue(`SELECT set_config('application_name', left($1, 63), true), set_config('idle_in_transaction_session_timeout', '10s', true),
			pg_advisory_xact_lock_shared(key, rows), CASE WHEN $4 THEN pg_advisory_xact_lock_shared($5, key) END
			FROM unnest($2::int[], $3::int[]) AS t (key, rows)`, appPrefix+p.Token+":"+p.Source, tableKeys, selectionKeys, asks, int32(askLock))
		err = tx.SendBatch(ctx, &show).Close()

		for end := time.Now().Add(lasts); err == nil; err = retry.Sleep(ctx, min(readEvery, time.Until(end))) {
			var look pgx.Batch
			p.queuePeers(&look, &peers)
			err = tx.SendBatch(ctx, &look).Close()
			answered := asks && slices.ContainsFunc(peers, func(peer Peer) bool { return p.isDecisive(&peer) })
			if err != nil || answered || time.Now().After(end) {
				break
			}
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("look for other sources that poll the outboxes: %w", err)
	}
	return peers, nil
}

// queuePeers queues the statements that add the instances which are visible now to peers.
func (p *Poller) queuePeers(batch *pgx.Batch, peers *[]Peer) {
	batch.Queue("SELECT pg_stat_clear_snapshot()") // a transaction caches pg_stat_activity

	// pg_locks shows the two keys of a lock as classid and objid, with objsubid 2.
	const query = `SELECT l.classid::int, l.objid::int, a.application_name, concat_ws(', ', 'pid ' || a.pid, 'role ' || a.usename, host(a.client_addr))
		FROM pg_locks l JOIN pg_stat_activity a USING (pid)
		WHERE l.locktype = 'advisory' AND l.objsubid = 2 AND l.database = a.datid AND a.datname = current_database() AND l.classid::int = ANY($1)
			AND l.pid <> pg_backend_pid() AND starts_with(a.application_name, $2)`
	tableKeys, _ := p.lockKeys()
	batch.Queue(query, tableKeys, appPrefix).Query(func(found pgx.Rows) error {
		var tableKey, selectionKey int32
		var app, session string
		_, err := pgx.ForEachRow(found, []any{&tableKey, &selectionKey, &app, &session}, func() error {
			t := &p.Tables[slices.Index(tableKeys, tableKey)]
			peer := Peer{Table: t.Table, Session: session, SameRows: takeSameRows(selectionKey, t.selectionKey())}
			peer.Token, peer.Source, _ = strings.Cut(strings.TrimPrefix(app, appPrefix), ":")
			if !slices.Contains(*peers, peer) {
				*peers = append(*peers, peer)
			}
			return nil
		})
		return err
	})
}

// isDecisive reports whether a peer makes further answers needless. An instance of this very source speaks only for one table.
func (p *Poller) isDecisive(peer *Peer) bool {
	hasPolled := peer.Token != ""
	if !peer.SameRows || !hasPolled {
		return false
	}
	isOtherSource := peer.Token != p.Token
	return isOtherSource || len(p.Tables) == 1
}
