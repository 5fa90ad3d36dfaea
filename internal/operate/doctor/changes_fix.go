package doctor

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/catalog"
	"github.com/tidegate-cdc/tidegate/slot"
)

// refusedTable returns the finding for a table that run refuses.
func refusedTable(refused *slot.RefusedError) Finding {
	return found(Fail, refused.Seen, stepsOf(refused.Fix, refused.FixIsSQL)...)
}

// unprepared returns the finding for a table that lacks its replica identity, a grant, or its place in the publication. The fix has all of
// these, so that one round is enough. It never adds a table whose UPDATE or DELETE would then fail.
func (f *Facts) unprepared(ctx context.Context, o *source.Outbox, seen string) Finding {
	p, err := f.source.Prepare(ctx, f.sql, o.Changes)
	if refused, is := errors.AsType[*slot.RefusedError](err); is {
		return refusedTable(refused)
	}
	if err != nil {
		return couldNotPrepare(seen, err)
	}
	in, err := catalog.ReadMembership(ctx, f.sql, p.Shape, f.config.Slot.TablesPublication, f.slot.Publication, f.slot.Features)
	if err != nil {
		return couldNotPrepare(seen, err)
	}

	var fix []Step
	switch {
	case in.Absent:
		fix = f.addTable(p, in)
	case p.Unfit:
		fix = setIdentities(p.Identities)
	}
	return found(Fail, seen, append(fix, granting(p.Grants)...)...)
}

func couldNotPrepare(seen string, err error) Finding {
	return found(Fail, seen, step(Do, "run tidegate doctor again, as it could not work out the fix: %s", oneLine(err)))
}

// addTable returns the steps that give a table its identity, and then publish it.
func (f *Facts) addTable(p *catalog.Preparation, in catalog.Membership) (fix []Step) {
	add := in.Fix
	switch {
	case in.Remedy != catalog.Create:
	case f.createsPublication == "":
		f.createsPublication = p.Shape.Name
	default:
		fix = []Step{step(Do, "first run the fix of %s, which creates the publication", f.createsPublication)}
		add = catalog.AddTableSQL(f.config.Slot.TablesPublication, p.Shape.Name)
	}

	if !p.Unidentified {
		return slices.Concat(fix, setIdentities(p.Identities), statements(add))
	}
	// psql goes on after an error. If the lock is not granted, the table must stay out of the publication.
	return append(fix, step(SQL, "BEGIN; SET LOCAL lock_timeout = '2s'; %s; %s; COMMIT", strings.Join(p.Identities, "; "), add))
}

func setIdentities(identities []string) []Step {
	if len(identities) == 0 {
		return nil
	}
	return statements("SET lock_timeout = '2s'; " + strings.Join(identities, "; "))
}
