package lookup

import (
	"context"
	"errors"
	"hash/maphash"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

// Crashes remembers the features at which PostgreSQL has crashed, so that no look-up crashes it again and again. A crash ends every
// connection, so Crashes must outlive a session of the bridge. It may be used concurrently.
//
// If a connection ends without a reason, the rows of its statement become suspects, and are asked for alone. A suspect is blamed only if its
// own statement ends the next connection in that way too, and the server has gone through a recovery since. A restart, the crash of
// another backend and a fault of the network blame no row. Nor does a server that does not show its recoveries.
type Crashes struct {
	mu       sync.Mutex
	seed     maphash.Seed
	suspects map[featureKey]suspect
}

// NewCrashes returns a Crashes that suspects no feature.
func NewCrashes() *Crashes {
	return &Crashes{seed: maphash.MakeSeed(), suspects: map[featureKey]suspect{}}
}

// featureKey identifies a feature by its id, or by the geometry that its row carries.
type featureKey struct {
	table string
	given bool
	hash  uint64
}

type suspect struct {
	// crashes counts the proven crashes of statements for this feature alone. After one, its geometry is left out. After two, it is not read.
	crashes int
	// shape is the digest of the geometry that is suspected. Another geometry of the feature gets its own chance.
	shape string
	// lostAt is when a connection was last lost over the feature, and lostIn the epoch of that session.
	lostAt time.Time
	lostIn string
	// unjudged means that no later session has shown yet whether that was a crash. alone means that the feature was a suspect before.
	unjudged, alone bool
}

const (
	// unreadFor is how long a feature is not read at all. Nothing else could show that it was corrected.
	unreadFor = 10 * time.Minute
	// mostSuspects bounds the suspects that are never asked for again.
	mostSuspects = 16 * MostRows
)

// errCrashed is the cause of a status that a crash has given.
var errCrashed = &valueError{&pgconn.PgError{Code: "57P02"}} // crash_shutdown

func (c *Crashes) key(r *Row) featureKey {
	name := r.ID
	if r.Given {
		name = r.Geometry
	}
	return featureKey{r.Table.Table, r.Given, maphash.Bytes(c.seed, name)}
}

// index returns the index of the first suspect among rows, or -1.
func (c *Crashes) index(rows []*Row) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.suspects) == 0 {
		return -1
	}
	return slices.IndexFunc(rows, func(r *Row) bool {
		_, is := c.suspects[c.key(r)]
		return is
	})
}

// change edits what is known about a row's feature, and returns the result. If edit returns false, the feature is no suspect any more.
func (c *Crashes) change(r *Row, edit func(*suspect) bool) (suspect, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.suspects) >= mostSuspects {
		maps.DeleteFunc(c.suspects, func(_ featureKey, s suspect) bool { return s.crashes == 0 })
	}
	key := c.key(r)
	s := c.suspects[key]
	remains := edit(&s)
	if remains {
		c.suspects[key] = s
	} else {
		delete(c.suspects, key)
	}
	return s, remains
}

// answerWarily is answer and complete, but stops before a suspect, and asks for one alone. It records if the connection ends without a reason.
func (s *session) answerWarily(ctx context.Context, rows []*Row, room int) (int, error) {
	first := s.firstSuspect(rows)
	if first == 0 {
		return 1, s.answerAlone(ctx, rows[0])
	}

	rows = rows[:first]
	n, err := s.answer(ctx, rows, room)
	if err == nil {
		err = s.complete(ctx, rows[:n])
	}
	if s.endedWithoutReason(err) {
		for _, r := range rows {
			s.noteLoss(r, false)
		}
	}
	return n, err
}

// answerAlone is answerWarily for a suspect. An answer clears it, unless it has been blamed.
func (s *session) answerAlone(ctx context.Context, r *Row) error {
	s.asked = r.Table
	if err := s.takeSnapshot(ctx); err != nil { // a connection that is dead already says nothing about the row
		return err
	}
	err := s.answerSuspect(ctx, r)
	if err == nil {
		err = s.complete(ctx, []*Row{r})
	}

	switch {
	case s.endedWithoutReason(err):
		s.noteLoss(r, true)
	case err == nil && s.sees(r):
		s.crashes.change(r, func(x *suspect) bool { return x.crashes > 0 })
	}
	return err
}

// noteLoss records that the connection was lost over a row, for a later session to judge.
func (s *session) noteLoss(r *Row, alone bool) {
	s.crashes.change(r, func(x *suspect) bool {
		x.lostAt = time.Now()
		x.lostIn = s.epoch
		x.unjudged = true
		x.alone = alone
		return true
	})
}

