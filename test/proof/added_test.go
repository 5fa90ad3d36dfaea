package proof_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/publish"
)

// addedScene has polled one outbox. The table added is not listed yet.
func addedScene(t *testing.T) *scene {
	t.Helper()
	s := markedScene(t, "CREATE TABLE added (LIKE outbox INCLUDING ALL)")
	s.exec(insertSQL("first", old))
	s.runBridge()
	s.wantStored("first")
	return s
}

func (s *scene) list(table string) { s.outboxes += ", " + fmt.Sprintf(outboxOf, table) }

// pollAdded writes a row to a table, and waits until a running bridge has marked all rows of it.
func (s *scene) pollAdded(bridge *inprocess.Bridge, table, id string) {
	s.Helper()
	s.exec("INSERT INTO "+table+" (id) VALUES ($1)", id)
	bridge.Eventually(s.T, timeout, func() bool {
		return testkit.Value[bool](s, s.url, "SELECT bool_and(status = 'SENT') FROM "+table)
	}, table+" is polled")
}

// startAsking starts a bridge, which must ask about the table added and publish the other outbox.
func (s *scene) startAsking() *inprocess.Bridge {
	s.Helper()
	s.exec("INSERT INTO added (id) VALUES ('waits')")
	bridge := inprocess.Start(s.T, s.config())
	s.pollAdded(bridge, "outbox", "flows")
	if why := bridge.Restriction(health.ProblemOutbox + " public.added"); !strings.Contains(why, "accept --yes") || !strings.Contains(why, "recover --yes") {
		s.Fatalf("the bridge does not ask: %q", why)
	}
	s.wantStored("flows")
	return bridge
}

func (s *scene) deleteRecord(key string) {
	s.Helper()
	bucket, err := s.js.KeyValue(s.Context(), publish.ParkedBucket)
	s.must(err)
	s.must(bucket.Delete(s.Context(), key))
}

func TestAnOutboxThatNATSHasForgottenIsRecovered(t *testing.T) {
	t.Parallel()
	for name, before := range map[string]func(*scene){
		"the stream has all its messages": func(*scene) {},
		"those of the other have expired": (*scene).expire,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := addedScene(t)
			before(s)
			backup := s.nats.Backup(t)
			s.reconnect()
			s.list("added")
			bridge := inprocess.Start(t, s.config())
			s.pollAdded(bridge, "added", "lost")
			bridge.Stop(t)
			s.restoreNATS(backup)

			bridge = s.startAsking()
			s.recover(flags{})
			s.pollAdded(bridge, "added", "last")
			s.wantGap(false)
			s.readStream()
			slices.Sort(s.stored) // the repair and the pending row may come in any order
			s.wantStored("last lost waits")
		})
	}
}

func TestAnAddedOutboxWaitsUntilItsTakeoverIsAccepted(t *testing.T) {
	t.Parallel()
	s := addedScene(t)
	// A former rename excuses no later outbox.
	s.deleteRecord(parking.IDsKey("app", "public.former"))
	s.deleteRecord(parking.IDsKey("app", "public.outbox"))
	s.poll("second")
	s.wantStored("second")
	s.exec("INSERT INTO added (id, status) VALUES ('theirs', 'SENT')")
	s.list("added")

	bridge := s.startAsking()
	inprocess.AcceptAll(t, s.config(), "another relay")
	s.pollAdded(bridge, "added", "last")
	s.recover(flags{})
	s.wantStored("waits last")
}

func TestAnOutboxThatNATSKnowsNeedsNoDecision(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*scene) (table string){
		"listed again": func(s *scene) string {
			s.expire()
			s.poll("between")
			s.wantStored("between")
			return "added"
		},
		"renamed": func(s *scene) string {
			s.exec("ALTER TABLE added RENAME TO renamed")
			s.deleteRecord(parking.IDsKey("app", "public.added"))
			return "renamed"
		},
		"known only by its messages": func(s *scene) string {
			bucket, err := s.js.Stream(s.Context(), publish.ParkedStream)
			s.must(err)
			for _, key := range []func(source, table string) string{parking.IDsKey, parking.MappingKey, parking.TakeoverKey} {
				s.must(bucket.Purge(s.Context(), jetstream.WithPurgeSubject(s.conn.PutSubject(key("app", "public.added")))))
			}
			return "added"
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := addedScene(t)
			first := s.outboxes
			s.list("added")
			bridge := inprocess.Start(t, s.config())
			s.pollAdded(bridge, "added", "own")
			bridge.Stop(t)
			s.wantStored("own")

			s.outboxes = first
			table := change(s)
			s.list(table)
			bridge = inprocess.Start(t, s.config())
			s.pollAdded(bridge, table, "last")
			s.recover(flags{})
			s.wantStored("last")
		})
	}
}
