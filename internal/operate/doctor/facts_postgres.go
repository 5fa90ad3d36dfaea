package doctor

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/slot"
)

// database holds what any role may read about the server and itself.
type database struct {
	role                          string
	super, replication, bypassRLS bool
	create                        bool // has CREATE on the database
	monitor                       bool // is a member of pg_monitor or pg_read_all_stats
	backend                       int  // the session's process id, as reported by pg_backend_pid()
	settings                      map[string]string
	slots                         []pgcatalog.SlotRow
	walsenders                    int
	ownWalsenders                 int      // those of them that serve this source
	standbys                      []string // application names of physical walsenders
	slotsync                      bool     // a standby synchronizes slots
	patroni                       bool     // it manages the server
}

// slot returns the row of the named slot, or nil.
func (d *database) slot(name string) *pgcatalog.SlotRow {
	if i := slices.IndexFunc(d.slots, func(s pgcatalog.SlotRow) bool { return s.Name == name }); i >= 0 {
		return &d.slots[i]
	}
	return nil
}

// pluginSlots returns the names of the database's slots that read through a publication.
func pluginSlots(server *slot.Server, db database) (names []string) {
	for _, s := range db.slots {
		if s.Plugin == slot.Plugin && s.Database == server.Database {
			names = append(names, s.Name)
		}
	}
	return names
}

// otherReaders returns the names of the slots that may read through the bridge's publications, except one that is provably the bridge's.
func (f *Facts) otherReaders() []string {
	return slices.DeleteFunc(pluginSlots(f.server, f.database), func(name string) bool { return name == f.slot.Slot && f.ownsSlot() })
}

// readPostgresFacts connects, and reads all facts of PostgreSQL. A read that fails stores its error in f, and the others go on.
func (f *Facts) readPostgresFacts(ctx context.Context) {
	f.config.AwaitPassword(ctx)
	f.connect()
	if f.sqlErr != nil {
		f.databaseErr = f.sqlErr
		f.serverErr = f.sqlErr
		f.pubErr = f.sqlErr
		f.tablesErr = f.sqlErr
		return
	}

	for _, read := range []func(context.Context){
		func(ctx context.Context) { f.server, f.serverErr = readServer(ctx, f.sql, f.polls(), f.slot) },
		func(ctx context.Context) { f.databaseErr = f.readDatabase(ctx) },
		func(ctx context.Context) { f.publication, f.pubErr = readPublication(ctx, f.sql, f.slot.Publication) },
		func(ctx context.Context) { f.tablesErr = f.readTables(ctx) },
		f.readYield, f.readLocks, f.readClock,
	} {
		f.reconnect() // without a connection, each read fails at once
		ctx, cancel := f.whileAnswered()
		read(ctx)
		f.sqlLate = cmp.Or(f.sqlLate, ctx.Err())
		cancel()
	}
}

// readYield sets f.yieldErr with run's own code. Only if that finds a fault do the checks ask about each outbox.
func (f *Facts) readYield(ctx context.Context) {
	if !f.polls() {
		_, f.yieldErr = slot.EnsurePublication(ctx, f.sql, f.slot.Publication, f.slot.Tables, false)
	}
}

// readServer is slot.Inspect. For polling it leaves out the slot and the WAL, whose functions a server without logical replication may refuse.
func readServer(ctx context.Context, sql *pgx.Conn, polls bool, slotCfg slot.Config) (*slot.Server, error) {
	if !polls {
		return slot.Inspect(ctx, sql, slotCfg)
	}
	const query = `SELECT datname, oid, current_setting('server_version_num')::int, pg_is_in_recovery() FROM pg_database WHERE datname = current_database()`
	var s slot.Server
	if err := sql.QueryRow(ctx, query).Scan(&s.Database, &s.DatabaseOID, &s.Version, &s.Standby); err != nil {
		return nil, fmt.Errorf("inspect server: %w", err)
	}
	return &s, nil
}

// readDatabase fills in f.database. After an error, the fields that were not read yet stay zero.
func (f *Facts) readDatabase(ctx context.Context) error {
	d := &f.database
	const role = `SELECT current_user::text, r.rolsuper, r.rolbypassrls, has_database_privilege(current_database(), 'CREATE'),
		r.rolreplication OR EXISTS (SELECT FROM pg_roles g WHERE g.rolname = 'rds_replication' AND pg_has_role(current_user, g.oid, 'USAGE')),
		pg_has_role(current_user, 'pg_monitor', 'USAGE') OR pg_has_role(current_user, 'pg_read_all_stats', 'USAGE'),
		pg_backend_pid(), ` + slotmonitor.HasPatroni + `
		FROM pg_roles r WHERE r.rolname = current_user`
	err := f.sql.QueryRow(ctx, role).Scan(&d.role, &d.super, &d.bypassRLS, &d.create, &d.replication, &d.monitor, &d.backend, &d.patroni)
	if err != nil {
		return err
	}
	if err := f.readSigns(ctx); err != nil {
		return err
	}
	return f.readSlots(ctx)
}

