package doctor

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/privilege"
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
	for i := range d.slots {
		if d.slots[i].Name == name {
			return &d.slots[i]
		}
	}
	return nil
}

// pluginSlots returns the names of the database's slots that read through a publication.
func (f *Facts) pluginSlots() (names []string) {
	for _, s := range f.database.slots {
		if s.Plugin == slot.Plugin && s.Database == f.server.Database {
			names = append(names, s.Name)
		}
	}
	return names
}

// otherReaders returns the names of the slots that may read through the bridge's publications, except one that is provably the bridge's.
func (f *Facts) otherReaders() []string {
	return slices.DeleteFunc(f.pluginSlots(), func(name string) bool { return name == f.slot.Slot && f.ownsSlot() })
}

// readPostgresFacts connects, and reads all facts of PostgreSQL within one time limit, which does not include the password command. A read that
// fails stores its error in f, and the others go on.
func (f *Facts) readPostgresFacts(ctx context.Context) {
	f.config.AwaitPassword(ctx)
	ctx, cancel := context.WithTimeout(ctx, 2*connectTimeout)
	defer cancel()

	f.sql, f.sqlErr = slot.ConnectSQL(ctx, f.slot, "doctor")
	if f.sqlErr != nil {
		f.databaseErr = f.sqlErr
		f.serverErr = f.sqlErr
		f.pubErr = f.sqlErr
		f.tablesErr = f.sqlErr
		return
	}

	f.server, f.serverErr = f.readServer(ctx)
	f.databaseErr = f.readDatabase(ctx)
	f.publication, f.pubErr = readPublication(ctx, f.sql, f.slot.Publication)
	f.tablesErr = f.readTables(ctx)
	f.readClock(ctx)
	f.sqlLate = ctx.Err()
}

// readServer is slot.Inspect. For polling it leaves out the slot and the WAL, whose functions a server without logical replication may refuse.
func (f *Facts) readServer(ctx context.Context) (*slot.Server, error) {
	if !f.polls() {
		return slot.Inspect(ctx, f.sql, f.slot)
	}
	const query = `SELECT datname, oid, current_setting('server_version_num')::int, pg_is_in_recovery() FROM pg_database WHERE datname = current_database()`
	var s slot.Server
	if err := f.sql.QueryRow(ctx, query).Scan(&s.Database, &s.DatabaseOID, &s.Version, &s.Standby); err != nil {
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
	tables                                map[string][]string // columns by table; empty before PostgreSQL 15 added column lists
}

// readPublication reads a publication. A missing one is no error: exists is then false.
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

	rows, err = sql.Query(ctx, `SELECT schemaname || '.' || tablename, coalesce(to_jsonb(t) ->> 'attnames', '[]')
		FROM pg_publication_tables t WHERE pubname = $1`, name)
	if err != nil {
		return p, err
	}
	p.tables = map[string][]string{}
	var member, columns string
	_, err = pgx.ForEachRow(rows, []any{&member, &columns}, func() error {
		var list []string
		err := json.Unmarshal([]byte(columns), &list)
		p.tables[member] = list
		return err
	})
	return p, err
}

// tableFacts describes a table of the configuration. exists is false if the database does not have it.
type tableFacts struct {
	exists, partitioned bool
	identity            string // relreplident
	primaryKey          bool
	rowSecurity         bool // row security applies to the role
	read, usage, owner  bool // the role has SELECT, USAGE on the schema, and the owner's privileges
	ownerName           string
	missing             []privilege.Grant // what the role lacks to read the table
	rows                float64           // the planner's estimate; -1 before the first ANALYZE
	columns             []event.Column
	indexes             outboxsql.Indexes

	outbox    *outboxsql.Table // nil for a table that is no outbox, and if outboxErr is set
	outboxErr error
}

// readable reports whether the role may read every row of the table. t may be nil.
func (t *tableFacts) readable() bool {
	return t != nil && t.granted() && !t.rowSecurity
}

// granted reports whether the role has the privileges to select from the table.
func (t *tableFacts) granted() bool { return t.read && t.usage }

// lacksIdentity reports whether the table's replica identity is NOTHING, or DEFAULT without a primary key.
func (t *tableFacts) lacksIdentity() bool {
	return t.identity == "n" || (t.identity == "d" && !t.primaryKey)
}

func (t *tableFacts) has(column string) bool {
	return slices.ContainsFunc(t.columns, func(c event.Column) bool { return c.Name == column })
}

// readTables fills in f.tables, and then has the source describe those of tables[]. After an error, f.tables may lack entries. An outbox that is
// missing, or does not fit its mapping, is no error here: it has outboxErr.
func (f *Facts) readTables(ctx context.Context) error {
	f.tables = map[string]*tableFacts{}
	for _, o := range f.outboxes {
		names := []string{o.Table.Name}
		if o.Features != nil {
			names = append(names, o.Features.Table)
		}
		for _, name := range names {
			t, err := readTable(ctx, f.sql, name)
			if err != nil {
				return err
			}
			f.tables[name] = t
		}
	}

	for _, o := range f.source.Outboxes {
		t := f.tables[o.Table.Name]
		t.outbox, t.outboxErr = outboxsql.Open(ctx, f.sql, o.Spec())
	}

	for _, c := range f.config.Tables {
		t, err := readTable(ctx, f.sql, c.Table)
		if err != nil {
			return err
		}
		f.tables[c.Table] = t
	}
	return f.source.DescribeTables(ctx, f.sql)
}

// readTable reads the facts of schema.table, except outbox and outboxErr. exists is true only for an ordinary or partitioned table.
func readTable(ctx context.Context, sql *pgx.Conn, name string) (*tableFacts, error) {
	const query = `SELECT c.relkind = 'p', c.relreplident::text,
		EXISTS (SELECT FROM pg_index i WHERE i.indrelid = c.oid AND i.indisprimary),
		row_security_active(c.oid), has_table_privilege(c.oid, 'SELECT'), has_schema_privilege(n.oid, 'USAGE'),
		pg_has_role(c.relowner, 'USAGE'), pg_get_userbyid(c.relowner)::text, c.reltuples::float8
		FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE n.nspname = $1 AND c.relname = $2 AND c.relkind IN ('r', 'p')`
	schema, relation, _ := strings.Cut(name, ".")
	rows, err := sql.Query(ctx, query, schema, relation)
	if err != nil {
		return nil, err
	}

	t := &tableFacts{}
	into := []any{&t.partitioned, &t.identity, &t.primaryKey, &t.rowSecurity, &t.read, &t.usage, &t.owner, &t.ownerName, &t.rows}
	_, err = pgx.ForEachRow(rows, into, func() error {
		t.exists = true
		return nil
	})
	if err == nil {
		t.indexes, err = outboxsql.ReadIndexes(ctx, sql, name, "")
	}
	if err != nil {
		return nil, err
	}

	if !t.granted() {
		if t.missing, err = privilege.Missing(ctx, sql.PgConn(), privilege.ToRead(name)); err != nil {
			return nil, err
		}
	}

	t.columns, err = outboxsql.Columns(ctx, sql, name)
	return t, err
}
