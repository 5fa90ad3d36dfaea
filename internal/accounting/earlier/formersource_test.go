package earlier_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

const formerSource = `already published as source "former"`

// wantRefusalIf is wantRefusal for a case of a table. It expects no refusal unless refused is set.
func (s *scene) wantRefusalIf(refused bool, reason, when string) {
	s.Helper()
	err := s.CheckIDs(s.Context(), s.sql)
	if refused != (err != nil) || refused && !strings.Contains(err.Error(), reason) {
		s.Errorf("%s: got %v, want a refusal: %t", when, err, refused)
	}
}

func (s *scene) putJSON(key string, value any) {
	s.Helper()
	record, err := json.Marshal(value)
	s.must(err)
	s.put(key, string(record))
}

// tableB returns the table of the second outbox.
func (s *scene) tableB() *outboxsql.Table {
	s.Helper()
	table, err := s.source.Outboxes[1].Fitting(s.Context(), s.sql)
	s.must(err)
	return table
}

// servers returns the scene's server, the same one before a restart, and one at another address.
func (s *scene) servers() (here, restarted, elsewhere owner.Server) {
	s.Helper()
	here, err := owner.Read(s.Context(), s.sql)
	s.must(err)
	restarted = here
	restarted.Started = here.Started.Add(-time.Hour)
	elsewhere = restarted
	elsewhere.Address = "another"
	return here, restarted, elsewhere
}

func TestASourceWhoseSlotIsStillHereIsANeighbour(t *testing.T) {
	t.Parallel()
	s := newScene(t, "wal")
	s.exec("INSERT INTO b VALUES ('" + uuid(1) + "')")
	s.store("B", "former/public.b/"+uuid(1), hour(1))
	here, restarted, _ := s.servers()
	slot := fmt.Sprint("former_", here.OID)
	s.exec("SELECT pg_create_logical_replication_slot('" + slot + "', 'pgoutput', temporary => true)")
	checkpoints, err := publish.OpenCheckpoints(t.Context(), s.conn, 1, jetstream.MemoryStorage)
	s.must(err)
	_, err = checkpoints.Load(t.Context(), "former")
	s.must(err)

	for name, c := range map[string]struct {
		kind, ownSlot, itsSlot string
		itsDatabase            uint32
		itsServer              owner.Server
		neighbour              bool
	}{
		"its slot is here":                  {"wal", "own", slot, here.OID, here, true},
		"the server has restarted":          {"wal", "own", slot, here.OID, restarted, true},
		"its slot is gone":                  {"wal", "own", "gone", here.OID, here, false},
		"its slot was in another database":  {"wal", "own", slot, here.OID + 1, here, false},
		"our slot only has the same name":   {"wal", slot, slot, here.OID, restarted, false},
		"both name one slot":                {"wal", slot, slot, here.OID, here, true},
		"polling does not use its own name": {"poll", slot, slot, here.OID, restarted, true},
	} {
		s.source.Config.Source.Kind, s.source.Slot.Slot = c.kind, c.ownSlot
		cp := &publish.Checkpoint{Identity: publish.Identity{DatabaseOID: c.itsDatabase, Slot: c.itsSlot}, Server: c.itsServer.Encode()}
		if got, err := s.HasSlotHere(t.Context(), s.sql, cp, &here); got != c.neighbour || err != nil {
			t.Errorf("%s: it is a neighbour: %t (%v)", name, got, err)
		}
	}

	s.source.Config.Source.Kind, s.source.Slot.Slot = "wal", "own"
	for itsSlot, refused := range map[string]bool{slot: false, "gone": true} {
		identity := publish.Identity{SystemID: "1", DatabaseOID: here.OID, Database: here.Database, Slot: itsSlot}
		s.must(checkpoints.Save(t.Context(), slotlock.None, &publish.Checkpoint{Source: "former", Identity: identity, Server: here.Encode()}))
		s.wantRefusalIf(refused, formerSource, "with slot "+itsSlot)

		for name, renamed := range map[string]bool{"former": false, "app": true} {
			s.source.Config.Source.Name = name
			if err := s.CheckName(t.Context(), identity); (err != nil) != renamed {
				t.Errorf("source %s reads that slot: %v", name, err)
			}
		}
		s.source.Config.Source.Name = "app"
	}
}

