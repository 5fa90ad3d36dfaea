package outboxes_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// lived is a system whose outbox has old rows, and the indexes of those who have read it before.
type lived struct {
	*system
	random *rand.Rand
	table  *outboxsql.Table
	polls  bool
	// statistics is none, idle or fresh.
	statistics string
	// story says what was drawn.
	story string
	// numbered counts all rows, and written those that were pending.
	numbered, written int
}

// newLived draws a system, follows the advice of doctor on its indexes, and takes its outbox over.
func newLived(t *testing.T, seed uint64, oldRows int) *lived {
	t.Helper()
	// In a shared cluster, transactions of others would keep dead index entries alive.
	pg := testkit.Postgres(t, testkit.Conf("autovacuum", "off"))
	l := &lived{system: newSystemOn(t, pg), random: rand.New(rand.NewPCG(seed, 0)), polls: seed%2 == 0}
	l.statistics = []string{"idle", "fresh", "none"}[seed/2%3]
	l.create(seed)
	l.open()
	l.story += fmt.Sprintf(", polled: %t, statistics: %s", l.polls, l.statistics)

	// The first row is the model for all others.
	testkit.Exec(l, l.url, "CREATE TABLE model AS SELECT *"+l.table.From()+" WHERE "+l.table.Unpublished()+" LIMIT 1; TRUNCATE "+l.table.Quoted())
	if !l.table.Deletes {
		l.spread(oldRows)
		l.write(oldRows, true)
	}
	l.addIndexes(seed)

	l.env["TIDEGATE_SLOT_SNAPSHOT"], l.env["TIDEGATE_SLOT_VERIFY_INTERVAL"] = "skip", "1s"
	l.env["TIDEGATE_POLL_BATCH"], l.env["TIDEGATE_MONITOR_INTERVAL"] = "100", "1h"
	if l.polls && l.table.Marks && l.table.CreatedName() != "" {
		l.env["TIDEGATE_RETENTION_KEEP"] = "2400h"
	}
	l.grant()
	l.followDoctor()
	l.publish(0)
	l.followDoctor() // One fix can call for another.
	if oldRows == fewOld {
		t.Log(l.story)
	}

	l.write(1, false)
	l.publish(1)
	return l
}

// create makes the table and the configuration. The first seeds take the table of the article.
func (l *lived) create(seed uint64) {
	sh, draw := shapes[0], l.random.IntN(8)
	switch {
	case seed < 2:
	case draw < 2:
		sh = shape{file: "ours", finished: "marked"}
	case draw < 4:
		sh = shapes[draw-2]
	default:
		sh = shapes[2+l.random.IntN(len(shapes)-2)]
	}
	l.story = sh.file

	partitioned := seed >= 2 && draw < 4 && l.random.IntN(2) == 0
	if partitioned {
		l.story += " with partitions"
	}
	if sh.file == "ours" {
		l.createOurs(partitioned)
	} else {
		sql := read(l.T, "testdata/"+sh.file+".sql")
		if partitioned {
			sql = strings.Replace(sql, ");\nCREATE INDEX", fmt.Sprintf(`) PARTITION BY HASH (id);
				CREATE TABLE even PARTITION OF %[1]s FOR VALUES WITH (MODULUS 2, REMAINDER 0);
				CREATE TABLE odd PARTITION OF %[1]s FOR VALUES WITH (MODULUS 2, REMAINDER 1); CREATE INDEX`, sh.table), 1)
		}
		testkit.Exec(l, l.url, sql)
	}

	l.polls = (l.polls && sh.finished != "") || sh.release != ""
	l.draft(map[bool]string{true: "poll", false: "wal"}[l.polls])
}

