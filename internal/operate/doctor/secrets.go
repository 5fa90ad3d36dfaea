package doctor

import (
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// checkSecrets warns of published columns that look like secrets.
func checkSecrets(ctx context.Context, f *Facts) (all []Finding) {
	for _, o := range f.source.Tables {
		published := slices.Clone(o.Changes.Columns)
		if o.Shape != nil {
			for _, i := range o.Shape.Key {
				published = append(published, o.Shape.Columns[i].Name)
			}
		}
		all = append(all, secretsFindings(ctx, f.sql, o.Changes.Table, "tables[].columns and tables[].key", published)...)
	}

	for _, o := range f.outboxes {
		published := slices.Concat(o.Table.Fields["payload"].Columns, o.Table.Fields["headers"].Columns)
		all = append(all, secretsFindings(ctx, f.sql, o.Table.Name, "outboxes[].columns", published)...)
	}

	for _, o := range f.config.Outboxes {
		all = append(all, secretsFindings(ctx, f.sql, o.Feature.Table, "outboxes[].feature.properties", o.Feature.Properties)...)
	}
	return all
}

// secretsFindings judges the columns of a table that a key of the configuration publishes.
func secretsFindings(ctx context.Context, sql *pgx.Conn, table, key string, published []string) (all []Finding) {
	if len(published) == 0 {
		return nil
	}
	columns, err := outboxsql.Columns(ctx, sql, table)
	if err != nil {
		all = one(couldNotCheck("its columns", err).of(table))
	}

	var secrets []string
	for _, c := range columns {
		if slices.Contains(published, c.Name) && detect.SecrecyOf(table, c.Name, c.TypeOID) == detect.Secret {
			secrets = append(secrets, c.Name)
		}
	}
	if secrets == nil {
		return all
	}
	return append(all, found(Warn, "published columns look like secrets, by a guess from their names: "+strings.Join(secrets, ", "),
		step(Do, "if they are secrets, remove them from %s, and replace the values that were already published", key)).of(table))
}
