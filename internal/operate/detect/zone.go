package detect

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// Times names the columns of an outbox that may hold a time without a zone. Each may be "".
type Times struct {
	Table, Due, Created string
	Zone                string // outboxes[].time_zone
}

// ZoneDoubt is a reason to think that the application writes its times in another zone than tidegate reads them in.
type ZoneDoubt struct {
	Seen    string
	Zone    string // the one that the table shows; "" if it shows none
	Unclear bool   // the table shows nothing, but the server's zone is not UTC
	Minor   bool   // with Unclear: only the age of rows depends on the zone, and not when they are published

	guessed bool // the rows allow Zone, and others too
}

// Value describes what time_zone should be set to.
func (d *ZoneDoubt) Value() string {
	return cmp.Or(d.Zone, "the zone in which the application writes times, such as UTC")
}

// zoneOfDefault finds the zone in a default such as now() AT TIME ZONE 'utc', in both forms that PostgreSQL prints.
var zoneOfDefault = regexp.MustCompile(`(?:timezone\(|AT TIME ZONE )'((?i:utc)|\w+/[\w/+-]+)'`)

// timeColumns is what the catalog shows about Times.
type timeColumns struct {
	zone                 string // the name of the one in which tidegate reads them, for people
	dueType, createdType string
	defaults             string // of those without a zone
	// newest is an index that ends with the newest rows. Its Column is "" if there is none.
	newest outboxsql.Index
}

// Doubt returns why the zone of the times may be wrong, or nil. It reads a bounded sample of rows, if the role may.
// The strongest sign decides: a default that names a zone, then rows that contradict the zone. Weaker signs count only if t.Zone is not set and
// the server is not in UTC. Only a failed read of the catalog is an error.
func (t Times) Doubt(ctx context.Context, conn *pgx.Conn) (*ZoneDoubt, error) {
	const query = `WITH c AS (SELECT a.attname::text AS name, b.typname::text AS type, coalesce(pg_get_expr(d.adbin, 0), '') AS given,
		EXISTS (SELECT FROM pg_index i WHERE i.indrelid = r.oid AND i.indisprimary AND i.indkey[0] = a.attnum) AS key
		FROM pg_class r JOIN pg_namespace n ON n.oid = r.relnamespace JOIN pg_attribute a ON a.attrelid = r.oid
		JOIN pg_type y ON y.oid = a.atttypid JOIN pg_type b ON b.oid = coalesce(nullif(y.typbasetype, 0), y.oid)
		LEFT JOIN pg_attrdef d ON d.adrelid = r.oid AND d.adnum = a.attnum WHERE n.nspname || '.' || r.relname = $1)
	SELECT coalesce(nullif($4, ''), ` + outboxsql.ServerZone + `), coalesce(min(type) FILTER (WHERE name = $2), ''), coalesce(min(type) FILTER (WHERE name = $3), ''),
		coalesce(string_agg(given, ' ' ORDER BY name <> $2) FILTER (WHERE name IN ($2, $3) AND type = 'timestamp'), ''),
		coalesce(min(name) FILTER (WHERE key AND type IN ('int4', 'int8')), '') FROM c`
	var f timeColumns
	if err := conn.QueryRow(ctx, query, t.Table, t.Due, t.Created, t.Zone).Scan(&f.zone, &f.dueType, &f.createdType, &f.defaults, &f.newest.Column); err != nil {
		return nil, fmt.Errorf("read the time columns of %s: %w", t.Table, err)
	}

	delays := f.dueType == "timestamp" || f.dueType == "date"
	if !delays && f.createdType != "timestamp" {
		return nil, nil
	}

	if f.newest.Column == "" && f.createdType == "timestamp" {
		indexes, err := outboxsql.ReadIndexes(ctx, conn, t.Table, "")
		if err != nil {
			return nil, err
		}
		f.newest, _ = indexes.Ordering(t.Created, outboxsql.Seq)
	}

	read := "times without a time zone are read in " + f.zone + ", but "
	if m := zoneOfDefault.FindStringSubmatch(f.defaults); m != nil {
		zone := m[1]
		if strings.EqualFold(zone, "UTC") {
			zone = "UTC"
		}
		if t.isReadIn(ctx, conn, zone) {
			return nil, nil
		}
		return &ZoneDoubt{Seen: read + "a column's default writes them in " + zone, Zone: zone}, nil
	}
	if d := t.doubtFromRows(ctx, conn, f); d != nil {
		d.Seen = read + d.Seen
		return d, nil
	}
	if t.Zone != "" || t.isReadIn(ctx, conn, "UTC") {
		return nil, nil
	}

	if t.isFreshInUTC(ctx, conn, f) { // no proof, because the outbox may have been quiet for just as long as the zones differ
		return &ZoneDoubt{Seen: read + "the newest " + t.Created + " is the present time in UTC"}, nil
	}
	if delays {
		seen := t.Due + " has no time zone, and is read in the server's, " + f.zone + ": if the application writes another, rows are published hours early or late"
		return &ZoneDoubt{Seen: seen, Unclear: true}, nil
	}
	seen := t.Created + " has no time zone, and is read in the server's, " + f.zone + ": if the application writes another, the age of rows is wrong by hours"
	return &ZoneDoubt{Seen: seen, Unclear: true, Minor: true}, nil
}