// readSigns reads the server's settings, and detects the provider if none was given.
func (f *Facts) readSigns(ctx context.Context) error {
	s, err := detect.ReadSigns(ctx, f.sql)
	if err != nil {
		return err
	}
	f.database.settings = s.Settings
	if f.provider == "" {
		f.provider = s.Provider()
	}
	return nil
}

// readSlots reads the slots and the walsenders into f.database. A walsender without a logical slot counts as a standby if it streams, or if the
// role cannot see its state.
func (f *Facts) readSlots(ctx context.Context) error {
	d := &f.database
	rows, err := f.sql.Query(ctx, `SELECT to_jsonb(s)::text FROM pg_replication_slots s ORDER BY slot_name`)
	if err != nil {
		return err
	}
	d.slots, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (s pgcatalog.SlotRow, err error) {
		var text string
		if err := row.Scan(&text); err != nil {
			return s, err
		}
		return s, json.Unmarshal([]byte(text), &s)
	})
	if err != nil {
		return err
	}

	// Only roles that may monitor see the state of other sessions' walsenders.
	const senders = `SELECT count(*)::int, count(*) FILTER (WHERE application_name = $1)::int,
		coalesce(array_agg(DISTINCT coalesce(application_name, '')::text) FILTER (WHERE pid NOT IN
		(SELECT active_pid FROM pg_replication_slots WHERE slot_type = 'logical' AND active_pid IS NOT NULL)
		AND coalesce(state, 'streaming') = 'streaming'), '{}'),
		EXISTS (SELECT FROM pg_stat_activity WHERE application_name LIKE '%slotsync worker') FROM pg_stat_replication`
	return f.sql.QueryRow(ctx, senders, slot.AppName(f.slot.Slot)).Scan(&d.walsenders, &d.ownWalsenders, &d.standbys, &d.slotsync)
}

func (f *Facts) readClock(ctx context.Context) {
	var there time.Time
	before := time.Now()
	if err := f.sql.QueryRow(ctx, `SELECT clock_timestamp()`).Scan(&there); err == nil {
		f.skew = clockOf(before, there, time.Now())
	}
}

// clockOf compares a remote time with the local times before and after it was read.
func clockOf(before, there, after time.Time) clock {
	half := after.Sub(before) / 2
	return clock{ahead: there.Sub(before.Add(half)), within: half, known: true}
}

// publication is a row of pg_publication with the tables it publishes, by the names that the replication stream uses.
type publication struct {
	exists, all, update, delete, truncate bool
	tables                                map[string][]string // the column list of each table, which is empty if it has none
}

// readPublication reads a publication. A missing one is no error: exists is then false. It avoids pg_publication_tables, which would wait
// for a lock on any of the tables.
func readPublication(ctx context.Context, sql *pgx.Conn, name string) (p publication, err error) {
	const query = `SELECT puballtables, pubupdate, pubdelete, pubtruncate FROM pg_publication WHERE pubname = $1`
	rows, err := sql.Query(ctx, query, name)
	if err != nil {
		return p, err
	}
	_, err = pgx.ForEachRow(rows, []any{&p.all, &p.update, &p.delete, &p.truncate}, func() error {
		p.exists = true
		return nil
	})
	if err != nil || !p.exists {
		return p, err
	}

	rows, err = sql.Query(ctx, `SELECT n.nspname || '.' || c.relname, ARRAY(SELECT attname::text FROM pg_publication_rel r JOIN pg_attribute ON attrelid = prrelid
			WHERE prpubid = p.oid AND prrelid = c.oid AND to_jsonb(r) -> 'prattrs' @> to_jsonb(attnum))
		FROM pg_publication p, LATERAL (`+pgcatalog.Streamed("p")+`) t, pg_class c, pg_namespace n
		WHERE p.pubname = $1 AND c.oid = t.id AND n.oid = c.relnamespace`, name)
	if err != nil {
		return p, err
	}
	p.tables = map[string][]string{}
	var member string
	var columns []string
	_, err = pgx.ForEachRow(rows, []any{&member, &columns}, func() error {
		p.tables[member] = slices.Clone(columns)
		return nil
	})
	return p, err
}
