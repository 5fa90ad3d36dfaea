package migrations_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
	"github.com/tidegate-cdc/tidegate/router"
)

const traceparent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"

func TestEmitWritesTheEventInTheCallersTransaction(t *testing.T) {
	url := testkit.SharedPostgres(t).Database(t)
	up(t, url, migrations.Options{})
	conn := connect(t, url)
	id := query[string](t, conn, `SELECT tidegate.emit('order', '4711', 'OrderPaid', '{"total": 4999}', 3, 2, '{"tenant": "acme"}', '`+traceparent+`')::text`)
	const row = `SELECT concat_ws(' ', id, aggregate_type, aggregate_id, event_type, aggregate_version, payload, headers, traceparent) FROM outbox`
	want := id + ` order 4711 OrderPaid 3 {"total": 4999} {"tenant": "acme", "Schema-Version": "2"} ` + traceparent
	if got := query[string](t, conn, row); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	exec(t, conn, "TRUNCATE outbox")
	exec(t, conn, "BEGIN; SELECT tidegate.emit('order', '4711', 'OrderPaid', '{}'); ROLLBACK")
	// A driver may send JSON null or an empty text for a missing value.
	exec(t, conn, "SELECT tidegate.emit('order', '1', 'OrderForgotten', NULL, headers => 'null', traceparent => '', schema_version => NULL, id => NULL)")
	if got := query[string](t, conn, "SELECT format('%s %s %s', payload IS NULL, headers, traceparent IS NULL) FROM outbox"); got != `t {"Schema-Version": "1"} t` {
		t.Errorf("without optional values: %s", got)
	}
}

func TestEmitRefusesUnpublishableEvents(t *testing.T) {
	url := testkit.SharedPostgres(t).Database(t)
	up(t, url, migrations.Options{})
	conn := connect(t, url)
	for args, code := range map[string]string{
		`'', '1', 'a', '{}'`:                                "22023",
		`'order', NULL, 'a', '{}'`:                          "22023",
		`'order', '1', '', '{}'`:                            "22023",
		`'order', '1', 'a', to_jsonb(repeat('x', 1047550))`: "54000",
		`'order', '1', 'a', to_jsonb(repeat('x', 990000)), headers => jsonb_build_object('a', repeat('x', 60000))`: "54000",
		`'order', '1', 'a', '{}', headers => jsonb_build_object('a', repeat('x', 65000))`:                          "54000",
		`'order', '1', 'a', '{}', headers => jsonb_build_object('a', repeat('%', 22000))`:                          "54000",
		`'order', '1', 'a', '{}', headers => jsonb_build_object('a', repeat('"', 33000))`:                          "54000",
		`'order', repeat('x', 3828), 'a', '{}'`:                                                                    "54000",
		`'order', repeat('.', 1300), 'a', '{}'`:                                                                    "54000",
		`'order', repeat(chr(133), 650), 'a', '{}'`:                                                                "54000",
		`'order', '1', 'a', '{}', headers => '["a"]'`:                                                              "22023",
		`'order', '1', 'a', '{}', traceparent => '4bf92f3577b34da6a3ce929d0e0e4736'`:                               "22023",
		`'order', '1', 'a', '{}', traceparent => '00-` + fmt.Sprintf("%032d-%016d", 0, 1) + `-01'`:                 "22023",
	} {
		_, err := conn.Exec(t.Context(), "SELECT tidegate.emit("+args+")")
		var refused *pgconn.PgError
		if !errors.As(err, &refused) || refused.Code != code || refused.Hint == "" {
			t.Errorf("emit(%s): %v", args, err)
		}
	}
	exec(t, conn, "SELECT tidegate.emit('order', '1', 'a', to_jsonb(repeat('x', 1047500)))")
	exec(t, conn, "SELECT tidegate.emit('order', repeat('x', 3827), 'a', '{}', headers => jsonb_build_object('a', repeat('%', 20000)))")
}

func TestUpCorrectsAReleasedEmit(t *testing.T) {
	c := databaseAfter(t, released(t, "release0130"))
	c.want(names(up(t, c.url, migrations.Options{}).Applied), "place_in_degrees emit_headers")
	c.want(states(t, c.url), allApplied)
	const emit = `SELECT tidegate.emit('order', '1', 'a', '{}', schema_version => -2147483648, headers => jsonb_build_object('a', repeat('"', %d)))`
	c.exec(fmt.Sprintf(emit, 32745))
	if size := query[int](t, c.conn, "SELECT octet_length(headers::text) FROM outbox"); size > 65535 {
		t.Errorf("the headers have %d bytes", size)
	}
	if _, err := c.conn.Exec(t.Context(), fmt.Sprintf(emit, 32746)); err == nil {
		t.Error("longer headers are accepted")
	}
}

// TestEmitRefusesTheHeadersThatTheBridgeParks compares the errors of tidegate.emit with those of the bridge's router.
func TestEmitRefusesTheHeadersThatTheBridgeParks(t *testing.T) {
	url := testkit.SharedPostgres(t).Database(t)
	up(t, url, migrations.Options{})
	conn := connect(t, url)
	table := &event.Table{Name: "public.outbox", Kind: event.KindEvent}
	route, err := router.New(router.Config{Source: "app", Table: table, Subject: "a", Format: "cloudevents"}) // emit does not know the format
	if err != nil {
		t.Fatal(err)
	}
	names := []string{"", "a b", "Nats-Rollup", "nats-x", "TIDEGATE-Id", "ce-type", "CE-", "ce", "natsy", "Zürich", "x-ce-type", "Content-Type"}
	for b := byte(1); b < 0x7f; b++ {
		names = append(names, "a"+string(b))
	}
	for _, name := range names {
		var headers string
		if err := conn.QueryRow(t.Context(), "SELECT jsonb_build_object($1::text, 'v')::text", name).Scan(&headers); err != nil {
			t.Fatal(err)
		}
		_, refused := conn.Exec(t.Context(), "SELECT tidegate.emit('order', '1', 'a', '{}', headers => $1)", headers)
		parked := route.Fill(&event.Message{}, &event.Event{Table: table, Headers: []byte(headers)}, nil)
		if (refused != nil) != (parked != nil || name == `a\`) { // the router encodes a backslash
			t.Errorf("header %q: emit returns %v, the router %v", name, refused, parked)
		}
	}
	if _, err := conn.Exec(t.Context(), `SELECT tidegate.emit('order', '1', 'a', '{}', headers => '{"a": 1}')`); err == nil {
		t.Error("a header that is a number is accepted")
	}
}

func TestEmitNeedsOnlyInsertPrivilege(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	url := pg.Database(t)
	up(t, url, migrations.Options{})
	conn := connect(t, url)
	exec(t, conn, "DROP ROLE IF EXISTS emitter; CREATE ROLE emitter; SET ROLE emitter")
	const emit = "SELECT tidegate.emit('order', '1', 'a', '{}')"
	var refused *pgconn.PgError
	if _, err := conn.Exec(t.Context(), emit); !errors.As(err, &refused) || refused.Code != "42501" {
		t.Errorf("without the INSERT privilege: %v", err)
	}
	exec(t, conn, "RESET ROLE; GRANT INSERT ON outbox TO emitter; SET ROLE emitter; "+emit)
}