// isFreshInUTC reports whether the newest row was written just now if its time is UTC, but not in the assumed zone. East of UTC that is
// the only sign, because such rows are never in the future. Rows that cannot be read show nothing.
func (t Times) isFreshInUTC(ctx context.Context, conn *pgx.Conn, f timeColumns) (is bool) {
	if f.createdType != "timestamp" {
		return false
	}

	created := outboxsql.Column(t.Created)
	fresh := func(zone string) string {
		newest := "max(" + created + ") FILTER (WHERE isfinite(" + created + "))"
		return "(" + newest + outboxsql.AtZone(zone) + " BETWEEN now() - interval '10 minutes' AND now() + interval '1 minute')"
	}
	condition := fresh("UTC") + " AND NOT " + fresh(t.Zone)
	if f.newest.Column == "" { // a part of the table may lack the newest row
		condition += fmt.Sprintf(" AND count(*) < %d", labelRows)
	}

	_ = readRows(ctx, conn, "SELECT "+condition+t.fromSample(f), func(row decoder.Tuple) { is = outboxsql.IsTrue(row[0]) })
	return is
}

// fromSample returns the FROM clause of a bounded sample. It has the newest rows if the table has an integer key, or an index of its times.
func (t Times) fromSample(f timeColumns) string {
	rows := fmt.Sprintf("LIMIT %d", labelRows)
	if f.newest.Column != "" {
		column := outboxsql.Column(f.newest.Column)
		rows = fmt.Sprintf("ORDER BY %s%s LIMIT %d", column, f.newest.Descending(), documentRows)
		if f.newest.Column == t.Created && f.createdType == "timestamp" { // No zone explains a later time.
			rows = "WHERE " + column + " < localtimestamp + interval '2 days' " + rows
		}
	}
	return " FROM (SELECT * FROM " + outboxsql.Quote(t.Table) + " AS t " + rows + ") AS t"
}

