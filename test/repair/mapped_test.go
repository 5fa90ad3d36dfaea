package repair_test

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

const mappedOutbox = `{table: public.Out, stream: OUTBOX, order_by: At, only: {Queue: "it's"}, published: {column: State, pending: NEW, done: SENT},
  columns: {id: Id, payload: Body, created_at: At, aggregate_type: {value: order}, aggregate_id: {column: Body, path: key}}}`

// takeOver starts a bridge on a table in which another relay has left the rows a and c pending.
func takeOver(t *testing.T, mode env.Mode, outboxes string) (*env.System, *testkit.Process) {
	t.Helper()
	config := regexp.MustCompile(`outboxes: .*`).ReplaceAllLiteralString(env.Config, "outboxes: ["+outboxes+"]")
	if !mode.Polls() {
		config += "slot: {snapshot: publish}\n"
	}
	s := env.New(t, env.Options{
		Mode: mode, Config: config, Postgres: []testkit.PGOption{testkit.Conf("max_slot_wal_keep_size", "1MB")},
		Setup: `CREATE TABLE "Out" ("Id" text PRIMARY KEY, "State" text DEFAULT 'NEW', "At" bigint DEFAULT 1000 * extract(epoch FROM now()),
			"Queue" text DEFAULT 'it''s', "Body" text DEFAULT '{"key": 1}');
		INSERT INTO "Out" VALUES ('a', 'NEW', 1), ('sent', 'SENT', 2), ('c', 'NEW', 3), ('failed', 'FAILED', 4);
		INSERT INTO "Out" VALUES ('foreign', 'NEW', 5, 'other', 'no JSON')`,
	})
	s.AcceptTakeover(t)
	p := s.Start(t)
	if mode.Polls() {
		p.WaitLog(t, time.Minute, "events may be published out of order")
	}
	wantIDs(t, s, 1, "a c")
	return s, p
}

// wantIDs waits for messages, and checks that the stream has these ids from a sequence to its end.
func wantIDs(t *testing.T, s *env.System, from uint64, ids string) {
	t.Helper()
	testkit.Eventually(t, time.Minute, func() bool { return stored(s) >= from+uint64(strings.Count(ids, " ")) }, "%s are stored", ids)
	stream, err := s.JS.Stream(t.Context(), env.Stream)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for seq := from; seq <= stream.CachedInfo().State.LastSeq; seq++ {
		m, err := stream.GetMsg(t.Context(), seq)
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, m.Header.Get(event.HeaderID))
	}
	if strings.Join(got, " ") != ids {
		t.Fatalf("stored %v, want %s", got, ids)
	}
}

func TestRepairOfAMappedTableLeavesOutWhatAnotherRelayPublished(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			s, p := takeOver(t, mode, mappedOutbox)
			testkit.Exec(t, s.URL, `INSERT INTO "Out" ("Id", "At") VALUES ('d', 6), ('e', 7)`)
			wantIDs(t, s, 3, "d e")
			testkit.Exec(t, s.URL, `INSERT INTO "Out" ("Id", "Body") VALUES ('f', '{"key": 2}')`)
			wantIDs(t, s, 5, "f")
			env.Stop(t, p)
			testkit.Exec(t, s.URL, `UPDATE "Out" SET "State" = 'SENT' WHERE "State" = 'NEW'`)
			s.Start(t) // a later start must not take these for rows of the other relay
			if out := run(t, s, 0, "verify", "--all"); !regexp.MustCompile(`(?s)5 rows.*not taken over +2.*excluded +1`).MatchString(out) {
				t.Error(out)
			}
			s.RecordLost(uint64(deleteEveryNth(t, s, 2))) // so that stored remains the last sequence
			run(t, s, 0, "verify", "--repair", "--all")
			wantIDs(t, s, 6, "c e")
			run(t, s, 0, "replay", "--redeliver", "--aggregate", "order/2")
			wantIDs(t, s, 8, "f")
		})
	}
}

func TestLostSlotOfAMappedTableIsReplayedInTheOrderOfStatements(t *testing.T) {
	t.Parallel()
	s, p := takeOver(t, env.Slot, mappedOutbox+", {table: public.outbox, stream: OUTBOX, rows: deleted}")
	p.WaitLog(t, time.Minute, "initial copy complete")
	p.Kill(t)
	testkit.Exec(t, s.URL, `INSERT INTO "Out" ("Id", "Queue") VALUES ('foreign too', NULL);
		INSERT INTO "Out" ("Id", "State") VALUES ('z', 'SENT'); INSERT INTO "Out" ("Id") VALUES ('y'); INSERT INTO "Out" ("Id") VALUES ('x')`)
	testkit.Exec(t, s.URL, `CLUSTER "Out" USING "Out_pkey"`) // reverses their order on disk
	s.LoseSlot(t)
	if out := run(t, s, 0, "replay", "--missing", "--all"); !strings.Contains(out, "left out: public.outbox") {
		t.Error(out)
	}
	wantIDs(t, s, 3, "z y x")
}

func TestExplainTellsRowsOfTheOldRelayFromRemovedMessages(t *testing.T) {
	t.Parallel()
	for mode, failed := range map[env.Mode]string{env.Slot: "done_before", env.Mark: "excluded"} {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			s, p := takeOver(t, mode, mappedOutbox)
			want := func(id, state, detail string) {
				t.Helper()
				if out := run(t, s, 0, "explain", id, "--json"); !strings.Contains(out, `"state": "`+state+`"`) || !strings.Contains(out, detail) {
					t.Errorf("%s: want %s, %s:\n%s", id, state, detail, out)
				}
			}
			want("sent", "done_before", "marked as published before tidegate")
			want("failed", failed, "neither pending nor done")
			env.Stop(t, p)
			testkit.Exec(t, s.URL, `UPDATE "Out" SET "State" = 'SENT' WHERE "State" = 'NEW'`)
			want("a", "published", "sequence 1")
			stream, err := s.JS.Stream(t.Context(), env.Stream)
			if err == nil {
				err = stream.DeleteMsg(t.Context(), 1)
			}
			if err != nil {
				t.Fatal(err)
			}
			s.RecordLost(1)
			if out := run(t, s, 0, "explain", "a"); strings.Contains(out, "done_before") { // it is older than "sent", but was pending
				t.Error(out)
			}
			want("sent", "done_before", "")
		})
	}
}
