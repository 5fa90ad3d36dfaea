package source

import (
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// SpecOf returns the table of a configured outbox, for a caller that has no Source.
func SpecOf(cfg *config.Config, c *config.Outbox) outboxsql.Spec {
	p := c.Published
	s := outboxsql.Spec{
		Table: c.EventTable(), OrderBy: c.OrderBy, Due: c.Due, TimeZone: c.TimeZone,
		Published: outboxsql.PublishedColumn{Column: p.Column, Done: p.Done, At: p.At, Pending: p.Pending},
		Marks:     cfg.Polls() && cfg.Poll.Published == "mark", Deletes: cfg.Polls() && cfg.Poll.Published == "delete",
	}
	if !cfg.Polls() {
		s.MaxRow = int(cfg.Publish.MaxRow)
	}
	return s
}

// Spec returns the outbox's table.
func (o *Outbox) Spec() outboxsql.Spec {
	s := o.spec
	s.Table = o.Table
	return s
}
