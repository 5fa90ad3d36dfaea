package earlier

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// checkFormerTable refuses an outbox that this source has published under another name, or with another id.
func (c nameCheck) checkFormerTable(ctx context.Context) error {
	name := c.table.Name
	if _, err := c.ids.Of(name); err != nil {
		return err
	}
	now, err := c.table.KeyForm()
	if err != nil {
		return err
	}

	was, known := c.ids.ByTable[name]
	switch {
	case now.MovesID(was.Keys):
		return c.refuse("it was published with the id column "+was.Keys.ID.Name, "set outboxes[].columns.id: "+config.InlineYAML(was.Keys.ID.Name), name)
	case now.RetypesID(was.Keys):
		return c.refuse("the type of its id has changed between an integer and uuid", "restore the former type and values of column "+now.ID.Name, name)
	case now.SameTable(was.Keys):
		return nil
	}

	formers, err := c.formerTables(ctx)
	if err != nil {
		return err
	}
	for _, former := range formers {
		same, err := c.wasTable(ctx, former, now)
		if err != nil {
			return err
		}
		if Classify(Traces{Progress: known, OtherName: same}) == Renamed {
			return c.refuse("it was published as "+former+", and renamed since", renameBack(c.search.source, former), name, former)
		}
	}
	return nil
}

// formerTables returns the other tables that the source has published, and that no operator has released. If the bucket is lost, only
// the stream names them.
func (c nameCheck) formerTables(ctx context.Context) ([]string, error) {
	own := c.search.nameOf(c.outbox)
	tables := slices.Collect(maps.Keys(c.ids.ByTable))
	bucket, err := c.tracer.info(ctx, publish.ParkedStream)
	if bucket == nil && err == nil {
		var found streamTraces
		found, err = c.tracer.read(ctx, c.outbox.StreamName)
		for name := range found.byName {
			if name.source == own.source {
				tables = append(tables, name.table)
			}
		}
	}
	slices.Sort(tables)
	return slices.DeleteFunc(tables, func(table string) bool { return table == own.table }), err
}

// wasTable reports whether the outbox had a former name. A restore from a dump gives it another OID, which may be the former one of
// another outbox, so the events count too. True refuses the start. now is the outbox's present key form, which has the OID of its table.
func (c nameCheck) wasTable(ctx context.Context, former string, now outboxsql.KeyForm) (bool, error) {
	own := c.search.nameOf(c.outbox)
	_, hasIDRecord := c.ids.ByTable[own.table]
	sameOID := now.SameTable(c.ids.ByTable[former].Keys)
	formerIsConfigured := c.configured[former]
	switch {
	case sameOID && !hasIDRecord:
		return true, nil
	case formerIsConfigured && !sameOID:
		return false, nil
	}

	// The OID does not decide. See whether the events under the present or the former name were made from rows of this table.
	found, err := c.tracer.read(ctx, c.outbox.StreamName)
	if err != nil {
		return false, err
	}
	ownEvents := found.byName[own]
	formerEvents := found.byName[publishedName{own.source, former}]
	matchesOwnEvents, err := c.hasRowOf(ctx, ownEvents)
	switch {
	case err != nil:
		return false, err
	case matchesOwnEvents && !sameOID:
		return false, nil
	case !matchesOwnEvents && sameOID && !formerIsConfigured:
		return true, nil
	}
	return c.hasRowOf(ctx, formerEvents)
}

// refuse returns the error for other message ids. Deleting the id records of some tables allows them.
func (c nameCheck) refuse(why, fix string, tables ...string) error {
	joint := ". To go on with other ids, follow " + idsPage + ", with: "
	for _, table := range tables {
		if _, ok := c.ids.ByTable[table]; ok {
			fix += joint + kvrecord.DeleteCommand(parking.IDsKey(c.search.sourceName(), table))
			joint = " && "
		}
	}
	return &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("check outbox %s: %s, so its rows would get other message ids", c.table.Name, why), Hint: fix}
}

// idsPage explains how to give an outbox other message ids on purpose.
const idsPage = "docs/running.md#rename-an-outbox-or-replace-its-id"

// renameBack returns the advice for an outbox that had another name.
func renameBack(s *source.Source, former string) string {
	steps := []string{"give it its former name and schema", "set outboxes[].table: " + config.InlineYAML(former)}
	if !s.Polls() {
		steps = append(steps, "start the bridge", "run tidegate parked retry --all if rows are parked")
	}
	return strings.Join(steps, "; ")
}
