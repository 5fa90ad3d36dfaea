package explain

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// cutTable returns the outbox or published table with whose name and a colon a reference begins, and the rest. Otherwise it returns nil and ref.
func cutTable(src *source.Source, ref string) ([]*source.Outbox, string) {
	for _, o := range src.All() {
		if id, ok := strings.CutPrefix(ref, o.Table.Name+":"); ok && id != "" {
			return []*source.Outbox{o}, id
		}
	}
	return nil, ref
}

// candidates returns the id that a reference names, and the outboxes that may have it.
func candidates(src *source.Source, ref string) ([]*source.Outbox, string) {
	if named, id := cutTable(src, ref); named != nil {
		return named, id
	}
	if len(src.Outboxes) == 0 {
		return src.Tables, ref
	}
	return src.Outboxes, ref
}

// choose explains the row of the outbox that has the id in its table or, if none has, in its stream or among its parked rows. all is not empty,
// and holds either outboxes or published tables. It is a usage error if several have the id. If none has, the result is that of the first, with
// StateNowhere. An outbox that cannot be read is a note if another has the row, and otherwise the error.
func choose(ctx context.Context, all []*explaining) (*Explanation, error) {
	if all[0].out.ID == "" {
		return nil, nameTable(all, "the id is empty")
	}
	if x := all[0]; x.outbox.Changes != nil {
		if len(all) > 1 {
			return nil, nameTable(all, "several tables may have this key")
		}
		if x.msgID != "" {
			return x.out, x.explainChange(ctx)
		}
		return x.out, x.explainKey(ctx)
	}

	var read []*explaining
	var failed error
	for _, x := range all {
		switch err := x.read(ctx); {
		case err == nil:
			read = append(read, x)
		case len(all) == 1 || exitcode.Code(err) != exitcode.Usage: // an id of another type is not in this table
			failed = cmp.Or(failed, err)
		}
	}
	if len(read) == 0 {
		return nil, cmp.Or(failed, nameTable(all, "not a valid id for any outbox"))
	}

	inTable := slices.ContainsFunc(read, func(x *explaining) bool { return x.out.InTable })
	var found []*explaining
	for _, x := range read {
		if inTable && !x.out.InTable {
			continue
		}
		if err := x.locate(ctx); err != nil {
			return nil, err
		}
		if x.out.State != StateNowhere {
			found = append(found, x)
		}
	}

	switch len(found) {
	case 0:
		for _, x := range read[1:] {
			read[0].out.Notes = append(read[0].out.Notes, x.out.Detail)
		}
		return read[0].out, failed
	case 1:
		if failed != nil {
			found[0].out.Notes = append(found[0].out.Notes, "another outbox was not searched: "+failed.Error())
		}
		return found[0].out, nil
	}
	return nil, nameTable(found, "several outboxes have this id")
}

// nameTable returns the error that asks for one of some outboxes.
func nameTable(of []*explaining, why string) error {
	tables := make([]string, len(of))
	for i, x := range of {
		tables[i] = x.out.Table
	}
	hint := "write schema.table:id; the outboxes are "
	if of[0].outbox.Changes != nil {
		hint = "write schema.table:key; the tables are "
	}
	hint += strings.Join(tables, ", ")
	if strings.Contains(of[0].out.ID, "/") {
		hint += "; " + AggregateHint(of[0].out.ID)
	}
	return &exitcode.Error{
		Code: exitcode.Usage, Err: fmt.Errorf("explain %q: %s", of[0].out.ID, why),
		Hint: hint,
	}
}
