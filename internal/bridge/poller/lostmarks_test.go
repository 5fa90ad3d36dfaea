package poller

import (
	"errors"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/publish"
)

// stoppedBecause returns why a poller reports that its outbox is stopped, or "".
func stoppedBecause(p *lead) string {
	for _, problem := range p.res.Health.Readiness().Degraded {
		if problem.What == "mark of public.outbox" {
			return problem.Why
		}
	}
	return ""
}

const recreateMark = "ALTER TABLE outbox DROP published_at; ALTER TABLE outbox ADD published_at timestamptz"

func TestOutboxStopsUntilItsLostMarksAreBack(t *testing.T) {
	for name, c := range map[string]struct{ before, after, mapping string }{
		"time":            {"timestamp", "timestamptz", ""},
		"time to boolean": {"timestamp", "boolean DEFAULT false", ""},
		"status":          {"text DEFAULT 'new'", "varchar(9) DEFAULT 'new'", ", published: {column: published_at, pending: [new], done: sent}"},
		"only":            {"boolean", "boolean", ", published: published_at, only: {key: [a]}"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, mapping := newStepped(t), bySequence+c.mapping
			s.exec("ALTER TABLE outbox DROP published_at; ALTER TABLE outbox ADD published_at " + c.before)
			p := s.open(mapping)
			s.drain(p, 10)
			s.insert("a", 1)
			s.drain(p, 10)

			s.exec("ALTER TABLE outbox DROP published_at; ALTER TABLE outbox ADD published_at " + c.after)
			if name == "only" {
				s.exec("INSERT INTO outbox (key, published_at) VALUES ('of another relay', true)")
			}
			if _, _, err := p.chores.poll(t.Context(), p.tables[0]); !errors.Is(err, errorpolicy.ErrOutboxChanged) {
				t.Fatalf("the running poller ends its batch with %v", err)
			}
			p.close()

			p = s.open(strings.Replace(mapping, "order_by: seq", "order_by: [seq, id]", 1)) // another mapping keeps the record of the mark
			if s.batch(p, 10) || !strings.Contains(stoppedBecause(p), "has 1 row and no mark") {
				t.Fatalf("the outbox is not stopped, or for another reason: %q", stoppedBecause(p))
			}

			_, advice, _ := strings.Cut(stoppedBecause(p), "UPDATE ")
			advice, _, _ = strings.Cut(advice, ";")
			s.exec("UPDATE " + advice)
			s.insert("a", 1)
			s.drain(p, 10)
			s.wantStored(map[string][]int{"a": {1, 2}})
			if why := stoppedBecause(p); why != "" {
				t.Errorf("the outbox is still reported: %s", why)
			}
		})
	}
}

func TestMarksOfAFormerRelayAreGuardedUntilTheRecordIsDeleted(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	s.insert("a", 1)
	s.exec("UPDATE outbox SET published_at = now()")
	s.drain(s.open(bySequence), 10)

	s.exec(recreateMark)
	p := s.open(bySequence)
	if s.batch(p, 10) {
		t.Fatal("the finished row is published")
	}

	bucket, err := s.conn.JetStream().KeyValue(t.Context(), publish.ParkedBucket)
	s.must(err)
	s.must(bucket.Delete(t.Context(), p.tables[0].mappingKey().Key))
	s.drain(p, 10)
	s.must(p.tables[0].negotiate(t.Context(), p.chores.replaceMapping))
	s.drain(p, 10)
	s.wantStored(map[string][]int{"a": {1}})
}

func TestMigrationsThatLoseNoMarksStopNoOutbox(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	s.drain(s.open(bySequence), 10)

	// Each step but the first begins with marked rows.
	for _, migration := range []string{
		recreateMark,
		"ALTER TABLE outbox ADD copy timestamptz; UPDATE outbox SET copy = published_at; ALTER TABLE outbox DROP published_at; ALTER TABLE outbox RENAME copy TO published_at",
		"UPDATE outbox SET published_at = NULL",
		"DELETE FROM outbox; " + recreateMark,
		"ALTER TABLE outbox RENAME TO old; CREATE TABLE outbox (LIKE old INCLUDING DEFAULTS) PARTITION BY RANGE (seq); CREATE TABLE part PARTITION OF outbox DEFAULT",
	} {
		s.exec(migration)
		p := s.open(bySequence)
		if strings.HasPrefix(migration, "DELETE") { // the poller sees the empty table
			s.drain(p, 10)
		}
		s.insert("a", 1)
		s.drain(p, 10)
		if left := s.pending(); len(left) > 0 {
			t.Fatalf("after %s, rows %v are pending: %s", migration, left, stoppedBecause(p))
		}
	}
}