func TestAPollingSourceIsNotSucceededUnasked(t *testing.T) {
	t.Parallel()
	s := newScene(t, "poll")
	s.createBucket()
	s.put(parking.PolledKey("former"), "")
	here, restarted, elsewhere := s.servers()
	alike := s.tableB().Polling(false).Mapping()
	const different = `{"published":"done_at"}`
	former := func(mapping string, server owner.Server, running bool) {
		server.Stopped = !running
		s.putJSON(parking.MappingKey("former", "public.b"), map[string]string{"mapping": mapping})
		s.putJSON(parking.OwnerKey("former"), struct {
			owner.Server
			At time.Time `json:"at"`
		}{server, time.Now().Add(time.Hour)})
	}

	// At first, the stream has no event of the former source.
	former(alike, here, false)
	s.wantRefusalIf(false, formerSource, "nothing was published")
	s.exec("INSERT INTO b (id, sent_at) VALUES ('" + uuid(1) + "', now())")
	s.wantRefusalIf(true, formerSource, "a row is marked")
	s.exec("UPDATE b SET sent_at = NULL")
	s.store("B", "of another publisher", byPolling)
	s.wantRefusalIf(true, formerSource, "the stream has had a message")
	former(alike, elsewhere, false)
	s.wantRefusalIf(false, formerSource, "it has polled another server")
	s.put(parking.StreamRecordKey("former", "B"), `{"mark":{"seq":1,"msg_id":"former/public.c/`+uuid(1)+`"}}`)
	s.wantRefusalIf(false, formerSource, "its last event is of another table")

	s.store("B", "former/public.b/"+uuid(1), byPolling)
	for name, c := range map[string]struct {
		kind, mapping    string
		server           owner.Server
		running, refused bool
	}{
		"it takes other rows":               {"poll", different, here, false, false},
		"a slot would take all rows":        {"wal", different, here, false, true},
		"its mapping is not known":          {"poll", "", here, false, true},
		"it runs beside this source":        {"poll", "", here, true, false},
		"it runs on another server":         {"poll", alike, elsewhere, true, false},
		"it has stopped on another server":  {"poll", alike, elsewhere, false, true},
		"it ran until the server restarted": {"poll", alike, restarted, true, true},
	} {
		s.source.Config.Source.Kind = c.kind
		former(c.mapping, c.server, c.running)
		s.wantRefusalIf(c.refused, formerSource, name)
	}

	s.put(parking.IDsKey("former", "public.b"), `{"table":"public.b"}`)
	s.deleteRecord(parking.PolledKey("former"))
	s.wantRefusalIf(false, formerSource, "an operator has deleted its record of polling")

	s.put(parking.PolledKey("former"), "")
	former(alike, here, false)
	s.must(s.js.DeleteStream(t.Context(), "B"))
	s.wantRefusalIf(false, formerSource, "a developer has deleted the stream and the marks")
}

func TestOnlyADistinctiveKeyShowsAFormerSource(t *testing.T) {
	t.Parallel()
	s := newScene(t, "wal")
	keyOf := func(id string) string {
		keys, err := outboxsql.KeysOf(t.Context(), s.sql, s.tableB(), []string{id})
		s.must(err)
		return keys[0]
	}
	// Each case has message ids of its own, because a stream remembers those of purged messages.
	only := func(msgIDs ...string) {
		s.must(s.stream("B").Purge(t.Context()))
		for _, msgID := range msgIDs {
			s.store("B", msgID, hour(1))
		}
	}
	s.exec("ALTER TABLE b ALTER id TYPE bigint USING 0; INSERT INTO b VALUES (1), (2), (3)")

	only("former/public.b/1@5")
	s.wantRefusalIf(false, formerSource, "a tenant has a row with that number from another time")
	only("former/public.b/" + keyOf("1"))
	s.wantRefusalIf(true, formerSource, "the number and the time match")
	only("another/public.b/word@5", "former/public.b/"+keyOf("2"))
	s.wantRefusalIf(true, formerSource, "a neighbour has ids of another type")

	only("another/public.b/9@5", "former/public.b/"+keyOf("3"))
	s.exec("SET ROLE pg_monitor")
	s.wantRefusalIf(false, formerSource, "the role may not read the table")
	only("former/public.b/9@5")
	s.wantRefusalIf(false, formerSource, "the role may not read the table, and there is one other source")
	s.exec("RESET ROLE")

	long := strings.Repeat("long", 50)
	s.exec("ALTER TABLE b ALTER id TYPE text; INSERT INTO b VALUES ('" + long + "')")
	only("another/public.b/9", "former/public.b/"+keyOf(long))
	s.wantRefusalIf(true, formerSource, "the id is too long for a list")

	s.reconfigure("published:", `columns: {created_at: ""}, published:`)
	only("former/public.b/" + keyOf("1"))
	s.wantRefusalIf(false, formerSource, "every tenant has a row with that number")
}
