package inbox

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// group is the instances that share a consumer's partitions, as the table sharing has them. Together they hold the consumer's
// lease, at the position of the slowest partition. To an instance without partitions they look like one active instance.
//
// Ids and parked events belong to the consumer, so owning a partition, like the lease, only prevents double work.
type group struct {
	// Members lists the instances, the oldest first.
	Members    []member    `json:"members"`
	Partitions []partition `json:"partitions"`

	// holder identifies the lease. If it is empty, saving takes a new one, which stops all who work under the present one.
	holder string
	// subjects is Config.Subjects as the table reader has it.
	subjects string
	// interrupted means that a member leaves because of an error, and will try again.
	interrupted bool
	// now is the database's time when the group was read.
	now time.Time
}

type member struct {
	ID string `json:"id"`
	// Beat is the member's last sign of life, by the database's clock.
	Beat time.Time `json:"beat"`
	// Unable means that the member cannot reach its application.
	Unable bool `json:"unable,omitempty"`
}

var errDisagree = errors.New("the active instances have other partitions or subjects")

const (
	// The timeout frees the row if an instance freezes while it has the lock.
	lockGroupSQL = `SELECT stream, seq, stored, seen, subjects, coalesce(holder::text, ''),
			coalesce(server = pg_postmaster_start_time(), false), beat BETWEEN now() - $2 * interval '1 ms' AND now() + interval '1 min'
		FROM tidegate_inbox.reader WHERE consumer = $1 AND set_config('idle_in_transaction_session_timeout', $3, true) IS NOT NULL FOR UPDATE`

	loadGroupSQL = `SELECT now(), coalesce((SELECT state::text FROM tidegate_inbox.sharing WHERE consumer = $1 AND holder::text = $2), '{}')`

	saveGroupSQL = `WITH saved AS (UPDATE tidegate_inbox.reader
			SET holder = coalesce(nullif($2::text, '')::uuid, gen_random_uuid()), server = pg_postmaster_start_time(), subjects = $3,
				stream = $4, seq = $5, stored = $6, seen = $7,
				beat = CASE WHEN $8 AND $10 THEN ` + interruptedSQL + ` WHEN $8 THEN '-infinity' ELSE clock_timestamp() END
			WHERE consumer = $1 RETURNING *),
		fence AS (INSERT INTO tidegate_inbox.active SELECT consumer, holder, server FROM saved WHERE $2 = ''
			ON CONFLICT (consumer) DO UPDATE SET holder = excluded.holder, server = excluded.server)
	INSERT INTO tidegate_inbox.sharing SELECT consumer, holder, $9::text::jsonb FROM saved
		ON CONFLICT (consumer) DO UPDATE SET holder = excluded.holder, state = excluded.state RETURNING holder::text`
)

// updateGroup changes the group under the lock of the consumer's row, and renews the lease. id is this instance. Before change is called,
// expired members are removed. It returns the group as it was saved. With errOtherStream or errDisagree, change is not called and nothing
// is written. It works also after ctx has ended.
func (c *Consumer) updateGroup(ctx context.Context, conn Store, id string, change func(*group)) (_ *group, err error) {
	// A statement that is cancelled would close the connection, which is still needed to leave the group.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.expiry)
	defer cancel()

	var g group
	var at partition
	var sameServer, alive bool
	tx, err := conn.begin(ctx, []any{&at.Stream, &at.Seq, &at.Stored, &at.Seen, &g.subjects, &g.holder, &sameServer, &alive},
		lockGroupSQL, c.cfg.Name, c.expiry.Milliseconds(), strconv.FormatInt(c.expiry.Milliseconds()/2, 10))
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			_ = tx.rollback(ctx) // err is the cause
		}
	}()

	var state []byte
	if err := tx.row(ctx, []any{&g.now, &state}, loadGroupSQL, c.cfg.Name, g.holder); err != nil {
		return nil, err
	}
	if err := json.Unmarshal(state, &g); err != nil {
		return nil, fmt.Errorf("read tidegate_inbox.sharing: %w", err)
	}
	if g.rank(id) < 0 && !c.streams[at.Stream] && c.admitted != (tenure{at.Stream, g.holder}) {
		return nil, errOtherStream
	}

	agree := len(g.Partitions) == c.cfg.Partitions && g.subjects == c.subjects
	mayTake := g.subjects == c.subjects || c.admitted == tenure{at.Stream, g.holder}
	switch {
	case (!alive || !sameServer) && mayTake: // the lease is no longer valid, so a new group begins
		g.holder = ""
		g.remove(func(member) bool { return true })
		if !agree || earliest(g.Partitions).Seq != at.Seq { // an operator may have set the position
			g.Partitions = slices.Repeat([]partition{at}, c.cfg.Partitions)
		}
	case !agree:
		return nil, fmt.Errorf("%w: %s of %q", errDisagree, units.Count(len(g.Partitions), "partition", "partitions"), g.subjects)
	default:
		expired := g.remove(func(m member) bool { return g.now.Sub(m.Beat).Abs() > c.expiry })
		if expired {
			g.holder = "" // the member may only be frozen, and must not continue under the old lease
		}
	}

	change(&g)
	if state, err = json.Marshal(g); err != nil {
		return nil, err
	}
	at = earliest(g.Partitions)
	err = tx.row(ctx, []any{&g.holder}, saveGroupSQL,
		c.cfg.Name, g.holder, c.subjects, at.Stream, at.Seq, at.Stored, at.Seen, len(g.Members) == 0, string(state), g.interrupted)
	if err != nil {
		return nil, err
	}
	return &g, tx.commit(ctx)
}

