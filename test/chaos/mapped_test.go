package chaos_test

import (
	"fmt"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

const mappedOutbox = `{
  table: public.messages, order_by: %s, subject: "outbox.{column:Topic...}.{aggregate_id}",
  only: {Version: v1}, published: {column: Status, pending: Scheduled, done: Succeeded},
  columns: {
    id: Id, event_type: Name, created_at: Added, aggregate_type: {value: order},
    aggregate_id: {column: Content, path: Value.orderId}, payload: {column: Content, path: Value}, headers: {column: Content, path: Headers}}}`

// mappedSetup makes outbox a view of a framework's table, so the writers are the same in all variants. Every second hopeless row has
// invalid JSON. Every tenth row is followed by one of the same aggregate that belongs to another relay.
const mappedSetup = `
DROP TABLE outbox CASCADE;
CREATE TABLE messages ("Id" text PRIMARY KEY, "Version" varchar(20) NOT NULL, "Name" text NOT NULL, "Topic" text NOT NULL, "Content" text,
	"Added" timestamptz NOT NULL, "Status" varchar(50) NOT NULL DEFAULT 'Scheduled');
CREATE INDEX ON messages ("Added");
CREATE TABLE ledger (seq bigserial, id text, created_at timestamptz, aggregate_type text, aggregate_id text, topic text);
CREATE TABLE others (id text);
CREATE SEQUENCE hopeless;
CREATE VIEW outbox AS SELECT '' AS aggregate_type, '' AS aggregate_id, "Name" AS event_type, NULL::jsonb AS payload, NULL::jsonb AS headers
	FROM messages WHERE "Version" = 'v1';
CREATE FUNCTION record() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
	n bigint := nextval('ledger_seq_seq');
	id text := md5(n::text);
	added timestamptz := now() - interval '30 days';
	topic text := 'shop.order.' || NEW.event_type;
	content text := json_build_object('Headers', coalesce(NEW.headers, '{"attempt": 1}'),
		'Value', json_build_object('data', NEW.payload, 'orderId', NEW.aggregate_id));
BEGIN
	IF NEW.event_type <> '` + hopeless + `' THEN
		INSERT INTO ledger VALUES (n, id, added, NEW.aggregate_type, NEW.aggregate_id, topic);
	ELSIF nextval('hopeless') % 2 = 0 THEN
		content := '{"Value": {"orderId": ';
	END IF;
	INSERT INTO messages VALUES (id, 'v1', NEW.event_type, topic, content, added);
	IF n % 10 = 0 THEN
		INSERT INTO messages VALUES (id || '-v2', 'v2', NEW.event_type, topic, content, added);
		INSERT INTO others VALUES (id || '-v2');
	END IF;
	RETURN NEW;
END $$;
CREATE TRIGGER record INSTEAD OF INSERT ON outbox FOR EACH ROW EXECUTE FUNCTION record();
` + appliedTable

// byTime reports whether the mapped table has no sequence.
func (v variant) byTime() bool { return v.seed%3 == 1 }

func (v variant) mappedOptions() env.Options {
	o, order := env.Options{Setup: mappedSetup, Table: audit.Outbox(env.Source)}, "Added"
	if !v.byTime() {
		o.Setup, order = o.Setup+`ALTER TABLE messages ADD "Number" bigserial UNIQUE`, "Number"
	}
	o.Config = fmt.Sprintf(config, v.kind, v.replicas(), fmt.Sprintf(mappedOutbox, order))
	o.Table.Name, o.Table.CreatedAt = "public.messages", "created_at"
	return o
}

const appliedRows = "ledger l JOIN applied a ON l.id = substring(a.id FROM '([^/]*)@')"

// checkMapping checks that subjects have the dots of their topics, and that the rows of the other relay are as they were written.
func (s *system) checkMapping() {
	for what, query := range map[string]string{
		"events have a wrong subject":             "count(*) FILTER (WHERE a.subject <> concat_ws('.', 'outbox', topic, l.aggregate_id))] FROM " + appliedRows,
		"rows outside only are marked or deleted": `count(*) - count("Id")] FROM others LEFT JOIN messages ON "Id" = id AND "Status" = 'Scheduled'`,
	} {
		if n := testkit.Value[[]int64](s.t, s.URL, "SELECT ARRAY[count(*), "+query); n[0] == 0 || n[1] > 0 {
			s.t.Errorf("%d of %d %s", n[1], n[0], what)
		}
	}
}

// allowTies accepts any order of rows with the same time, where polling has nothing else to go by. Rows with different times must
// still be in order.
func (s *system) allowTies() {
	if s.kind == "poll" && s.byTime() {
		testkit.Exec(s.t, s.URL, `UPDATE ledger SET seq = place
			FROM (SELECT l.id, row_number() OVER (ORDER BY created_at, n) AS place FROM `+appliedRows+`) AS p WHERE p.id = ledger.id`)
	}
}
