package selfcheck

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// catalog is what a round reads once for all outboxes. It waits for no lock, so no table can delay it.
type catalog struct {
	described source.Described
	surveyed  map[string]outboxsql.Surveyed
	indexes   map[string]outboxsql.Indexes
	// err is set if the rest could not be read.
	err error
}

// perOutbox is the time that readCatalog gets for each outbox, because the server checks configured values one table at a time.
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
