package outboxsql_test

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

func TestOlderRowGetsNullOnlyWhereNothingIsLost(t *testing.T) {
	columns := func(names string) (all []event.Column) {
		for name := range strings.FieldsSeq("aggregatetype aggregateid type " + names) {
			all = append(all, event.Column{Name: name, TypeOID: pgtype.TextOID})
		}
		return all
	}
	for name, tc := range map[string]struct {
		row, table string
		only       map[string][]string
		binds      bool
	}{
		"added":                  {"id payload", "id payload tenant", nil, true},
		"added, another dropped": {"id old payload", "id payload tenant", nil, true},
		"last one renamed":       {"id payload org", "id payload tenant", nil, false},
		"renamed, another added": {"id org payload", "id tenant payload more", nil, false},
		"not in the table":       {"id payload", "id payload more", nil, false},
		"new payload":            {"id tenant", "id tenant payload", nil, false},
		"new id":                 {"payload tenant", "payload tenant id", nil, false},
		"filter excludes NULL":   {"id payload", "id payload tenant", map[string][]string{"tenant": {"a"}}, false},
		"filter includes NULL":   {"id payload", "id payload tenant", map[string][]string{"tenant": {"a", event.Null}}, true},
	} {
		table := &event.Table{Name: "public.outbox", Kind: event.KindEvent, Carried: []string{"tenant"}, Only: tc.only}
		binds := outboxsql.BindOlder(table, columns(tc.row), columns(tc.table)) != nil
		if binds != tc.binds {
			t.Errorf("%s: binds is %t", name, binds)
		}
	}
}
