package source

import (
	"testing"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

func TestRoutingIsKeptIfTheFilterSelectsTheSameRows(t *testing.T) {
	table := func(value string) *config.Table {
		return &config.Table{Table: "public.boats", Only: map[string][]string{"c": {value}}}
	}
	for _, c := range []struct {
		columnType     uint32
		saved, written string
		kept           bool
	}{
		{pgtype.BoolOID, "true", "True", true}, // saved by 0.4.0
		{pgtype.BoolOID, "True", "True", true}, // saved by 0.5.0
		{pgtype.BoolOID, "true", "False", false},
		{pgtype.Int4OID, "42", "+042", true},
		{pgtype.TextOID, "true", "True", false},
		{pgtype.TextOID, "42", "042", false},
	} {
		o := &Outbox{Changes: table(c.written), routing: table(c.saved).Routing(false)}
		only := changes.Condition{Column: changes.Column{Name: "c"}, Base: c.columnType, Values: []string{c.written}}
		kept := o.Routing(&changes.Shape{Geometry: -1, Only: []changes.Condition{only}}) == o.routing
		if kept != c.kept {
			t.Errorf("%+v: kept is %v", c, kept)
		}
	}
}