// shared reports whether a group is known to hold the lease. Without partitions, the table may be missing or forbidden. An error gives
// false, which only suppresses a warning.
func (c *Consumer) shared(ctx context.Context, conn Store) bool {
	var yes bool
	if query(ctx, conn, []any{&yes}, "SELECT has_table_privilege(to_regclass('tidegate_inbox.sharing'), 'SELECT') IS TRUE") != nil || !yes {
		return false
	}
	return query(ctx, conn, []any{&yes}, "SELECT true FROM tidegate_inbox.sharing JOIN tidegate_inbox.reader USING (consumer, holder) WHERE consumer = $1", c.cfg.Name) == nil
}

// rank returns an instance's place among the members, or -1.
func (g *group) rank(id string) int {
	return slices.IndexFunc(g.Members, func(m member) bool { return m.ID == id })
}

// remove removes members and frees their partitions. It reports whether there were any.
func (g *group) remove(gone func(member) bool) bool {
	before := len(g.Members)
	g.Members = slices.DeleteFunc(g.Members, gone)
	for i := range g.Partitions {
		if p := &g.Partitions[i]; g.rank(p.Owner) < 0 {
			p.Owner, p.Marker = "", 0
		}
	}
	return len(g.Members) < before
}

func (g *group) leave(id string) { g.remove(func(m member) bool { return m.ID == id }) }

// beat records a sign of life. An instance that is no member becomes one.
func (g *group) beat(id string, unable bool) {
	if g.rank(id) < 0 {
		g.Members = append(g.Members, member{ID: id})
	}
	g.Members[g.rank(id)] = member{ID: id, Beat: g.now, Unable: unable}
}

// owned returns the partitions of a member, or with "" the free ones.
func (g *group) owned(id string) []partition {
	return slices.DeleteFunc(slices.Clone(g.Partitions), func(p partition) bool { return p.Owner != id })
}

// partitionsToTake returns how many free partitions a member is to take, or if negative, how many it is to give up.
func (g *group) partitionsToTake(id string) int {
	return min(g.evenShare(id)-len(g.owned(id)), len(g.owned("")))
}

// evenShare returns how many partitions a member should have. One that cannot reach its application has none, unless no member can.
// The oldest members get the remainder: three members have 3, 3 and 2 of 8 partitions.
func (g *group) evenShare(id string) int {
	able := group{Members: slices.DeleteFunc(slices.Clone(g.Members), func(m member) bool { return m.Unable })}
	if len(able.Members) == 0 {
		able.Members = g.Members
	}
	rank := able.rank(id)
	if rank < 0 {
		return 0
	}
	return (len(g.Partitions) + len(able.Members) - 1 - rank) / len(able.Members)
}

// balance takes or releases partitions for a member that handles no event at present.
func (g *group) balance(id string) {
	due := g.partitionsToTake(id)
	for i := range g.Partitions {
		switch p := &g.Partitions[i]; {
		case due > 0 && p.Owner == "":
			p.Owner = id
			due--
		case due < 0 && p.Owner == id:
			p.Owner = ""
			due++
		}
	}
}

// advance stores the position of at.Owner in its partitions, unless one was further when it took it. Such a partition takes only the
// Marker.
func (g *group) advance(at partition) {
	for i, p := range g.Partitions {
		if p.Owner != at.Owner {
			continue
		}
		if p.covers(at.Stream, streamPlace{at.Seq, at.Stored}) && p.Seq > at.Seq {
			g.Partitions[i].Marker = at.Marker
		} else {
			g.Partitions[i] = at
		}
	}
}
