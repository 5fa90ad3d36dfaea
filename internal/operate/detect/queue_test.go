package detect_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestJobQueueIsNotTakenUnasked(t *testing.T) {
	t.Parallel()
	conn := testkit.Connect(t, testkit.SharedPostgres(t).PlainDatabase(t))
	messenger := func(queue string) string {
		return `CREATE TABLE messenger_messages (id bigserial PRIMARY KEY, body text, headers text, queue_name text, available_at timestamp, delivered_at timestamp);
			INSERT INTO messenger_messages (body, headers, queue_name) VALUES ('{}', '{}', '` + queue + `');`
	}
	const outbox = "CREATE TABLE outbox (id serial PRIMARY KEY, payload jsonb);"
	for _, c := range []struct {
		sql, want string
		named     []string
	}{
		{messenger("default"), "", nil},
		{messenger("async_events"), "", nil},
		{messenger("async_events"), "messenger_messages", []string{"messenger_messages"}},
		{messenger("outbox"), "messenger_messages", nil},
		{messenger("outbox") + outbox, "outbox", nil},
		{messenger("default") + outbox + "CREATE PUBLICATION tidegate FOR TABLE messenger_messages, outbox", "messenger_messages outbox", nil},
		{"CREATE TABLE messages (id serial PRIMARY KEY, queue text, payload jsonb, dispatched_at timestamptz)", "", nil},
		{"CREATE TABLE queue (id serial PRIMARY KEY, topic text, payload jsonb, processed_at timestamptz)", "", nil},
		{"CREATE TABLE event_queue (id serial PRIMARY KEY, event_type text, payload jsonb, published_at timestamptz)", "event_queue", nil},
	} {
		finds, skipped := search(t, conn, "DROP SCHEMA public CASCADE; CREATE SCHEMA public;"+c.sql, c.named...)
		var names []string
		for _, f := range finds {
			if names = append(names, strings.TrimPrefix(f.Table, "public.")); len(f.For(false).Questions) > 0 {
				t.Errorf("%s: asks about %s", c.sql, f.Table)
			}
		}
		if got := strings.Join(names, " "); got != c.want || got == "" && (len(skipped) != 1 || !strings.Contains(skipped[0].Reason, "job queue")) {
			t.Errorf("%s: takes %q, want %q; skips %v", c.sql, got, c.want, describe(nil, skipped))
		}
	}
}
