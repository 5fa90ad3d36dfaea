package earlier_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// wantRefusal checks a part of the reason why a start is refused, or with "" that it is not.
func (s *scene) wantRefusal(reason string) {
	s.Helper()
	err := s.CheckIDs(s.Context(), s.sql)
	if reason == "" {
		s.must(err)
	} else if err == nil || !strings.Contains(err.Error(), reason) {
		s.Fatalf("got %v, want a refusal with %q", err, reason)
	}
}

func (s *scene) deleteRecord(key string) {
	s.Helper()
	bucket, err := s.js.KeyValue(s.Context(), publish.ParkedBucket)
	s.must(err)
	s.must(bucket.Delete(s.Context(), key))
}

func TestRowsOfAFormerSourceAreNotPublishedAgain(t *testing.T) {
	t.Parallel()
	s := newScene(t, "wal")
	const renamed = `already published as source "former"`
	s.store("B", "another/public.b/"+uuid(9), hour(1))
	s.store("B", "app/public.b/"+uuid(8), hour(1))
	s.store("B", "neighbour/public.b/"+uuid(7), hour(1)) // the rows of several sources are looked up together
	for n := range 4 {
		s.store("B", "former/public.b/"+uuid(n), hour(1))
	}

	// The table is from a backup, which lacks the newest rows.
	s.exec("INSERT INTO b (id, aggregate_id) VALUES ('" + uuid(1) + "', 'of a tenant')")
	s.wantRefusal("")
	s.exec("UPDATE b SET aggregate_id = '1', aggregate_type = 'cart'")
	s.wantRefusal("")
	s.exec("UPDATE b SET aggregate_type = 'order'")
	s.wantRefusal(renamed)

	s.createBucket() // as tidegate remove leaves it
	s.wantRefusal("")
	ids := parking.IDsKey("former", "public.b")
	s.put(ids, `{"table":"public.b"}`)
	s.wantRefusal(renamed)
	s.deleteRecord(ids)
	s.wantRefusal("")

	s.put(parking.PolledKey("former"), "")
	s.wantRefusal(renamed)
	s.must(s.stream("B").Purge(t.Context()))
	s.put(parking.StreamRecordKey("former", "B"), `{"mark":{"seq":4,"msg_id":"former/public.b/`+uuid(1)+`"}}`)
	s.wantRefusal(renamed)
	s.deleteRecord(parking.PolledKey("former"))
	s.wantRefusal("")
}

func TestRowsOfAChangedTableAreNotPublishedAgain(t *testing.T) {
	t.Parallel()
	s := newScene(t, "wal")
	const renamed = "it was published as public.former"
	s.exec("INSERT INTO b VALUES ('" + uuid(1) + "')")
	s.store("B", "app/public.former/"+uuid(1), hour(1))
	s.wantRefusal(renamed)

	// From now on only the records show the past. Damage to that of the first outbox must hide nothing.
	s.must(s.stream("B").Purge(t.Context()))
	s.createBucket()
	ids, err := s.records().ReadIDs(t.Context())
	s.must(err)
	second, err := s.source.Outboxes[1].Fitting(t.Context(), s.sql)
	s.must(err)
	now, err := s.records().Under(slotlock.None).RecordIDs(t.Context(), s.sql, ids, s.source.Outboxes[1], second)
	s.must(err)
	s.wantRefusal("")
	s.put(parking.IDsKey("app", "public.a"), "garbage")
	s.wantRefusal("message ids of public.a")

	for reason, edit := range map[string]func(*missing.PublishedAs){
		renamed:                  func(was *missing.PublishedAs) { was.Table = "public.former" },
		"with the id column old": func(was *missing.PublishedAs) { was.Keys.ID.Name, was.Keys.ID.Number = "old", 9 },
		"the type of its id":     func(was *missing.PublishedAs) { was.Keys.ID.Type = pgtype.Int8OID },
	} {
		s.deleteRecord(parking.IDsKey("app", "public.b"))
		was := now
		edit(&was)
		record, err := json.Marshal(was)
		s.must(err)
		s.put(parking.IDsKey("app", was.Table), string(record))
		s.wantRefusal(reason)
		s.deleteRecord(parking.IDsKey("app", was.Table))
	}
}

func TestRowsWithAFormerMarkAreNotPublishedAgain(t *testing.T) {
	t.Parallel()
	s := newScene(t, "poll")
	s.createBucket()
	s.must(s.records().Under(slotlock.None).MarkPolled(t.Context()))
	s.put(parking.MappingKey("app", "public.b"), `{"mapping":"{\"published\":\"done_at\"}"}`)

	s.exec("ALTER TABLE b ADD done_at timestamptz; INSERT INTO b VALUES (gen_random_uuid())")
	s.wantRefusal("")
	s.exec("UPDATE b SET done_at = now()")
	s.wantRefusal("would be published again")
	s.exec("SET ROLE pg_monitor")
	s.wantRefusal("")
	s.exec("RESET ROLE; UPDATE b SET sent_at = now()")
	s.wantRefusal("")
	s.exec("UPDATE b SET sent_at = NULL; ALTER TABLE b DROP done_at")
	s.wantRefusal("")

	// The column stays, but another value means done.
	s.put(parking.MappingKey("app", "public.b"), `{"mapping":"{\"published\":\"status\",\"published.done\":\"SENT\"}"}`)
	s.exec("ALTER TABLE b ADD status text DEFAULT 'SENT'")
	s.reconfigure("published: sent_at", "published: {column: status, done: DONE}")
	s.wantRefusal("would be published again")
}

// A poller checks a single outbox when it opens that again. The others are still configured, so a row from a common template is no renaming.
func TestCheckOfOneOutboxKnowsTheOthers(t *testing.T) {
	t.Parallel()
	s := newScene(t, "poll")
	s.exec("INSERT INTO b VALUES ('" + uuid(1) + "')")
	s.store("B", "app/public.a/"+uuid(1), hour(1))

	described, err := s.source.Describe(t.Context(), s.sql)
	s.must(err)
	delete(described, "public.a")
	s.must(s.CheckIDsOf(t.Context(), s.sql, described))
}

func TestAStartSeesWhoseKeysAMigrationHasChanged(t *testing.T) {
	t.Parallel()
	s := newScene(t, "wal")
	before, err := s.source.Describe(t.Context(), s.sql)
	s.must(err)
	s.exec("ALTER TABLE a ADD note text; ALTER TABLE b ALTER id TYPE text")
	after, err := s.source.Describe(t.Context(), s.sql)
	s.must(err)

	changed := after.WithOtherKeysThan(before)
	if _, has := changed["public.b"]; !has || len(changed) != 1 {
		t.Errorf("%d outboxes have other keys, want only public.b", len(changed))
	}
}
