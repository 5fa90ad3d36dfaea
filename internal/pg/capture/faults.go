package capture

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// Fault is a reason why changes of a table get no events, or wrong ones.
type Fault struct {
	Table string
	Why   string
	Fix   string
}

// Again returns the advice to repeat the command.
func Again(table string) string {
	return "run tidegate migrate capture " + shquote.Word(table) + " with the options of the first run"
}

// Broken returns the captures that have ended, or whose events are taken for those of another table or tenant. layers has the configured outboxes,
// each with its table of features or "". Captures into other outboxes are left out. all is the result of List. A capture has at most one fault.
// One that has ended has none for that if its table's name was captured again.
func Broken(ctx context.Context, db *pgx.Conn, all []Installed, layers map[string]string) (faults []Fault, err error) {
	tenants, err := tenantColumns(ctx, db, all)
	if err != nil {
		return nil, err
	}
	for _, c := range all {
		layer, ours := layers[c.Outbox]
		renewed := slices.ContainsFunc(all, func(other Installed) bool { return other.Table == c.MadeFor })
		before := len(faults)
		switch {
		case !ours, c.Table == "" && renewed:
		case c.Table == "":
			faults = append(faults, Fault{
				c.MadeFor, "the capture has ended: the table or its triggers were dropped, as by ogr2ogr -overwrite or shp2pgsql -d",
				fmt.Sprintf("%s; if the end was intended: DROP FUNCTION IF EXISTS %s(), %[2]s(integer)", Again(c.MadeFor), c.Function),
			})
		case c.Replaced && !renewed:
			faults = append(faults, Fault{
				c.MadeFor, "the capture has ended: the table was replaced, and the triggers are on " + c.Table,
				"run tidegate migrate capture " + shquote.Word(c.Table) + " --remove, then " + Again(c.MadeFor),
			})
		case !c.Enabled:
			faults = append(faults, Fault{c.Table, "a capture trigger is disabled or missing", Again(c.Table)})
		case tenants[c.Outbox] != "" && !c.writesTenant(tenants[c.Outbox]):
			faults = append(faults, Fault{
				c.Table, "the capture leaves " + c.Outbox + "." + tenants[c.Outbox] + " to its default, so its events can get a wrong tenant", Again(c.Table),
			})
		case c.Features && layer != "" && layer != c.Table:
			var view bool // which may show the captured table
			if err := db.QueryRow(ctx, "SELECT EXISTS (SELECT FROM pg_views WHERE schemaname || '.' || viewname = $1)", layer).Scan(&view); err != nil {
				return nil, fmt.Errorf("look for view %s: %w", layer, err)
			}
			if !view {
				faults = append(faults, Fault{
					c.Table, "its captured changes in " + c.Outbox + " are published as changes of " + layer,
					"correct outboxes[].feature.table, or " + OwnOutbox(c.Table, c.Outbox),
				})
			}
		}
		if ours && c.Bare > 0 && len(faults) == before { // it comes last, because each new partition would hide a graver fault
			faults = append(faults, c.barePartitions())
		}
	}
	return faults, nil
}

func (c Installed) barePartitions() Fault {
	fix := Again(c.Table)
	if c.Current {
		fix = "run tidegate migrate capture " + shquote.Word(c.Table) + " --partitions, and add that to the job that creates them"
	}
	lack := units.Count(c.Bare, "partition lacks", "partitions lack")
	return Fault{c.Table, lack + " the capture triggers, so a statement that names a partition may have no events", fix}
}

// Faults returns the captures that Broken finds, and the tables whose changes wait in tidegate.uncaptured. layers maps each configured
// outbox to its table of features, or to "".
func Faults(ctx context.Context, db *pgx.Conn, layers map[string]string) ([]Fault, error) {
	all, err := List(ctx, db)
	if err != nil || len(all) == 0 {
		return nil, err
	}
	faults, err := Broken(ctx, db, all, layers)
	if err != nil {
		return nil, err
	}
	tables, err := ReadUncaptured(ctx, db)
	for _, c := range all {
		i := slices.IndexFunc(tables, func(u Uncaptured) bool { return u.Table == c.Table })
		if _, ours := layers[c.Outbox]; !ours || i < 0 || c.Table == "" {
			continue
		}
		fault := Fault{c.Table, "changes wait in tidegate.uncaptured", "if that lasts, remove the cause in its column problem, then " + Again(c.Table)}
		if tables[i].MayBeTruncate {
			fault = Fault{c.Table, "changes have no events, " + AsTruncate, TruncateFix}
		}
		faults = append(faults, fault)
	}
	return faults, err
}

// Uncaptured counts the changes of a table and its partitions in tidegate.uncaptured. Table is "" for those of dropped tables.
type Uncaptured struct {
	Table   string
	Changes int64
	// MayBeTruncate means that the table has forced row security, and a change that nothing retries. Only its owner can read more.
	MayBeTruncate bool
}

// These say what Uncaptured.MayBeTruncate means, and what to do.
const (
	AsTruncate  = "such as a TRUNCATE, whose rows forced row security hides"
	TruncateFix = "as the table's owner, run SELECT problem FROM tidegate.uncaptured, which says what to do"
)

// ReadUncaptured returns the tables that have changes in tidegate.uncaptured.
func ReadUncaptured(ctx context.Context, db *pgx.Conn) ([]Uncaptured, error) {
	const query = `SELECT coalesce(n.nspname || '.' || c.relname, ''), sum(changes)::bigint, coalesce(bool_or(tried AND relforcerowsecurity), false)
		FROM (SELECT relation, tried, count(*) AS changes FROM tidegate.uncaptured_rows GROUP BY 1, 2) AS u
		LEFT JOIN pg_class c ON c.oid = coalesce(pg_partition_root(u.relation), u.relation) LEFT JOIN pg_namespace n ON n.oid = c.relnamespace
		GROUP BY 1 ORDER BY 1`
	rows, _ := db.Query(ctx, query) // CollectRows returns its error
	tables, err := pgx.CollectRows(rows, pgx.RowToStructByPos[Uncaptured])
	if err != nil {
		return nil, fmt.Errorf("read tidegate.uncaptured: %w", err)
	}
	return tables, nil
}
