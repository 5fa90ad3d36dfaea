package acceptance_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const (
	rollupID = "11111111-1111-4111-8111-111111111111"
	goodRow  = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', 'o1', 'placed', '{}')"
)

// TestRowThatCannotBePublishedIsParked checks that the reason is stored with the row, that other aggregates continue, and that a
// retry publishes the row after the cause is fixed.
func TestRowThatCannotBePublishedIsParked(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		insert string   // of a row with the id $1
		change change   // under which it cannot be published
		reason []string // parts of the reason that is stored with the row
		fix    change   // under which it can be published
		nats   []testkit.NATSOption
	}{
		"above max_payload": {
			insert: "INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload) VALUES ($1, 'order', 'big', 'placed', to_jsonb(repeat('x', 1100000)))",
			reason: []string{"headers and body has 1100", "1048576", "max_payload"},
			nats:   []testkit.NATSOption{testkit.NATSMaxPayload(4 << 20)},
		},
		"above publish.max_row": {
			insert: "INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload) VALUES ($1, 'order', 'big', 'placed', to_jsonb(repeat('x', 100000)))",
			change: change{"TIDEGATE_PUBLISH_MAX_ROW": "64KiB"},
			reason: []string{"100", "65536", "max_row"},
		},
		"a header that would purge the stream": {
			insert: `INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, headers) VALUES ($1, 'order', 'o1', 'placed', '{"Nats-Rollup": "all"}')`,
			fix:    outboxes(`[{"table": "public.outbox", "columns": {"headers": ""}}]`),
			reason: []string{"column headers", `"Nats-Rollup"`},
		},
		"headers that are no object": {
			insert: `INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, headers) VALUES ($1, 'order', 'o1', 'placed', '["a"]')`,
			fix:    outboxes(`[{"table": "public.outbox", "columns": {"headers": ""}}]`),
			reason: []string{"column headers", "not a JSON object"},
		},
		"an aggregate id of 10 kB": {
			insert: "INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type) VALUES ($1, 'order', repeat('a', 10000), 'placed')",
			reason: []string{"subject has 100"},
			fix:    outboxes(`[{"table": "public.outbox", "subject": "outbox.{aggregate_type}.{partition:8}"}]`),
		},
		"a required column that is null": {
			insert: "INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, kind) VALUES ($1, 'order', 'o1', 'placed', NULL)",
			change: outboxes(`[{"table": "public.outbox", "columns": {"event_type": "kind"}}]`),
			reason: []string{"column kind", "null"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := sharedSystem(t)
			testkit.Exec(t, s.url, "ALTER TABLE outbox ADD COLUMN headers jsonb, ADD COLUMN kind text DEFAULT 'placed'")
			s.runOnce(t)
			p := s.startWith(t, tc.change)
			s.awaitStored(t, 20*time.Second)
			testkit.Exec(t, s.url, tc.insert, rollupID)
			row := s.awaitParked(t, 1)[0]
			if row.Table != "public.outbox" || row.ID != rollupID {
				t.Errorf("parked is %s of %s", row.ID, row.Table)
			}
			reason := row.Reason
			for _, part := range tc.reason {
				if !contains(reason, part) {
					t.Errorf("the reason does not name %q: %s", part, reason)
				}
			}
			testkit.Exec(t, s.url, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('order', 'other', 'placed')")
			testkit.Eventually(t, 20*time.Second, func() bool { return s.messages(t) == uint64(s.rows(t)-1) }, "the other aggregates continue")
			stop(t, p)
			if tc.nats != nil {
				s.nats.Reconfigure(t, tc.nats...)
			}
			s.wantOutput(t, "Asked to retry", "parked", "retry", "--all", "--timeout", "0")
			s.wantRecovery(t, tc.fix)
		})
	}
}

