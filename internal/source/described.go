package source

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// Described holds the tables of all outboxes as the catalog showed them at one moment, by their names.
//
// It serves one start, one command or one round of a watcher, and is passed on as an argument. Keep it no longer: a migration can change a
// table at any time, and a stale description would let a check pass that protects rows.
type Described map[string]outboxsql.Opened

// Describe reads the tables of all outboxes together, and waits for no lock. An outbox that is missing or does not fit is no error of Describe.
func (s *Source) Describe(ctx context.Context, q outboxsql.Querier) (Described, error) {
	specs := make([]outboxsql.Spec, len(s.Outboxes))
	for i, o := range s.Outboxes {
		specs[i] = o.Spec()
	}
	all, err := outboxsql.OpenAll(ctx, q, specs)
	if err != nil {
		return nil, err
	}

	described := make(Described, len(all))
	for i, opened := range all {
		described[specs[i].Name] = opened
	}
	return described, nil
}

// Open returns the result that outboxsql.Open would have had for an outbox.
func (d Described) Open(o *Outbox) (*outboxsql.Table, error) {
	opened := d[o.Table.Name]
	return opened.Table, opened.Unfit
}

// Fitting returns the table of an outbox, or nil if it is missing or does not fit, which other checks report.
func (d Described) Fitting(o *Outbox) *outboxsql.Table { return d[o.Table.Name].Table }

// WithOtherKeysThan returns the outboxes that fit, and whose table or key columns are not those of an earlier description.
func (d Described) WithOtherKeysThan(earlier Described) Described {
	changed := Described{}
	for name, now := range d {
		if now.Table != nil && !hasSameKeys(now.Table, earlier[name].Table) {
			changed[name] = now
		}
	}
	return changed
}

func hasSameKeys(now, earlier *outboxsql.Table) bool {
	if earlier == nil {
		return false
	}
	a, errA := now.KeyForm()
	b, errB := earlier.KeyForm()
	return errA == nil && errB == nil && a == b
}
