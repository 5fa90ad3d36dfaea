package chaos_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/mirror"
	"github.com/tidegate-cdc/tidegate/internal/testkit/planted"
)

func TestOracleOfStreamAndInboxFails(t *testing.T) {
	s := planted.New(t)
	testkit.Exec(t, s.URL, appliedTable)
	right := []*nats.Msg{planted.Row(1), planted.Row(2), planted.Row(3)}
	applyStream := func(t testing.TB) {
		messages, err := audit.Messages(t.Context(), s.JS, env.Stream)
		if err != nil {
			t.Fatal(err)
		}
		testkit.Exec(t, s.URL, "DELETE FROM applied")
		for _, m := range messages {
			testkit.Exec(t, s.URL, "INSERT INTO applied (id, aggregate_type, aggregate_id) VALUES ($1, $2, $3)", m.ID, m.AggregateType, m.AggregateID)
		}
	}
	s.Store(t, env.Stream, right...)
	applyStream(t)
	t.Run("stream", func(t *testing.T) {
		s.CheckComparison(t, func(t testing.TB) { (&system{System: s.System, t: t}).checkEvents() })
	})
	t.Run("inbox", func(t *testing.T) {
		s.CheckComparison(t, func(t testing.TB) {
			applyStream(t)
			s.Store(t, env.Stream, right...)
			(&system{System: s.System, t: t}).checkEvents()
		})
	})
}

func TestOracleOfAMappedTableFails(t *testing.T) {
	s := planted.New(t)
	testkit.Exec(t, s.URL, mappedSetup+`INSERT INTO outbox (aggregate_type, aggregate_id, event_type) SELECT 'order', n, 'made' FROM generate_series(1, 20) AS n;
		INSERT INTO applied (id, subject) SELECT 'app/public.messages/' || id || '@1', 'outbox.shop.order.made.' || aggregate_id FROM ledger`)
	for _, c := range []struct{ change, reason string }{
		{"SELECT", ""},
		{"UPDATE applied SET subject = 'outbox.shop_order_made.1' WHERE n = 1", "1 of 20 events have a wrong subject"},
		{`DELETE FROM applied WHERE n = 1; UPDATE messages SET "Status" = 'Succeeded' WHERE "Id" = md5('10') || '-v2'`, "1 of 2 rows outside only"},
		{`DELETE FROM messages WHERE "Id" = md5('20') || '-v2'`, "2 of 2 rows outside only"},
	} {
		testkit.Exec(t, s.URL, c.change)
		testkit.CheckOracle(t, c.reason, func(t testing.TB) { (&system{System: s.System, t: t}).checkMapping() })
	}
}

func TestOracleOfDueTimesFails(t *testing.T) {
	s := planted.New(t)
	s.Store(t, env.Stream, planted.Row(1), planted.Row(2))
	testkit.Exec(t, s.URL, `ALTER TABLE outbox ADD published_at timestamptz;
		INSERT INTO outbox (seq, event_type) SELECT n, 'later' FROM generate_series(1, 5000) AS n;
		CREATE TABLE dues AS SELECT '1' AS id, now() + days * interval '1 day' AS due_at FROM unnest(ARRAY[1, -1]) AS days`)
	for _, c := range []struct{ change, reason string }{
		{"SELECT", ""},
		{"INSERT INTO dues VALUES ('2', now() + interval '1 day')", "^1 messages were early"},
		{"DELETE FROM dues WHERE id = '2'; UPDATE outbox SET published_at = now() WHERE seq = 9", "^0 messages were early, .* 4999 of 5000"},
	} {
		testkit.Exec(t, s.URL, c.change)
		testkit.CheckOracle(t, c.reason, func(t testing.TB) { (&system{System: s.System, t: t}).checkDue() })
	}
}

// storeChanges stores messages of the table plain, and returns a reader. Each is a marker, or an action, a key and the properties.
func storeChanges(t testing.TB, s planted.System, changes ...string) *mirror.Stream {
	var messages []*nats.Msg
	for i, change := range changes {
		m := nats.NewMsg("tables.plain")
		m.Header.Set(event.HeaderMsgID, fmt.Sprint("app/public.plain/", i))
		if words := strings.SplitN(change, " ", 3); len(words) == 1 {
			m.Header.Set(event.HeaderMarker, change)
			m.Data = fmt.Appendf(nil, `{"action": %q}`, change)
		} else {
			m.Header.Set(event.HeaderAggregateID, words[1])
			m.Data = fmt.Appendf(nil, `{"action": %q, "properties": %s}`, words[0], words[2])
		}
		messages = append(messages, m)
	}
	s.Store(t, tablesStream, messages...)
	return mirror.NewStream(s.JS, tablesStream)
}