// firstSuspect returns the index of the first row that stays a suspect when it is judged, or the number of rows.
func (s *session) firstSuspect(rows []*Row) int {
	for i := 0; ; i++ {
		next := s.crashes.index(rows[i:])
		if next < 0 {
			return len(rows)
		}
		i += next
		if s.judge(rows[i]) {
			return i
		}
	}
}

// judge decides whether the last loss of a connection over a suspect was a crash, and reports whether it stays a suspect.
func (s *session) judge(r *Row) bool {
	blamed := false
	_, remains := s.crashes.change(r, func(x *suspect) bool {
		if !x.unjudged {
			return true
		}
		x.unjudged = false
		recovered := s.hasRecoveredSince(x.lostIn)
		blamed = recovered && x.alone
		if blamed {
			x.crashes++
		}
		return recovered || x.crashes > 0
	})
	if blamed {
		s.log.Warn("PostgreSQL crashes when it reads a feature; publishing its events without a geometry", "table", r.Table.Table,
			"id", string(r.ID[:min(len(r.ID), 100)]), "hint", "correct the feature, and see the log of PostgreSQL; a newer PostGIS may not crash")
	}
	return remains
}

// hasRecoveredSince reports whether the server is known to have left an epoch.
func (s *session) hasRecoveredSince(epoch string) bool {
	known := epoch != "" && s.epoch != ""
	return known && s.epoch != epoch
}

// answerSuspect fills a row without a statement that is known to crash the server. The snapshot must be new.
func (s *session) answerSuspect(ctx context.Context, r *Row) error {
	known, _ := s.crashes.change(r, func(*suspect) bool { return true })
	unread := known.crashes > 1 && time.Since(known.lostAt) < unreadFor
	if unread || !s.sees(r) { // complete has an invisible row asked again
		giveUpRow(r, geometry.StatusUnsupported, errCrashed)
		return nil
	}

	shape, err := s.readShape(ctx, r)
	if err != nil {
		return err
	}
	known, _ = s.crashes.change(r, func(x *suspect) bool {
		if x.shape != shape {
			x.shape, x.crashes = shape, 0
		}
		return true
	})
	if known.crashes > 0 {
		return s.answerRefused(ctx, r, errCrashed)
	}
	_, err = s.answer(ctx, []*Row{r}, 0)
	return err
}

// readShape returns a digest of a feature's geometry, for which PostGIS computes nothing. It is empty if there is none to read.
func (s *session) readShape(ctx context.Context, r *Row) (string, error) {
	if _, err := s.chooseForm(ctx, []*Row{r}); err != nil || r.Given { // it also reads the catalog
		return "", err
	}
	if err := s.setStatementTimeout(ctx, longestTimeout); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()

	c := s.catalogs[r.statementKey()]
	sql := "SELECT pg_catalog.sha256(" + c.postgis + ".ST_AsEWKB(t.geom::" + c.postgis + ".geometry)) FROM " + c.oneByOne
	result := s.conn.ExecParams(ctx, sql, [][]byte{keysOf([]*Row{r}), make([]byte, 8)}, parameterTypes, binaryFormat, binaryFormat)
	var digest []byte
	for result.NextRow() {
		digest = append(digest, result.Values()[0]...)
	}
	if _, err := result.Close(); err != nil {
		err = classifyResult("look up "+r.Table.Table, result, err)
		if !isValueError(err) {
			return "", err
		}
	}
	return string(digest), s.setStatementTimeout(ctx, validityTimeout)
}

// endedWithoutReason reports whether the connection has ended as that of a crashed backend does. The server tells its other clients why
// their connections end, with an error or a warning of class 57. A pooler reports a lost connection with class 08.
func (s *session) endedWithoutReason(err error) bool {
	if err == nil || !s.conn.IsClosed() {
		return false
	}
	ours := []error{context.Canceled, context.DeadlineExceeded, errSilent, pgsession.ErrUnanswered}
	endedByUs := slices.ContainsFunc(ours, func(cause error) bool { return errors.Is(err, cause) })
	return !endedByUs && !s.warned && !isIntervention(pgerr.Code(err))
}

func isIntervention(code string) bool { return strings.HasPrefix(code, "57") }

// readEpoch sets s.epoch. PostgreSQL resets its statistics in the recovery after a crash, but not at an orderly restart.
func (s *session) readEpoch(ctx context.Context) error {
	epoch, err := s.queryText(ctx, "SELECT pg_catalog.pg_stat_get_bgwriter_stat_reset_time()::text")
	s.epoch = epoch
	if s.conn.IsClosed() {
		return err
	}
	return nil // a server that does not tell can still answer look-ups
}
