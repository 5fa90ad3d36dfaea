package testkit

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
)

// Template describes a database that is prepared once in a cluster, and then copied for each test. A copy is many times faster than
// installing PostGIS or running the migrations. A table has the same oid in all copies, so a query of pg_locks must name its database.
type Template struct {
	Name    string
	PostGIS bool
	// Prepare, if not nil, fills the database at a URL. It must close its connections, because PostgreSQL copies no database in use.
	Prepare func(t testing.TB, url string)
}

// Database creates a database with PostGIS for one test and returns its URL. When the test ends, the database is
// dropped, together with its replication slots and sessions.
func (pg *PG) Database(t testing.TB) string {
	t.Helper()
	return pg.DatabaseFrom(t, Template{Name: "postgis_template", PostGIS: true})
}

// DatabaseFrom does the same as Database, with the contents of a template.
func (pg *PG) DatabaseFrom(t testing.TB, template Template) string {
	t.Helper()
	pg.makeTemplate(t, template)
	return pg.newDatabase(t, template.Name)
}

// PlainDatabase does the same as Database, without PostGIS.
func (pg *PG) PlainDatabase(t testing.TB) string {
	t.Helper()
	return pg.newDatabase(t, "template1")
}

// EncodedDatabase does the same as PlainDatabase, with another encoding, such as SQL_ASCII or LATIN1.
func (pg *PG) EncodedDatabase(t testing.TB, encoding string) string {
	t.Helper()
	return pg.newDatabase(t, "template0 LC_COLLATE 'C' LC_CTYPE 'C' ENCODING '"+encoding+"'")
}

func (pg *PG) makeTemplate(t testing.TB, template Template) {
	t.Helper()
	pg.mu.Lock()
	defer pg.mu.Unlock()
	if slices.Contains(pg.templates, template.Name) {
		return
	}
	pg.createDatabase(t, template.Name, "template1")
	if template.PostGIS {
		pg.admin(t, template.Name, "CREATE EXTENSION postgis")
	}
	if template.Prepare != nil {
		template.Prepare(t, pg.URL(template.Name))
	}
	pg.templates = append(pg.templates, template.Name)
}

func (pg *PG) newDatabase(t testing.TB, template string) string {
	t.Helper()
	pg.mu.Lock()
	pg.databases++
	name := fmt.Sprintf("app%d", pg.databases)
	pg.mu.Unlock()
	pg.createDatabase(t, name, template)
	t.Cleanup(func() { pg.dropDatabase(t, name) })
	return pg.URL(name)
}

// createDatabase copies the files of a template. Since PostgreSQL 15 the default is to write them to the WAL, which every slot of the
// cluster then has to read.
func (pg *PG) createDatabase(t testing.TB, name, template string) {
	t.Helper()
	version, err := os.ReadFile(filepath.Join(pg.DataDir(), "PG_VERSION"))
	if err != nil {
		t.Fatal(err)
	}
	sql := fmt.Sprintf("CREATE DATABASE %s TEMPLATE %s", name, template)
	if strings.TrimSpace(string(version)) >= "15" {
		sql += " STRATEGY file_copy"
	}
	pg.admin(t, "postgres", sql)
}

// Rename renames the database at a URL, after ending its other connections. It returns the old name and the new URL.
func (pg *PG) Rename(t testing.TB, at string) (former, renamed string) {
	t.Helper()
	u, err := url.Parse(at)
	if err != nil {
		t.Fatal(err)
	}
	former = strings.Trim(u.Path, "/")
	name := former + "_renamed"
	pg.admin(t, "postgres", fmt.Sprintf("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '%s'", former))
	pg.admin(t, "postgres", fmt.Sprintf("ALTER DATABASE %s RENAME TO %s", former, name))
	t.Cleanup(func() { pg.dropDatabase(t, name) })
	u.Path = name
	return former, u.String()
}

// dropDatabase drops a database. It does nothing if the test has stopped the cluster, or if the whole cluster ends with the test.
func (pg *PG) dropDatabase(t testing.TB, name string) {
	if pg.PID() == 0 || pg.endsWith == t.Name() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), Patience(stopTimeout))
	defer cancel()
	conn, err := pg.takeAdmin(ctx, "postgres")
	if err != nil {
		t.Errorf("drop database %s: %v", name, err)
		return
	}
	defer pg.putAdmin(ctx, conn)
	Eventually(t, stopTimeout, func() bool { return dropSlots(ctx, conn, name) }, "the slots of database %s are dropped", name)
	if _, err := conn.Exec(ctx, "DROP DATABASE IF EXISTS "+name+" WITH (FORCE)"); err != nil {
		t.Errorf("drop database %s: %v", name, err)
	}
}

// DropSlots drops the slots of a database as soon as they are inactive. After a bridge has ended, the server needs a
// moment to notice.
func DropSlots(t testing.TB, url string) {
	t.Helper()
	const ofDatabase = "FROM pg_replication_slots WHERE database = current_database()"
	Eventually(t, stopTimeout, func() bool { return Value[int](t, url, "SELECT count(*)::int "+ofDatabase+" AND active") == 0 }, "the slots are free")
	Exec(t, url, "SELECT pg_drop_replication_slot(slot_name) "+ofDatabase)
}

// dropSlots ends the sessions that read the database's slots, and drops the slots. It returns false while one is in use.
func dropSlots(ctx context.Context, conn *pgx.Conn, database string) bool {
	_, err := conn.Exec(ctx, `SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots
		WHERE database = $1 AND active_pid IS NOT NULL`, database)
	if err != nil {
		return false
	}
	_, err = conn.Exec(ctx, "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE database = $1", database)
	return err == nil
}
