package remove

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// Statement is SQL that the user runs to finish an uninstall.
type Statement struct {
	Who string // may run it, such as "role app" or "a superuser"
	SQL string
}

func (r *Removal) addToUninstall(statements ...Statement) {
	r.Statements = append(r.Statements, statements...)
	if r.ownerDoubt != "" {
		r.Unproven = true
		return
	}
	for _, s := range statements {
		r.Uninstall = append(r.Uninstall, s.SQL)
	}
}

// sharer returns a clause that says what else may use the roles and publications of the source, or "".
func (r *Removal) sharer() string {
	reader := slices.IndexFunc(r.others, func(o other) bool { return o.mayRead(r.here.OID) })
	switch {
	case r.otherSlot != "":
		return "the database also has slot " + r.otherSlot
	case reader >= 0:
		return "source " + r.others[reader].Source + " may read this database too"
	case r.ownerDoubt != "" && !r.seemsRemoved():
		return "nothing proves that the source belongs to this database"
	}
	return ""
}

// seemsRemoved reports whether the source has no record and nothing that tidegate could remove, as after an earlier removal.
func (r *Removal) seemsRemoved() bool {
	return r.checkpoint == nil && r.last.Started.IsZero() && !r.needsProof()
}

// planUnreadPublications leaves the publications of a polling source to their owners. tidegate init --sql has created them if a slot was tried first.
func (r *Removal) planUnreadPublications(ctx context.Context) error {
	if r.usesSlot() || r.sharer() != "" {
		return nil
	}
	publications, err := r.readPublications(ctx)
	for _, p := range publications {
		r.addToUninstall(Statement{Who: "role " + p.Owner, SQL: p.dropSQL()})
	}
	return err
}

// planCommitOrder leaves the triggers of polled outboxes to their owners. Without a poller, they only cost the application time.
func (r *Removal) planCommitOrder(ctx context.Context) error {
	if r.sharer() != "" {
		return nil
	}
	triggers, err := outboxsql.ReadOrderTriggers(ctx, r.sql, r.source.OutboxNames())
	for _, t := range triggers {
		r.addToUninstall(Statement{Who: "role " + t.Owner, SQL: t.Drop})
	}
	return err
}

// listKept says what every removal leaves.
func (r *Removal) listKept(ctx context.Context) error {
	r.keepAt("all tables with their rows, indexes, triggers and replica identities, all functions, and the KV buckets. The application can go on writing events", Planned)
	if r.source.Polls() {
		r.keepAt("tidegate monitor, if one runs. Stop it, or it alerts because the bridge is gone", Planned, Applied)
		return nil
	}

	r.keepAt("tidegate monitor, if one runs. Stop it, or it reports the removed slot as lost", Planned, Applied)
	var withMark []string
	for _, o := range r.source.Kept() {
		if t, _ := o.Fitting(ctx, r.sql); t != nil && t.Has(cmp.Or(t.MarkColumn(), outboxsql.PublishedAt)) { // a table that is gone has no rows to warn of
			withMark = append(withMark, o.Table.Name)
		}
	}
	if len(withMark) > 0 {
		r.keep("the rows of %s that the slot has published. A slot marks no row, so they still look pending to a former relay, which would send them again",
			strings.Join(withMark, ", "))
	}
	return ctx.Err()
}