func (l *lived) createOurs(partitioned bool) {
	args := []string{"migrate", "up", "--url", l.url}
	if partitioned {
		args = append(args, "--partition", "daily")
	}
	if code, out := testkit.Binary(l).Run(l, patience, testkit.Call{Args: args}); code != 0 {
		l.Fatal(out)
	}
	testkit.Exec(l, l.url, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('order', '4711', 'Placed')")
}

// open reads what the configuration says of the table's columns.
func (l *lived) open() {
	cfg, _, err := config.Load(config.Options{Text: read(l.T, l.file), Environ: []string{}})
	if err == nil {
		conn := testkit.Connect(l, l.url)
		defer conn.Close(l.Context())
		l.table, err = outboxsql.Open(l.Context(), conn, source.SpecOf(cfg, &cfg.Outboxes[0]))
	}
	if err != nil {
		l.Fatal(err)
	}
}

// write adds copies of the model, with their own keys and times, and of 40 aggregates. Old rows are marked, and are 30 days old.
func (l *lived) write(rows int, old bool) {
	t := l.table
	unique := testkit.Column[string](l, l.url, `SELECT attname::text FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = ANY (indkey)
		WHERE indisunique AND indrelid = $1::text::regclass`, t.Quoted())

	at := "clock_timestamp()"
	if old {
		at = "now() - interval '30 days' + n * interval '1 ms'"
	}

	var names, values []string
	for _, c := range t.Binding.Columns() {
		value := "m." + pgquote.Ident(c.Name)
		switch isTime := c.TypeOID == pgtype.TimestampOID || c.TypeOID == pgtype.TimestamptzOID; {
		case t.GrowthOf(c.Name).Sequence != "":
			continue
		case c.Name == t.MarkColumn() && old:
			value = l.doneValue(c.TypeOID)
		case c.Name == t.Due: // It may be rounded up.
			value = at + " - interval '1 s'"
		case isTime:
			value = "CASE WHEN " + value + " IS NOT NULL THEN " + at + " END"
		case c.Name == t.CreatedName():
			value = "extract(epoch FROM " + at + ") * 1000"
		case t.Only[c.Name] != nil:
		case c.Name == l.aggregate() && c.Name != t.IDName():
			value = variant(c.TypeOID, value, "n % 40")
		case c.Name == t.IDName(), slices.Contains(unique, c.Name), slices.Contains(t.OrderBy, c.Name):
			value = variant(c.TypeOID, value, "n")
		}
		names, values = append(names, c.Name), append(values, value)
	}

	insert := fmt.Sprintf("INSERT INTO %s (%s) SELECT %s FROM generate_series(%d, %d) n, model m ORDER BY n",
		t.Quoted(), pgquote.Idents(names...), strings.Join(values, ", "), l.numbered+1, l.numbered+rows)
	testkit.Exec(l, l.url, "SET LOCAL session_replication_role = replica; "+insert) // without foreign keys
	if l.aggregate() == "feature_id" && old {
		testkit.Exec(l, l.url, "INSERT INTO features SELECT n, ST_Point(13, 52, 4326), 1 FROM generate_series(4713, $1::int) n", rows)
	}
	l.numbered += rows
}

// aggregate returns the column that is the aggregate's id, or "".
func (l *lived) aggregate() string {
	if !l.table.Aggregate().Partitioned() {
		return ""
	}
	return cmp.Or(l.table.Binding.Field("feature_id").Column, l.table.Binding.Field("aggregate_id").Column)
}

func (l *lived) doneValue(typ uint32) string {
	if done := l.table.Published.Done; done != "" {
		return pgquote.Literal(done)
	}
	return cmp.Or(map[uint32]string{pgtype.BoolOID: "true", pgtype.Int8OID: "1"}[typ], "now()")
}

// variant returns another value of a type for each number.
func variant(typ uint32, value, number string) string {
	switch typ {
	case pgtype.UUIDOID:
		return "md5((" + number + ")::text)::uuid"
	case pgtype.Int4OID, pgtype.Int8OID:
		return value + " + " + number
	case pgtype.XID8OID:
		return "pg_current_xact_id()"
	}
	return "left(" + value + ", 12) || lpad((" + number + ")::text, 8, '0')"
}

// spread makes the table larger than 16 MiB. A smaller one may be read whole.
func (l *lived) spread(rows int) {
	for _, leaf := range testkit.Column[string](l, l.url, `SELECT oid::regclass::text FROM pg_class
		WHERE relkind = 'r' AND coalesce(pg_partition_root(oid), oid) = $1::text::regclass`, l.table.Quoted()) {
		testkit.Exec(l, l.url, fmt.Sprintf("ALTER TABLE %s SET (fillfactor = %d)", leaf, min(10*rows/fewOld, 70)))
	}
}

// addIndexes draws the indexes of other readers.
func (l *lived) addIndexes(seed uint64) {
	t := l.table
	order, _ := t.Order() // a guess will do
	pending, _, _ := strings.Cut(strings.ReplaceAll(t.Unpublished(), `t."`, `"`), " AND ")
	names := strings.NewReplacer(
		"TIME", pgquote.Ident(cmp.Or(t.CreatedName(), t.IDName())), "ORDER", pgquote.Ident(order.Columns[0]), "PENDING", pending,
		"KEY", pgquote.Ident(cmp.Or(l.aggregate(), t.IDName())), "MARK", pgquote.Ident(cmp.Or(t.MarkColumn(), t.IDName())),
	)

	for i, index := range []string{
		"(TIME DESC NULLS LAST)", "(TIME) WHERE PENDING", "(ORDER) WHERE PENDING", "(ORDER NULLS FIRST) WHERE PENDING", "(KEY) WHERE PENDING",
		"(ORDER) WHERE NOT (PENDING)", "(MARK, TIME)", "(KEY, ORDER)", "USING brin (TIME)",
	} {
		if l.random.IntN(4) == 0 || (seed < 2 && i == 0) {
			testkit.Exec(l, l.url, "CREATE INDEX ON "+t.Quoted()+" "+names.Replace(index))
			l.story += "; " + index
		}
	}
}

// followDoctor takes the fixes for a lack of indexes. Whether an order is exact is not its concern.
func (l *lived) followDoctor() {
	var all struct{ Findings []finding }
	if err := json.Unmarshal([]byte(l.command("doctor", "--json")), &all); err != nil {
		l.Fatal(err)
	}
	for _, f := range all.Findings {
		if f.Check == "order" {
			if strings.Contains(f.Seen, "verification: stops") || strings.Contains(f.Seen, "no column shows") {
				l.cure(f)
				l.story += "; fixed: " + f.Check
			}
			continue
		}
		for _, step := range f.Fix {
			if step.Kind == "sql" && strings.Contains(step.Text, "CREATE INDEX") {
				testkit.Exec(l, l.url, step.Text)
				l.story += "; fixed: " + f.Check
			}
		}
	}
}
