package chaos_test

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/load"
)

// migrationSteps has the kinds of step. None tells the bridge what has changed, unless the change is one of the configuration.
var migrationSteps = map[string]func(*migrations, *relation){
	"add":       (*migrations).addColumn,
	"drop":      (*migrations).dropColumn,
	"rename":    (*migrations).renameColumn,
	"alias":     (*migrations).aliasColumn,
	"retype":    (*migrations).retypeColumn,
	"enum":      (*migrations).alterEnum,
	"geometry":  (*migrations).alterGeometry,
	"key":       (*migrations).changeKey,
	"swap":      (*migrations).swapTable,
	"attach":    (*migrations).attachPartition,
	"detach":    (*migrations).detachPartition,
	"partition": (*migrations).maintainPartition,
	"config":    (*migrations).changeConfiguration,
	"routing":   (*migrations).changeRouting,
	"filter":    (*migrations).changeFilter,
	"filtered":  (*migrations).alterFiltered,
	"restore":   (*migrations).restore,
	"lock":      (*migrations).holdLock,
	"crash":     (*migrations).detachAndCrash,
}

func (s *migrations) addColumn(r *relation) {
	kinds := []column{{kind: "text"}, {kind: "enum"}, {kind: "text", secret: true}, {kind: "generated", secret: true}}
	if s.spatial {
		kinds = append(kinds, column{kind: "geometry", secret: true}, column{kind: "geometry", secret: true})
	}
	if s.version >= 18 {
		kinds = append(kinds, column{kind: "generated"})
	}
	s.add(r, pick(s.random, kinds...))
}

// add adds a column, and lists it unless it is secret.
func (s *migrations) add(r *relation, c column) *column {
	c.name = s.sqlName(c.kind)
	s.exec("ALTER TABLE %s ADD %s %s", r.name, c.name, s.define(&c))
	if r.columns = append(r.columns, &c); !c.secret {
		r.listed[c.name] = c.name
		s.configure()
	}
	return &c
}

// some returns a column that is wanted, and preferably s.target. If there is none, it adds a listed one of a kind.
func (s *migrations) some(r *relation, kind string, wanted func(*column) bool) *column {
	among := slices.DeleteFunc(slices.Clone(r.columns), func(c *column) bool { return !wanted(c) })
	if len(among) == 0 {
		return s.add(r, column{kind: kind})
	}
	if slices.Contains(among, s.target) {
		return s.target
	}
	return pick(s.random, among...)
}

func anyColumn(*column) bool  { return true }
func listable(c *column) bool { return !c.secret }

// dropColumn drops a column, or replaces it by a new one of the same name.
func (s *migrations) dropColumn(r *relation) {
	c := s.some(r, "text", anyColumn)
	if s.random.IntN(3) == 0 {
		s.exec("ALTER TABLE %s DROP %s; ALTER TABLE %[1]s ADD %[2]s %s", r.name, c.name, s.define(c))
		return
	}
	s.exec("ALTER TABLE %s DROP %s", r.name, c.name)
	r.columns = slices.DeleteFunc(r.columns, func(other *column) bool { return other == c })
}

// renameColumn gives a column a new name, or lets two that are not secret trade names.
func (s *migrations) renameColumn(r *relation) {
	c := s.some(r, "text", anyColumn)
	if c.secret || s.random.IntN(3) > 0 {
		s.rename(r, &c.name)
		return
	}
	d := s.some(r, "text", func(d *column) bool { return d != c && !d.secret })
	s.exec("ALTER TABLE %s RENAME %s TO was; ALTER TABLE %[1]s RENAME %[3]s TO %[2]s; ALTER TABLE %[1]s RENAME was TO %[3]s", r.name, c.name, d.name)
	c.name, d.name = d.name, c.name
}

func (s *migrations) rename(r *relation, name *string) {
	old := *name
	*name = s.sqlName("renamed")
	s.exec("ALTER TABLE %s RENAME %s TO %s", r.name, old, *name)
}

// aliasColumn renames a column, and goes on publishing it under the name that consumers know.
func (s *migrations) aliasColumn(r *relation) {
	c := s.some(r, "text", func(c *column) bool { return r.listed[c.name] == c.name })
	as := c.name
	s.rename(r, &c.name)
	s.edit(r.name, 20)
	r.listed[as] = c.name
	s.configure()
}

