package source

import (
	"cmp"
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/slot"
)

// TableOIDs returns the outboxes by the OIDs of their tables. A renamed table keeps its OID. A dropped one has the OID that it had.
func (s *Source) TableOIDs(ctx context.Context, sql *pgx.Conn, dropped slot.Dropped) (map[uint32]*Outbox, error) {
	ctx, cancel := context.WithTimeout(ctx, AnswerTimeout)
	defer cancel()
	var found []uint32
	const query = `SELECT ARRAY(SELECT coalesce((` + pgcatalog.OIDOfNamed + `), 0) FROM unnest($1::text[]) WITH ORDINALITY AS named (name, n) ORDER BY n)`
	if err := sql.QueryRow(ctx, query, s.Slot.Tables).Scan(&found); err != nil {
		return nil, fmt.Errorf("read OIDs of the outboxes: %w", err)
	}

	oids := map[uint32]*Outbox{}
	for i, oid := range found {
		oid = cmp.Or(oid, dropped[s.Slot.Tables[i]].OID)
		if oid == 0 { // it has vanished since the check of the publication, which the next attempt repeats
			return nil, fmt.Errorf("read OID of table %s: %w", s.Slot.Tables[i], pgx.ErrNoRows)
		}
		oids[oid] = s.Outboxes[i]
	}
	return oids, nil
}

// PublishedTables says by which publication the slot sends each table. Despite its name, it is not limited to the published tables of tables[],
// which Source.Tables holds. A slot reads up to three publications: the outboxes', the features' and the tables'. Package pipeline
// decides from this, in roleOf, whose inserts count in outbox positions.
//
// The zero value stands for a session that reads only the outboxes' publication. Every table then counts.
type PublishedTables struct {
	// Counted is keyed by "schema.table". The value is true if the outboxes' publication has the table, and false if the features' publication
	// has it and the outboxes' does not. A table that neither has is absent. The map is nil only in the zero value.
	Counted map[string]bool
	// Others holds the tables that only the tables' publication has. It tells them from a table that joins the features' publication after the
	// reading. Without a features' publication that cannot happen, so Others is nil, whatever the tables' publication has.
	Others map[string]bool
	// UpTo is the LSN of the reading. Rows committed after it may be from a table that was added since.
	UpTo decoder.LSN
}

// PublishedTables reads which tables the slot's publications have now. other names the tables' publication, or is "" if the session does not read
// it. Counted is not nil in the result.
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
