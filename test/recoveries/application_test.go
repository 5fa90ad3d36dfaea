package recoveries_test

import (
	"fmt"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// outbox is a table of events. The payload of each row holds a number that no other row of the run has, so a message shows to which row
// it belongs, even if its id differs.
type outbox struct {
	name    string
	mapping string // further keys of its entry in outboxes
	columns string // for aggregate type, aggregate id, event type, payload, headers and, if it has one, the time
	payload string
	undated bool
}

const plainColumns = "aggregate_type, aggregate_id, event_type, payload, headers, created_at"

var (
	plainOutbox = outbox{name: "public.outbox", columns: plainColumns, payload: "payload"}
	quietOutbox = outbox{name: "public.quiet", columns: plainColumns, payload: "payload"}
)

const (
	quietSetup = "CREATE TABLE quiet (LIKE outbox INCLUDING ALL);"
	piers      = "public.piers"
	piersSetup = "CREATE TABLE piers (id int PRIMARY KEY, version int NOT NULL);"
)

func mappedOutbox(undated bool) (o outbox, setup string) {
	o = outbox{name: "public.messages", columns: "kind, entity, name, body, meta", payload: "body", undated: undated}
	columns := "id: number, aggregate_type: kind, aggregate_id: entity, event_type: name, payload: body, headers: meta"
	setup = "CREATE TABLE messages (number bigserial PRIMARY KEY, kind text NOT NULL, entity text NOT NULL, name text NOT NULL, body jsonb, meta jsonb, sent_at timestamptz);"
	if undated {
		columns += `, created_at: ""`
	} else {
		o.columns, columns, setup = o.columns+", added", columns+", created_at: added", setup+"ALTER TABLE messages ADD added timestamptz NOT NULL DEFAULT now();"
	}
	o.mapping = ", order_by: number, columns: {" + columns + "}"
	return o, setup
}

func (o outbox) id() string {
	if o.mapping != "" {
		return "number"
	}
	return "id"
}

func (o outbox) number() string { return "(" + o.payload + "->>'n')::int" }

// nature is what is special about a row.
type nature string

const (
	ordinary      nature = "ordinary"
	backdated     nature = "backdated"
	unpublishable nature = "unpublishable" // its headers are no object, so it is parked
)

// write commits each of count rows in its own transaction.
func (s *system) write(o outbox, count int, kind nature) {
	for range count {
		r := &row{number: len(s.rows) + 1, outbox: o, nature: kind}
		aggregate, headers := fmt.Sprint(r.number%3), "{}"
		if kind == unpublishable {
			aggregate, headers = "parked", "[1]"
		}
		values := fmt.Sprintf(`'order', '%s', 'e', '{"n": %d}', '%s'`, aggregate, r.number, headers)
		if kind == backdated {
			values += ", now() - interval '3 days'"
		} else if !o.undated {
			values += ", now()"
		}
		sql := fmt.Sprintf("INSERT INTO %s (%s) VALUES (%s) RETURNING %s::text", o.name, o.columns, values, o.id())
		if s.rowsDeleted && o == s.main {
			r.id = s.insertAndDelete(o, sql)
		} else {
			r.id = testkit.Value[string](s, s.URL, sql)
		}
		s.rows = append(s.rows, r)
	}
	s.tell("%d %s rows in %s, up to row %d", count, kind, o.name, len(s.rows))
}

func (s *system) insertAndDelete(o outbox, insert string) (id string) {
	conn := testkit.Connect(s, s.URL)
	defer conn.Close(s.Context())
	tx, err := conn.Begin(s.Context())
	s.must(err)
	s.must(tx.QueryRow(s.Context(), insert).Scan(&id))
	_, err = tx.Exec(s.Context(), "DELETE FROM "+o.name)
	s.must(err)
	s.must(tx.Commit(s.Context()))
	return id
}

// deleteSome deletes every fourth row, published or not.
func (s *system) deleteSome() {
	deleted := testkit.Column[string](s, s.URL, fmt.Sprintf("DELETE FROM %s WHERE %[2]s %% 4 = 0 RETURNING %[2]s::text", s.main.name, s.main.number()))
	s.tell("deleted rows %s", strings.Join(deleted, ", "))
}

// editTable inserts, updates and deletes rows of the published table. No key or version recurs, even after a restore.
func (s *system) editTable() {
	if s.table {
		testkit.Exec(s, s.URL, fmt.Sprintf(`DELETE FROM piers WHERE id = (SELECT min(id) FROM piers);
			UPDATE piers SET version = %[1]d WHERE id = (SELECT max(id) FROM piers); INSERT INTO piers VALUES (%[1]d, 0), (1000 + %[1]d, 0)`, len(s.rows)))
	}
}