func TestOracleOfVersionsFails(t *testing.T) {
	s := planted.New(t)
	testkit.Exec(t, s.URL, "CREATE TABLE versions AS SELECT 'plain' AS relation, 1 AS id, generate_series(1, 2) AS version")
	right := []string{
		"truncated", "snapshot_begin", `created 1 {"version": 1}`, `changed 1 {"version": 2}, "unchanged": ["note"]`, "removed 2 {}",
		`existing 3 {"version": 3}`, "snapshot_end",
	}
	for name, c := range map[string]struct {
		changes []string
		reason  string
	}{
		"right":             {right, ""},
		"lost and replaced": {slices.Delete(slices.Clone(right), 2, 3), "0 messages have version 1"},
		"outdated":          {append(right, `existing 1 {"version": 1}`), "an outdated or uncommitted state"},
		"uncommitted":       {append(right, `created 4 {"version": 4, "name": "rolled back"}`), "an outdated or uncommitted state"},
		"too little":        {right[1:], "nothing was truncated"},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.CheckOracle(t, c.reason, func(t testing.TB) {
				run := &tables{system: &system{System: s.System, t: t}, stream: storeChanges(t, s, c.changes...)}
				run.checkVersions()
				run.checkMessages("plain")
			})
		})
	}
}

func TestOracleOfMigrationsFails(t *testing.T) {
	s := planted.New(t)
	testkit.Exec(t, s.URL, "CREATE TABLE plain (id int PRIMARY KEY, origin text, note text); INSERT INTO plain VALUES (1, 'plain', 'new')")
	const older, newer = `created 1 {"origin": "plain", "note": "old"}`, `changed 1 {"origin": "plain", "note": "new"}`
	const differs, leaks = "the consumer of plain has", "has an unlisted column, or is not about plain"
	for name, c := range map[string]struct {
		changes []string
		reason  string
	}{
		"right":           {[]string{older, newer}, ""},
		"lost":            {[]string{older}, differs},
		"reordered":       {[]string{newer, older}, differs},
		"invented":        {[]string{older, newer, "created 2 null"}, differs},
		"unlisted column": {[]string{`created 1 {"other": 1}`, newer}, leaks},
		"unlisted value":  {[]string{`created 1 {"note": "` + secretText + `"}`, newer}, leaks},
		"another table":   {[]string{`created 1 {"origin": "layer"}`, newer}, leaks},
		"truncation":      {[]string{"truncated", newer}, leaks},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.CheckOracle(t, c.reason, func(t testing.TB) {
				run := &migrations{system: &system{System: s.System, t: t}, stream: storeChanges(t, s, c.changes...), relations: []*relation{{
					name: "plain", columns: []*column{{name: "origin"}, {name: "note"}},
					listed: map[string]string{"origin": "origin", "note": "note"}, everListed: map[string]bool{"origin": true, "note": true},
				}}}
				run.checkMessages()
				if difference := run.difference(); difference != "" {
					t.Error(difference)
				}
			})
		})
	}
}

func TestOracleOfMigratedOutboxesFails(t *testing.T) {
	s := planted.New(t)
	testkit.Exec(t, s.URL, "CREATE TABLE ledger AS SELECT n, 'edits' AS outbox, '1' AS aggregate FROM generate_series(1, 2) AS n")
	edit := func(id, version int, status string) *nats.Msg {
		const body = `{"event_version": %d, "geometry_status": %q, "geometry": {"coordinates": [1, 52]}, "properties": {"name": "building 1"}}`
		m := planted.With(planted.Row(1), "Nats-Msg-Id", fmt.Sprint("app/public.edits/", id))
		m.Data = fmt.Appendf(nil, body, version, status)
		return planted.With(m, event.HeaderAggregateID, "1")
	}
	first, second := edit(1, 1, "ok"), edit(2, 2, "ok")
	for reason, messages := range map[string][]*nats.Msg{
		"":                  {first, second},
		"1 events are miss": {first},
		"duplicates 1":      {first, second, edit(3, 2, "ok")},
		"extra 1":           {first, second, edit(3, -1, "ok")},
		"out of order 1":    {second, first},
		"does not describe": {first, edit(2, 2, "missing")},
	} {
		s.Store(t, env.Stream, messages...)
		testkit.CheckOracle(t, reason, func(t testing.TB) {
			(&ormApp{migrations: &migrations{system: &system{System: s.System, t: t}, stream: mirror.NewStream(s.JS, env.Stream)}}).compare()
		})
	}
}
