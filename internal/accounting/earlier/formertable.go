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

// checkFormerTable refuses an outbox whose table was renamed, or whose id was replaced, since this source published it. The table's name
// and the id are part of every message id. With other ids, tidegate would not find the messages of published rows, and would store them
// again.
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

// formerTables returns the names that the outbox may have had: the other tables for which this source has an id record. If NATS has lost
// the bucket of these records, it takes the names from the message ids in the stream.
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

// wasTable reports whether the outbox is the table that was published under the name former. True refuses the start. now holds the table's
// present OID.
//
// A rename keeps the OID, so the OID in the former name's id record usually decides. But a restore from a dump gives every table a new OID,
// which may be the one that another outbox had. In such unclear cases, wasTable checks under which name the stream has events of this
// table's rows.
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

// refuse returns the error for an outbox whose rows would get other message ids. The hint offers two ways on. The argument fix says how to
// keep the ids. Or the operator accepts new ids, by the printed commands that delete the id records of the given tables.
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

// idsPage is the section of the manual that explains how to give an outbox other message ids on purpose.
const idsPage = "docs/running.md#rename-an-outbox-or-replace-its-id"

// renameBack returns the steps that undo the renaming of an outbox, so that its rows keep their message ids.
func renameBack(s *source.Source, former string) string {
	steps := []string{"give it its former name and schema", "set outboxes[].table: " + config.InlineYAML(former)}
	if !s.Polls() {
		steps = append(steps, "start the bridge", "run tidegate parked retry --all if rows are parked")
	}
	return strings.Join(steps, "; ")
}
