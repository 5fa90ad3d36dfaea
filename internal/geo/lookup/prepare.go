package lookup

import (
	"context"
	"strconv"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

// form identifies a statement that a session may prepare.
type form struct {
	statementKey
	// together means that the layer is read once for all rows.
	together bool
	// withoutIndex means that such a read does not search an index for the ids.
	withoutIndex bool
}

// chooseForm returns the statement for rows of one statementKey, and tells the planner what suits it. A single row is always searched by
// its id, so that PostgreSQL computes no other feature where it can avoid that.
func (s *session) chooseForm(ctx context.Context, rows []*Row) (form, error) {
	f := form{statementKey: rows[0].statementKey()}
	c, described := s.catalogs[f.statementKey]
	if !described {
		var err error
		if c, err = s.describe(ctx, f.statementKey); err != nil {
			return f, err
		}
		s.catalogs[f.statementKey] = c
	}
	if f.given {
		return f, nil
	}

	a, err := s.accessTo(ctx, c.layer, rows)
	if err != nil {
		return f, err
	}
	f.together = len(rows) > 1 && a.isCheaperTogether(len(rows))
	f.withoutIndex = f.together && a.lossy
	return f, s.avoidScans(ctx, a.byIndex && !f.together)
}

// text returns the SQL of a statement, with the validity check.
func (s *session) text(f form) string {
	c := s.catalogs[f.statementKey]
	source := c.oneByOne
	switch {
	case f.withoutIndex:
		source = c.layer.together("$1", c.layer.matchWithoutIndex())
	case f.together:
		source = c.layer.together("$1", c.layer.match())
	}
	return f.table.sql(c.postgis, source, true)
}

// statement returns the name of a prepared statement, and prepares it at first use. Behind a pooler the name is
// empty: the server only checks the statement, and does not keep it.
func (s *session) statement(ctx context.Context, f form) (string, error) {
	if name, ok := s.prepared[f]; ok {
		return name, nil
	}
	name := "lookup_" + strconv.Itoa(len(s.prepared))
	if pgsession.Pooled(s.conn) {
		name = ""
	}

	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	if _, err := s.conn.Prepare(ctx, name, s.text(f), parameterTypes); err != nil {
		return "", classify("look up "+f.table.Table, err)
	}
	s.prepared[f] = name
	return name, nil
}
