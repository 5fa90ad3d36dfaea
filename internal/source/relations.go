package source

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
)

// TableOIDs returns the outboxes by the OIDs of their tables. A renamed table keeps its OID.
func (s *Source) TableOIDs(ctx context.Context, sql *pgx.Conn) (map[uint32]*Outbox, error) {
	ctx, cancel := context.WithTimeout(ctx, AnswerTimeout)
	defer cancel()
	oids := map[uint32]*Outbox{}
	for _, o := range s.Outboxes {
		schema, name, _ := strings.Cut(o.Table.Name, ".")
		var oid uint32
		err := sql.QueryRow(ctx, `SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
			WHERE n.nspname = $1 AND c.relname = $2`, schema, name).Scan(&oid)
		if err != nil {
			return nil, fmt.Errorf("read OID of table %s: %w", o.Table.Name, err)
		}
		oids[oid] = o
	}
	return oids, nil
}

// PublishedTables holds by which publication each table of the stream comes, if there are several. Only inserts into tables of the
// outboxes' publication count in the positions of rows, so positions do not depend on which features tables are followed.
type PublishedTables struct {
	// Counted says for each "schema.table" whether the outboxes' publication has it. It is nil if there is only one publication.
	Counted map[string]bool
	// Others holds the tables that only the other publication has. It is nil without a features' publication.
	Others map[string]bool
	// UpTo is the LSN of the reading. Rows committed after it may be from a table that was added since.
	UpTo decoder.LSN
}

// PublishedTables reads the tables of the outboxes' and the features' publication, and of another one.
func (s *Source) PublishedTables(ctx context.Context, sql *pgx.Conn, other string) (p PublishedTables, err error) {
	ctx, cancel := context.WithTimeout(ctx, AnswerTimeout)
	defer cancel()
	defer func() {
		if err != nil {
			err = fmt.Errorf("read tables of publications %s and %s: %w", s.Slot.Publication, s.Slot.Features, err)
		}
	}()
	if s.Slot.Features == "" {
		other = "" // not needed
	} else {
		p.Others = map[string]bool{}
	}

	var now string
	if err := sql.QueryRow(ctx, "SELECT pg_current_wal_insert_lsn()::text").Scan(&now); err != nil {
		return p, err
	}
	if p.UpTo, err = decoder.ParseLSN(now); err != nil {
		return p, err
	}

	// The stream names a partition by its own name or by its root's.
	rows, err := sql.Query(ctx, `SELECT n.nspname || '.' || c.relname, bool_or(p.pubname = $1), bool_and(p.pubname = $3)
		FROM pg_publication p, LATERAL (`+pgcatalog.Streamed("p")+`) t, unnest(ARRAY[t.id, pg_partition_root(t.id)::oid]) AS named, pg_class c, pg_namespace n
		WHERE p.pubname IN ($1, $2, $3) AND c.oid = named AND n.oid = c.relnamespace GROUP BY 1`, s.Slot.Publication, s.Slot.Features, other)
	if err != nil {
		return p, err
	}

	p.Counted = map[string]bool{}
	var (
		table                string
		counted, onlyInOther bool
	)
	_, err = pgx.ForEachRow(rows, []any{&table, &counted, &onlyInOther}, func() error {
		if onlyInOther {
			p.Others[table] = true
		} else {
			p.Counted[table] = counted
		}
		return nil
	})
	return p, err
}