// retypeColumn converts the values of a column to text, or replaces them.
func (s *migrations) retypeColumn(r *relation) {
	c := s.some(r, "text", func(c *column) bool { return c.kind != "generated" && c.kind != "geometry" })
	if !c.secret {
		c.kind = pick(s.random, "text", "text", "number", "enum")
	}
	name, value := s.typeOf(c)
	using := value
	if c.kind == "text" {
		using = pick(s.random, c.name, "upper("+c.name+"::text)")
	}
	s.retype(r, c.name, name, using, value)
}

func (s *migrations) retype(r *relation, column, to, using, value string) {
	s.exec("ALTER TABLE %s ALTER %s DROP DEFAULT, ALTER %[2]s TYPE %s USING %s, ALTER %[2]s SET DEFAULT %[5]s", r.name, column, to, using, value)
}

// alterEnum adds a value that rows then get, renames the last value, or does both.
func (s *migrations) alterEnum(r *relation) {
	c, what := s.some(r, "enum", func(c *column) bool { return c.kind == "enum" }), pick(s.random, "add", "rename", "both", "both")
	enum := testkit.Value[string](s.t, s.URL, "SELECT atttypid::regtype::text FROM pg_attribute WHERE attrelid = $1::text::regclass AND attname = $2", r.name, c.name)
	if what != "rename" {
		value := s.sqlName("added")
		s.exec("ALTER TYPE %s ADD VALUE '%s'", enum, value)
		s.exec("%s UPDATE %s SET %s = '%s' WHERE id %% 20 = 1", exclusively(r), r.name, c.name, value)
	}
	if what != "add" {
		last := testkit.Value[string](s.t, s.URL, "SELECT enum_last(NULL::"+enum+")::text")
		s.exec("ALTER TYPE %s RENAME VALUE '%s' TO '%s'", enum, last, s.sqlName("renamed"))
	}
}

// exclusively returns SQL that waits for the application's transaction on a table, so that the two cannot deadlock.
func exclusively(r *relation) string {
	return "SELECT pg_advisory_xact_lock(1, hashtext('" + r.name + "'));"
}

// alterGeometry renames, replaces or retypes the column by which rows are routed.
func (s *migrations) alterGeometry(r *relation) {
	switch what := s.random.IntN(4); {
	case r.place == "":
		s.retypeColumn(r)
	case what == 0:
		s.rename(r, &r.place)
	case what == 1:
		s.exec("ALTER TABLE %s DROP %s; ALTER TABLE %[1]s ADD %[2]s geometry DEFAULT %s", r.name, r.place, somePlace)
	default:
		s.retype(r, r.place, pick(s.random, "geometry", "geography")+"(Point, 4326)",
			"ST_SetSRID("+r.place+"::geometry, 4326)", "ST_SetSRID("+somePlace+", 4326)")
	}
}

// changeKey replaces, drops or retypes the primary key, or configures a key that may lack its index.
func (s *migrations) changeKey(r *relation) {
	drop := "ALTER TABLE " + r.name + " DROP CONSTRAINT IF EXISTS " + testkit.Value[string](s.t, s.URL,
		"SELECT coalesce(min(conname::text), 'none') FROM pg_constraint WHERE conrelid = $1::text::regclass AND contype = 'p'", r.name)
	switch what := s.random.IntN(5); {
	case what == 0:
		r.key = []string{"code", "id"}
		s.configure()
	case what == 1 && r.name != "parts":
		s.exec("ALTER TABLE %s ALTER id TYPE bigint", r.name)
	case what == 2 && r.name != "parts":
		s.exec("%s", drop)
	default:
		s.exec("%s, ADD PRIMARY KEY (%s)", drop, pick(s.random, "id", "id, code", "code, id"))
	}
}

// swapTable replaces a table by a new one. The old one is still in the publication, and is then written to.
func (s *migrations) swapTable(r *relation) {
	fresh, old := s.sqlName("new"), s.sqlName("old")
	s.exec("CREATE TABLE %s (LIKE %s INCLUDING ALL); %s", fresh, r.name, insertRange(fresh, 1, usedPartitions))
	s.exec("ALTER TABLE %s RENAME TO %s; ALTER TABLE %s RENAME TO %[1]s", r.name, old, fresh)
	if s.random.IntN(2) == 0 && s.process != nil {
		s.repair()
	}
	s.writeForeign(old)
	s.exec(pick(s.random, "TRUNCATE %s", "TRUNCATE %s", "DROP TABLE %s"), old)
}

