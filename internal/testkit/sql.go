package testkit

import (
	"context"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
)

// Connect returns a connection that is closed when the test ends.
func Connect(t testing.TB, url string) *pgx.Conn {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close(context.Background()) })
	return conn
}

// Exec runs one statement, or without arguments several as one transaction. Session settings may outlast the call.
func Exec(t testing.TB, url, sql string, args ...any) {
	t.Helper()
	conn := open.take(t, url)
	defer open.put(t, url, conn)
	if _, err := conn.Exec(t.Context(), sql, args...); err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
}

// Value returns the single value that a query returns.
func Value[T any](t testing.TB, url, sql string, args ...any) T {
	t.Helper()
	conn := open.take(t, url)
	defer open.put(t, url, conn)
	var value T
	if err := conn.QueryRow(t.Context(), sql, args...).Scan(&value); err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
	return value
}

// Column returns the values of a query's single column.
func Column[T any](t testing.TB, url, sql string, args ...any) []T {
	t.Helper()
	conn := open.take(t, url)
	defer open.put(t, url, conn)
	rows, err := conn.Query(t.Context(), sql, args...)
	if err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
	values, err := pgx.CollectRows(rows, pgx.RowTo[T])
	if err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
	return values
}

func dial(t testing.TB, url string) *pgx.Conn {
	t.Helper()
	config, err := pgx.ParseConfig(url)
	if err != nil {
		t.Fatal(err)
	}
	config.StatementCacheCapacity, config.DescriptionCacheCapacity = 0, 0 // tests change tables, which would invalidate the caches
	config.DefaultQueryExecMode = pgx.QueryExecModeDescribeExec
	if isPooler(config.Port) { // it may change the session between describing a statement and running it
		config.DefaultQueryExecMode = pgx.QueryExecModeExec
	}
	conn, err := pgx.ConnectConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

// open holds the tests' idle connections. A new connection costs the server 25 ms, and Eventually queries often.
var open = idle{conns: map[testing.TB]map[string][]*pgx.Conn{}}

// comparing holds the idle connections of comparisons. They are apart from open, so that no session setting of a test can hide a row.
var comparing = idle{conns: map[testing.TB]map[string][]*pgx.Conn{}}

type idle struct {
	mu    sync.Mutex
	conns map[testing.TB]map[string][]*pgx.Conn
}

// take returns a working connection: an idle one, or else a new one.
func (i *idle) take(t testing.TB, url string) *pgx.Conn {
	t.Helper()
	i.mu.Lock()
	if i.conns[t] == nil {
		i.conns[t] = map[string][]*pgx.Conn{}
		t.Cleanup(func() { i.forget(t) })
	}
	var conn *pgx.Conn
	if have := i.conns[t][url]; len(have) > 0 {
		conn, i.conns[t][url] = have[len(have)-1], have[:len(have)-1]
	}
	i.mu.Unlock()
	if conn != nil {
		if conn.Ping(t.Context()) == nil {
			return conn
		}
		_ = conn.Close(context.Background())
	}
	return dial(t, url)
}

func (i *idle) put(t testing.TB, url string, conn *pgx.Conn) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.conns[t] == nil || conn.IsClosed() || conn.PgConn().TxStatus() != 'I' {
		_ = conn.Close(context.Background())
		return
	}
	i.conns[t][url] = append(i.conns[t][url], conn)
}

func (i *idle) forget(t testing.TB) {
	i.mu.Lock()
	defer i.mu.Unlock()
	for _, conns := range i.conns[t] {
		for _, conn := range conns {
			_ = conn.Close(context.Background())
		}
	}
	delete(i.conns, t)
}

// CreateSlotSQL returns the statement that creates a slot by hand.
func CreateSlotSQL(name string) string {
	return "SELECT pg_create_logical_replication_slot('" + name + "', 'pgoutput')"
}