// The stored reason says "headers and body has", because those words are a stored format. No person has to read them.
func TestTooLargeMessageIsDescribedInReadableWords(t *testing.T) {
	t.Parallel()
	s := sharedSystem(t)
	p := s.start(t)
	testkit.Exec(t, s.url, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', 'big', 'placed', to_jsonb(repeat('x', 1100000)))")
	row := s.awaitParked(t, 1)[0]
	wantReadable := func(what, text string) {
		t.Helper()
		if !contains(text, "the message has 1100") || contains(text, "body has") {
			t.Errorf("%s says:\n%.3000s", what, text)
		}
	}

	for _, args := range [][]string{{"explain", row.ID}, {"parked", "retry", "--all"}} {
		_, output := s.bin.Run(t, time.Minute, testkit.Call{Args: args, Config: s.config})
		wantReadable(args[0], output)
	}
	p.WaitLog(t, time.Minute, "retry failed")
	wantReadable("the log", p.Log())
}

// confirmedSlot returns the LSN up to which the slot of a shared system is confirmed.
func (s *system) confirmedSlot(t *testing.T) decoder.LSN {
	t.Helper()
	return parseLSN(t, testkit.Value[string](t, s.url, "SELECT confirmed_flush_lsn::text FROM pg_replication_slots WHERE slot_name = current_database()"))
}

func parseLSN(t *testing.T, text string) decoder.LSN {
	t.Helper()
	l, err := decoder.ParseLSN(text)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// TestAnyIDIsOneDecodableSubjectToken checks that the subject has three tokens for any aggregate, and that subject and headers can
// be decoded to the original values.
func TestAnyIDIsOneDecodableSubjectToken(t *testing.T) {
	t.Parallel()
	s := sharedSystem(t)
	p := s.start(t)
	ids := []string{"a b", " edge ", "a.b", ".", "*", ">", "a.*.>", "$SYS", "$", "", "%", "%20", "ünï", "日本", "a\tb\nc", "a\x7f", strings.Repeat("x", 200), "-", "_INBOX"}
	for _, id := range ids {
		testkit.Exec(t, s.url, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('order', $1, $1)", id)
		testkit.Exec(t, s.url, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ($1, 'o', 'placed')", id)
	}
	s.awaitStored(t, 20*time.Second)
	stop(t, p)
	s.wantClean(t)
	stored := s.readStream(t, "OUTBOX")
	for i, id := range ids {
		byID, byType := stored[2*i], stored[2*i+1]
		wantToken(t, byID.Subject, 2, id)
		wantToken(t, byType.Subject, 1, id)
		wantHeader(t, byID, "Tidegate-Aggregate-Id", id)
		wantHeader(t, byID, "Tidegate-Event-Type", id)
		wantHeader(t, byType, "Tidegate-Aggregate-Type", id)
	}
}

// TestPayloadBytesAreUntouched checks that numbers keep their digits, and that JSON scalars and SQL NULL are preserved.
func TestPayloadBytesAreUntouched(t *testing.T) {
	t.Parallel()
	s := sharedSystem(t)
	testkit.Exec(t, s.url, `ALTER TABLE outbox DROP COLUMN payload;
		CREATE TABLE outbox_text (LIKE outbox INCLUDING ALL); CREATE TABLE outbox_bytes (LIKE outbox INCLUDING ALL);
		ALTER TABLE outbox ADD COLUMN payload json; ALTER TABLE outbox_text ADD COLUMN payload text; ALTER TABLE outbox_bytes ADD COLUMN payload bytea;
		CREATE TABLE outbox_jsonb (LIKE outbox_text INCLUDING ALL); ALTER TABLE outbox_jsonb ALTER COLUMN payload TYPE jsonb USING payload::jsonb`)
	c := outboxes(`[{"table": "public.outbox", "subject": "t.json.{aggregate_id}"}, {"table": "public.outbox_jsonb", "subject": "t.jsonb.{aggregate_id}"},
		{"table": "public.outbox_text", "subject": "t.text.{aggregate_id}"}, {"table": "public.outbox_bytes", "subject": "t.bytes.{aggregate_id}"}]`)
	s.grant(t, c)
	p := s.startWith(t, c)
	const number = "1234567890123456789012345678901234567890"
	values := map[string][]string{
		"outbox":       {"1", "true", "null", `"text"`, `{ "b" : 1,  "a": 1.10,  "a": 2 }`, number, number + ".50", "-0", "1e400", `"\u00fc\n"`, "[]"},
		"outbox_jsonb": {"1", "true", "null", `"text"`, `{"b": 1, "a": 1.10}`, number, number + ".50", `"ü\n"`, "[]"},
		"outbox_text":  {"", " ", "null", "not json\n", "ü"},
		"outbox_bytes": {`\x`, `\x00ff0a`, `\x` + strings.Repeat("ab", 1000)},
	}
	rows := 0
	for table, list := range values {
		for _, v := range list {
			testkit.Exec(t, s.url, "INSERT INTO "+table+" (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', 'o', 'placed', '"+v+"')")
		}
		testkit.Exec(t, s.url, "INSERT INTO "+table+" (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', 'o', 'placed', NULL)")
		rows += len(list) + 1
	}
	testkit.Eventually(t, 20*time.Second, func() bool { return s.messages(t) >= uint64(rows) }, "every row is stored")
	stop(t, p)
	byID := map[string]message{}
	for _, m := range s.readStream(t, "OUTBOX") {
		byID[m.header("Nats-Msg-Id")] = m
	}
	for table := range values {
		text := "payload::text"
		if table == "outbox_bytes" {
			text = "encode(payload, 'escape')"
		}
		for _, row := range s.query(t, "SELECT id::text, coalesce("+text+", ''), (payload IS NULL)::text FROM "+table) {
			m, ok := byID["app/public."+table+"/"+row[0]]
			body := string(m.Data)
			if table == "outbox_bytes" {
				body = escaped(m.Data)
			}
			if !ok || body != row[1] || (m.header("Tidegate-Null") == "1") != (row[2] == "true") {
				t.Errorf("%s: the message holds %.60q (null %q), the row %.60q (null %s)", table, body, m.header("Tidegate-Null"), row[1], row[2])
			}
		}
	}
}

// TestSameIdInTwoOutboxesIsTwoMessages checks that equal ids, as two bigserials produce them, do not make messages duplicates.
func TestSameIdInTwoOutboxesIsTwoMessages(t *testing.T) {
	t.Parallel()
	s := sharedSystem(t)
	testkit.Exec(t, s.url, "CREATE TABLE outbox2 (LIKE outbox INCLUDING ALL)")
	both := outboxes(`[{"table": "public.outbox"}, {"table": "public.outbox2"}]`)
	s.grant(t, both)
	p := s.startWith(t, both)
	for _, table := range []string{"outbox", "outbox2"} {
		testkit.Exec(t, s.url, "INSERT INTO "+table+" (id, aggregate_type, aggregate_id, event_type, payload) VALUES ($1, 'order', 'o', 'placed', to_jsonb($2::text))", rollupID, table)
	}
	testkit.Eventually(t, 20*time.Second, func() bool { return s.messages(t) >= 2 }, "the second row is stored")
	stop(t, p)
	stored := s.readStream(t, "OUTBOX")
	for i, table := range []string{"outbox", "outbox2"} {
		if id := stored[i].header("Nats-Msg-Id"); id != "app/public."+table+"/"+rollupID || string(stored[i].Data) != `"`+table+`"` {
			t.Errorf("message %d is %s with %s", i+1, id, stored[i].Data)
		}
	}
}