// writeForeign changes rows of a table that is no longer published.
func (s *migrations) writeForeign(table string) {
	s.exec("UPDATE %s SET origin = '%s' WHERE id %% 7 = 1; DELETE FROM %[1]s WHERE id %% 7 = 2", table, foreignRow)
}

// somePartition returns the position of a partition, or of a range that has none. It makes one if it must.
func (s *migrations) somePartition(r *relation, exists bool) int {
	for _, at := range s.random.Perm(allPartitions) {
		if (r.partitions[at] != "") == exists {
			return at
		}
	}
	if exists {
		s.attachPartition(r)
	} else {
		s.detach(r)
	}
	return s.somePartition(r, exists)
}

// attachPartition creates a partition, or attaches a table that is empty or filled.
func (s *migrations) attachPartition(r *relation) {
	at, name := s.somePartition(r, false), s.sqlName(r.name)
	r.partitions[at] = name
	if s.random.IntN(3) == 0 {
		s.exec("CREATE TABLE %s PARTITION OF %s %s", name, r.name, bounds(at))
		return
	}
	s.exec("CREATE TABLE %s (LIKE %s INCLUDING DEFAULTS INCLUDING GENERATED); %s", name, r.name, pick(s.random, "", insertRange(name, at, at+1)))
	s.exec("ALTER TABLE %s ATTACH PARTITION %s %s", r.name, name, bounds(at))
}

// detach returns the position that the partition had, and its new name, which a dump of the table does not match.
func (s *migrations) detach(r *relation) (at int, name string) {
	at, name = s.somePartition(r, true), s.sqlName("detached")
	s.exec("ALTER TABLE %s DETACH PARTITION %s; ALTER TABLE %[2]s RENAME TO %s", r.name, r.partitions[at], name)
	r.partitions[at] = ""
	return at, name
}

// detachPartition detaches a partition and writes to it. It may attach it again, without the rows that mark it as foreign.
func (s *migrations) detachPartition(r *relation) {
	at, name := s.detach(r)
	s.writeForeign(name)
	if s.random.IntN(2) == 0 {
		r.partitions[at] = s.sqlName(r.name)
		s.exec("DELETE FROM %s WHERE origin = '%s'; ALTER TABLE %[1]s RENAME TO %[3]s", name, foreignRow, r.partitions[at])
		s.exec("ALTER TABLE %s ATTACH PARTITION %s %s", r.name, r.partitions[at], bounds(at))
	}
}

func (s *migrations) maintainPartition(r *relation) {
	at := s.somePartition(r, true)
	command := pick(s.random, "DROP TABLE", "TRUNCATE", "VACUUM", "VACUUM (FULL)")
	if s.exec("%s %s", command, r.partitions[at]); command == "DROP TABLE" {
		r.partitions[at] = ""
	}
}

// changeConfiguration changes the subject, or lists a column or ceases to.
func (s *migrations) changeConfiguration(r *relation) {
	if s.random.IntN(2) == 0 {
		r.prefix = s.sqlName("moved")
	} else if c := s.some(r, "text", listable); slices.Contains(slices.Collect(maps.Values(r.listed)), c.name) {
		maps.DeleteFunc(r.listed, func(_, from string) bool { return from == c.name })
	} else {
		r.listed[c.name] = c.name
	}
	s.configure()
}

func (s *migrations) changeRouting(r *relation) {
	switch {
	case r.place == "":
		r.prefix = s.sqlName("moved")
	case s.random.IntN(2) == 0:
		r.srid = 4326 + 3857 - r.srid
	default:
		r.resolution = 6 + 7 - r.resolution
	}
	s.configure()
}

// changeFilter removes the filter, or filters by one more column, or by other values.
func (s *migrations) changeFilter(r *relation) {
	if len(r.only) > 0 && s.random.IntN(3) == 0 {
		clear(r.only)
		s.configure()
		return
	}
	s.filter(r)
}

