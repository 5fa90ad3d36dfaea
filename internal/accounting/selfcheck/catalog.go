package selfcheck

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// catalog holds what a round reads from PostgreSQL's catalog, once for all outboxes. These reads wait for no table's lock, so a locked
// outbox cannot delay the others.
type catalog struct {
	described source.Described
	surveyed  map[string]outboxsql.Surveyed
	indexes   map[string]outboxsql.Indexes
	// err is the error of reading the catalog. If it is set, the other fields are incomplete, and every outbox fails with it.
	err error
}

// perOutbox is added to the timeout of readCatalog for each outbox, because the server checks configured values one table at a time.
const perOutbox = time.Second

func (r *Round) readCatalog(ctx context.Context) (c catalog) {
	names := r.Source.OutboxNames()
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout+time.Duration(len(names))*perOutbox)
	defer cancel()

	c.described, c.err = r.Source.Describe(ctx, r.SQL)
	if c.err == nil {
		c.surveyed, c.err = outboxsql.Survey(ctx, r.SQL, names)
	}
	if c.err == nil {
		c.indexes, c.err = outboxsql.FullIndexesOfAll(ctx, r.SQL, names)
	}
	return c
}
