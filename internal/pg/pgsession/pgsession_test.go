package pgsession_test

import (
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
	"github.com/tidegate-cdc/tidegate/slot"
)

func TestMain(m *testing.M) { testkit.Main(m) }

func connect(t *testing.T, url string) *pgx.Conn {
	t.Helper()
	conn, err := slot.ConnectSQL(t.Context(), slot.Config{URL: url, Slot: "test"}, "test")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close(t.Context()) })
	return conn
}

func exec(t *testing.T, conn *pgx.Conn, sql string) {
	t.Helper()
	if _, err := conn.Exec(t.Context(), sql); err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
}

func text(t *testing.T, conn *pgx.Conn, mode pgx.QueryExecMode, sql string) (s string) {
	t.Helper()
	if err := conn.QueryRow(t.Context(), sql, mode).Scan(&s); err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
	return s
}

func TestClientsOfOneSessionKeepTheirSettings(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	direct, from := pg.PlainDatabase(t), len(pg.Log())
	testkit.Exec(t, direct, `DO $$ BEGIN EXECUTE format('ALTER DATABASE %1$I SET standard_conforming_strings = off;
		ALTER DATABASE %1$I SET client_encoding = LATIN1; ALTER DATABASE %1$I SET DateStyle = German', current_database()); END $$`)
	pooled := testkit.PgBouncer(t, direct, "default_pool_size = 1")
	app := testkit.Connect(t, pooled)
	exec(t, app, `SET default_transaction_isolation = serializable; SET default_transaction_read_only = on; SET statement_timeout = '7s';
		SET bytea_output = escape; SET TimeZone = 'Asia/Tokyo'; SET search_path = tenant; SET ROLE pg_monitor`)
	before := text(t, app, pgx.QueryExecModeExec, testkit.SessionState)
	const view = `SELECT concat_ws(' ', current_user, length('ä\'), 'a'::bytea, to_timestamp(0), current_setting('search_path'),
		current_setting('transaction_isolation'), current_setting('transaction_read_only'), current_setting('statement_timeout'), repeat('.', 99999))`
	ours, reference := connect(t, pooled), connect(t, direct)
	for _, mode := range []pgx.QueryExecMode{pgx.QueryExecModeExec, pgx.QueryExecModeSimpleProtocol} {
		for _, step := range []string{"ping", "BEGIN", "COMMIT", "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY", "ROLLBACK"} {
			for _, conn := range []*pgx.Conn{ours, reference} {
				if step != "ping" {
					exec(t, conn, step)
				} else if err := conn.Ping(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			if got, want := text(t, ours, mode, view), text(t, reference, mode, view); got != want {
				t.Errorf("%v after %s: got %.120s, want %.120s", mode, step, got, want)
			}
		}
		for _, wrong := range []string{"SELECT 1/0", "not SQL"} {
			if err := ours.QueryRow(t.Context(), wrong, mode).Scan(nil); err == nil || !strings.Contains(err.Error(), "SQLSTATE") {
				t.Errorf("%s: %v", wrong, err)
			}
		}
		if after := text(t, app, pgx.QueryExecModeExec, testkit.SessionState); after != before || after == "" {
			t.Errorf("the application had %s, and has %s", before, after)
		}
	}

	var batch pgx.Batch
	var inBatch string
	batch.Queue(view).QueryRow(func(row pgx.Row) error { return row.Scan(&inBatch) })
	if err := pgsession.SendBatch(t.Context(), ours, &batch); err != nil || inBatch != text(t, reference, pgx.QueryExecModeExec, view) {
		t.Errorf("a batch has %.120s: %v", inBatch, err)
	}
	if strings.Contains(pg.Log()[from:], "WARNING") {
		t.Error("the server logs warnings")
	}
}

func TestMigrationsShareOneSession(t *testing.T) {
	direct := testkit.SharedPostgres(t).Database(t)
	pooled := testkit.PgBouncer(t, direct, "default_pool_size = 1")
	var all sync.WaitGroup
	for range 3 {
		all.Go(func() {
			if _, err := migrations.Up(t.Context(), pooled, migrations.Options{Partition: migrations.Daily}); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	if n := testkit.Value[int](t, direct, "SELECT count(*) FROM tidegate.schema_version WHERE version_id > 0"); n != len(migrations.All())-3 { // three only define functions
		t.Errorf("%d migrations are recorded", n)
	}
	testkit.Exec(t, direct, "CREATE TABLE orders (id int PRIMARY KEY)")
	capture := migrations.Capture{Table: "orders", Columns: []string{"id"}}
	if _, err := capture.Create(t.Context(), pooled); err != nil {
		t.Fatal(err)
	}
	if r, err := capture.Remove(t.Context(), pooled); err != nil || !r.Changed {
		t.Fatal(r, err)
	}
	testkit.ProbePool(t, pooled, "")
}

func TestFullPoolIsTransient(t *testing.T) {
	pooled := testkit.PgBouncer(t, testkit.SharedPostgres(t).PlainDatabase(t), "default_pool_size = 1", "query_wait_timeout = 2", "max_client_conn = 2")
	ours := connect(t, pooled)
	exec(t, testkit.Connect(t, pooled), "BEGIN")
	if _, err := slot.ConnectSQL(t.Context(), slot.Config{URL: pooled}, "third"); !slot.Transient(err) {
		t.Errorf("max_client_conn is not transient: %v", err)
	}
	if err := ours.Ping(t.Context()); !slot.Transient(err) {
		t.Errorf("query_wait_timeout is not transient: %v", err)
	}
}

func TestHostedPoolerFollowsPasswordAndRestart(t *testing.T) {
	testkit.Long(t)
	certs := testkit.NewCerts(t, "app")
	pg := testkit.Postgres(t, testkit.HostedPG(certs))
	pooled := pg.HostedPooler(t, certs, pg.Owner(t, pg.PlainDatabase(t)))
	ours := connect(t, pooled)
	if _, err := migrations.Up(t.Context(), pooled, migrations.Options{}); err != nil {
		t.Fatal(err)
	}
	login := func(url string) error {
		conn, err := slot.ConnectSQL(t.Context(), slot.Config{URL: url}, "login")
		if err != nil {
			return err
		}
		return conn.Close(t.Context())
	}
	if login(strings.Replace(pooled, "sslmode=require", "sslmode=disable", 1)) == nil {
		t.Error("login without TLS")
	}
	file := pg.RotatePassword(t, ours.Config().User, time.Second)
	testkit.ProbePool(t, pooled, file)
	if err := login(pooled); err == nil || !strings.Contains(err.Error(), "authentication failed") {
		t.Errorf("login with the old password: %v", err)
	}
	pg.Stop(t, testkit.Immediate)
	old, _ := os.ReadFile(file)
	for _, err := range []error{ours.Ping(t.Context()), login(pooled + "&password=" + string(old))} {
		if !slot.Transient(err) {
			t.Errorf("not transient: %v", err)
		}
	}
	pg.Start(t)
	testkit.Eventually(t, time.Minute, func() bool {
		password, _ := os.ReadFile(file)
		return string(password) != string(old) && login(pooled+"&password="+string(password)) == nil
	}, "a new password works")
}