// filter selects some values of an enum, and may cease to list its column. With two conditions, some rows are still selected.
func (s *migrations) filter(r *relation) *column {
	c := s.some(r, "enum", func(c *column) bool { return c.kind == "enum" })
	labels := testkit.Column[string](s.t, s.URL, `SELECT quote_literal(enumlabel) FROM pg_attribute JOIN pg_enum ON enumtypid = atttypid
		WHERE attrelid = $1::text::regclass AND attname = $2 ORDER BY enumsortorder`, r.name, c.name)
	last := labels[len(labels)-1] // the one that alterEnum renames
	r.only[c.name] = pick(s.random, []string{last}, []string{last, "null"}, []string{labels[0], "null"}, labels)
	if s.random.IntN(2) == 0 {
		maps.DeleteFunc(r.listed, func(_, from string) bool { return from == c.name })
	}
	s.configure()
	return c
}

// alterFiltered drops, renames or retypes a column of the filter, or alters its enum.
func (s *migrations) alterFiltered(r *relation) {
	s.target = s.filter(r)
	s.startBridge()
	s.repair() // or the copy for the new filter would hide a difference
	if s.random.IntN(2) == 0 {
		s.stopBridge()
	}
	pick(s.random, s.dropColumn, s.renameColumn, s.retypeColumn, s.alterEnum, s.alterEnum)(r)
	s.target = nil
}

// restore dumps a table or the whole database, edits the table, and restores the dump. The outbox is not written meanwhile if it is in
// the dump, so the restore takes none of its rows back.
func (s *migrations) restore(r *relation) {
	file, whole := filepath.Join(s.t.TempDir(), "dump"), s.random.IntN(2) == 0
	args := []string{"--format=custom", "--file", file, "--dbname", s.URL}
	if whole {
		s.writer.End()
		s.exec("DO 'BEGIN LOCK outbox IN SHARE MODE; END'") // waits for a commit that its client no longer waits for
		s.mayExit = true
	} else {
		args = append(args, "--table", r.name+"*")
	}
	s.note("  pg_dump %v; pg_restore --clean", args[5:])
	if out, err := s.command("", filepath.Join(s.bin, "pg_dump"), args...); err != nil {
		s.t.Fatal(err, out)
	}
	s.edit(r.name, 50)
	s.paused.Lock()
	defer s.paused.Unlock()
	_, err := s.command("", filepath.Join(s.bin, "pg_restore"), "--clean", "--if-exists", "--dbname", s.URL, file)
	// pg_restore tries to drop the keys of partitions by themselves, and goes on.
	if text := fmt.Sprint(err); err != nil && (!strings.Contains(text, "errors ignored") || strings.Count(text, "ERROR:") != strings.Count(text, "cannot drop inherited constraint")) {
		s.t.Fatal(err)
	}
	if whole {
		s.writer = load.Write(s.t, s.URL, 10, s.random.Uint64())
	}
}

// holdLock locks a table, perhaps across a restart of the bridge, until the outbox and the other tables have flowed.
func (s *migrations) holdLock(r *relation) {
	conn := testkit.Connect(s.t, s.URL)
	s.note("  LOCK %s", r.name)
	_, err := conn.Exec(s.t.Context(), "BEGIN; LOCK "+r.name)
	s.check(err)
	if s.random.IntN(2) == 0 {
		s.stopBridge()
	}
	s.startBridge()
	s.awaitOutbox()
	for _, other := range s.relations {
		if other != r {
			s.awaitChange(other)
		}
	}
	s.check(conn.Close(s.t.Context()))
}

// detachAndCrash detaches a partition, and kills both servers before or after the bridge has noticed.
func (s *migrations) detachAndCrash(r *relation) {
	_, name := s.detach(r)
	s.writeForeign(name)
	if s.random.IntN(2) == 0 {
		s.startBridge()
		s.awaitOutbox()
	}
	s.note("  kill -9 PostgreSQL and nats-server")
	s.PG.Stop(s.t, pgcluster.Mode(syscall.SIGKILL))
	s.NATS.Kill9(s.t)
	starts := []func(){
		func() { s.NATS.Start(s.t) },
		func() { // it refuses to start until the last backend has noticed
			testkit.Eventually(s.t, patience, func() bool { return s.PG.Cluster.Start(s.t.Context()) == nil }, "PostgreSQL starts")
		},
	}
	for _, i := range s.random.Perm(len(starts)) {
		starts[i]()
	}
}
