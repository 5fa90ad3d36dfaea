package slot

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
)

// FeatureTable is what a Catalog knows of a table or view of features.
type FeatureTable struct {
	// OID is the one that the table had when it was last seen. It is 0 for a view, because the features outlast its drop.
	OID uint32 `json:"oid,omitempty"`
	// Uncounted means that only the features' publication had the table, so that its inserts do not count in outbox positions. After a
	// drop, nothing else shows that.
	Uncounted bool `json:"uncounted,omitempty"`

	// Absent means that nothing has its name, and Dropped that its OID is gone too.
	Absent  bool `json:"-"`
	Dropped bool `json:"-"`
	// Unlisted means that its name is known from before, and that the features' publication exists without it, as after a reload, or as a view.
	Unlisted bool `json:"-"`
}

// ReadFeatures sets c.FeaturesVersion, and c.Features for the named tables, without Uncounted. It leaves out those that neither exist, nor are known to
// an earlier catalog, which may be nil. publication is Config.Features.
func (c *Catalog) ReadFeatures(ctx context.Context, conn *pgx.Conn, before *Catalog, tables []string, publication string) error {
	c.Features = map[string]FeatureTable{}
	if len(tables) == 0 {
		return nil
	}
	var known map[string]FeatureTable
	if before != nil {
		known = before.Features
	}
	former := make([]uint32, len(tables))
	for i, name := range tables {
		former[i] = known[name].OID
	}

	query := `SELECT named.name, found.oid IS NULL,
			CASE WHEN found.oid IS NULL THEN named.former WHEN found.relkind IN ('r', 'p') THEN found.oid ELSE 0::oid END,
			found.oid IS NULL AND named.former <> 0 AND NOT EXISTS (SELECT FROM pg_class WHERE oid = named.former),
			found.oid IS NOT NULL AND EXISTS (SELECT FROM pg_publication p WHERE pubname = $3::text AND NOT ` + pgcatalog.Holds("p", "found.oid") + `),
			coalesce((` + publicationVersion("$3::text") + `), '')
		FROM unnest($1::text[], $2::oid[]) AS named (name, former) LEFT JOIN pg_class found ON found.oid = (` + pgcatalog.OIDOfNamed + `)`
	var (
		name string
		t    FeatureTable
	)
	rows, _ := conn.Query(ctx, query, tables, former, publication) // ForEachRow returns the error
	_, err := pgx.ForEachRow(rows, []any{&name, &t.Absent, &t.OID, &t.Dropped, &t.Unlisted, &c.FeaturesVersion}, func() error {
		if _, isKnown := known[name]; isKnown || !t.Absent {
			t.Unlisted = t.Unlisted && isKnown
			c.Features[name] = t
		}
		return nil
	})
	if err != nil {
		return named("look for the tables of features", classify(err, Config{Publication: c.name}))
	}
	return nil
}

// publicationVersion returns the query for a digest of the catalog rows of a publication, and of its tables with their keys and columns.
func publicationVersion(name string) string {
	return `SELECT concat(p.xmin, '/', (SELECT sum(hashtextextended(concat(c.oid, '/', c.xmin,
				ARRAY(SELECT xmin FROM pg_publication_rel WHERE prrelid = c.oid), ARRAY(SELECT xmin FROM pg_index WHERE indrelid = c.oid),
				ARRAY(SELECT xmin FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0)), 0))
			FROM (` + pgcatalog.Held("p") + `) held JOIN pg_class c ON c.oid = held.id))
		FROM pg_publication p WHERE pubname = ` + name
}