// doubtFromRows returns what the newest rows show against the zone, or nil. Rows that cannot be read show nothing.
func (t Times) doubtFromRows(ctx context.Context, conn *pgx.Conn, f timeColumns) (d *ZoneDoubt) {
	in := func(column, zone string) string {
		return "(" + outboxsql.Column(column) + outboxsql.AtZone(zone) + ")"
	}

	var contradicts, fitsUTC string // SQL conditions: the rows cannot be in f.zone, and they can be in UTC
	var seen string
	switch {
	case f.createdType == "timestamp": // no two zones are more than 26 hours apart
		ahead := func(zone string) string {
			return "bool_or(" + in(t.Created, zone) + " BETWEEN now() + interval '10 minutes' AND now() + interval '27 hours')"
		}
		contradicts = ahead(t.Zone)
		fitsUTC = "NOT " + ahead("UTC")
		seen = t.Created + " is then in the future"
	case f.createdType == "timestamptz" && f.dueType == "timestamp": // most rows are due when they are written
		near := func(zone string) string {
			return "count(*) FILTER (WHERE " + in(t.Due, zone) + " BETWEEN " + outboxsql.Column(t.Created) + " - interval '1 minute' AND " +
				outboxsql.Column(t.Created) + " + interval '1 minute')"
		}
		contradicts = near("UTC") + " > " + near(t.Zone)
		fitsUTC = "true"
		seen = t.Due + " agrees with " + t.Created + " in UTC"
	default:
		return nil
	}

	sql := "SELECT " + contradicts + ", " + fitsUTC + t.fromSample(f)
	_ = readRows(ctx, conn, sql, func(row decoder.Tuple) {
		if !outboxsql.IsTrue(row[0]) {
			return
		}
		d = &ZoneDoubt{Seen: seen}
		if outboxsql.IsTrue(row[1]) {
			d.Zone, d.guessed = "UTC", f.createdType == "timestamp"
		}
	})
	return d
}

// isReadIn reports whether a zone has the same offset as the one in which the times are read, in each month of the coming year.
// It is false if the server does not know one of them.
func (t Times) isReadIn(ctx context.Context, conn *pgx.Conn, zone string) (same bool) {
	const months = " FROM generate_series(now(), now() + interval '11 months', interval '1 month') AS moment"
	query := "SELECT bool_and((moment" + outboxsql.AtZone(t.Zone) + ") = (moment" + outboxsql.AtZone(zone) + "))" + months
	return conn.QueryRow(ctx, query).Scan(&same) == nil && same
}

// findZone sets time_zone if the table shows another zone than the server's, and otherwise notes a doubt.
// If the zone decides when rows are due, and the table does not prove one, polling asks.
func findZone(ctx context.Context, f *Find, created, due *column, conn *pgx.Conn) {
	d, err := Times{Table: f.Table, Due: f.Due, Created: created.name()}.Doubt(ctx, conn)
	if err != nil {
		f.noteFailure("Its time zone was not checked", err)
	}
	if d == nil {
		return
	}

	isProven := d.Zone != "" && !d.guessed
	if f.Due != "" && due.Type == "timestamp" && !isProven {
		f.forPolling = append(f.forPolling, zoneQuestion(ctx, conn, d))
	}
	switch {
	case d.Zone != "":
		f.Keys["time_zone"] = d.Zone
		f.note("Check time_zone: without it, " + d.Seen + ".")
	case d.Minor:
		f.note(d.Seen + ". Set time_zone to " + d.Value() + ".")
	case !d.Unclear:
		f.note("Set time_zone to " + d.Value() + ": " + d.Seen + ".")
	}
}

// zoneQuestion asks for the zone of the application. It offers UTC, and the server's zone.
func zoneQuestion(ctx context.Context, conn *pgx.Conn, d *ZoneDoubt) config.Question {
	q := config.Question{
		Key:     "time_zone",
		Text:    "In which zone does the application write times? That is in doubt: " + d.Seen + ". For another zone, write its name, such as Europe/Berlin.",
		Answers: []config.Answer{{Value: "UTC", Meaning: "in UTC, as most ORMs do"}},
	}
	if (Times{}).isReadIn(ctx, conn, "UTC") {
		return q
	}

	var server string
	if err := conn.QueryRow(ctx, "SELECT "+outboxsql.ServerZone).Scan(&server); err != nil || !strings.Contains(server, "/") {
		server = "" // the key's default: a zone such as CET means another one as its value
	}
	q.Answers = append(q.Answers, config.Answer{Value: server, Meaning: "in the server's zone"})
	return q
}
