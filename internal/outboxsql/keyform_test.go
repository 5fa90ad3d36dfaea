package outboxsql_test

import (
	"testing"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

func TestWhichChangesOfATableChangeItsKeys(t *testing.T) {
	type form = outboxsql.KeyForm
	was := form{
		ID:   outboxsql.KeyColumn{Name: "id", Number: 1, Type: pgtype.Int4OID},
		Time: outboxsql.KeyColumn{Name: "at", Number: 2, Type: pgtype.TimestamptzOID},
	}
	for name, c := range map[string]struct {
		change   func(*form)
		id, time bool
	}{
		"renamed columns":         {func(f *form) { f.ID.Name, f.Time.Name = "key", "made" }, false, false},
		"a wider id":              {func(f *form) { f.ID.Number, f.ID.Type = 3, pgtype.Int8OID }, false, false},
		"another id":              {func(f *form) { f.ID.Name, f.ID.Number = "key", 3 }, true, false},
		"a uuid":                  {func(f *form) { f.ID.Type = pgtype.UUIDOID }, true, false},
		"a new table":             {func(f *form) { f.Relation, f.ID.Type = 1, pgtype.UUIDOID }, false, false},
		"a dump":                  {func(f *form) { f.Database, f.Time.Number = 1, 3 }, false, false},
		"a dump and another time": {func(f *form) { f.Database, f.Time.Name = 1, "made" }, false, true},
		"a replaced time":         {func(f *form) { f.Time.Number = 3 }, false, true},
		"a rounded time":          {func(f *form) { f.Time.Modifier = 3 }, false, true},
		"a time without a zone":   {func(f *form) { f.Time.Type = pgtype.TimestampOID }, false, true},
	} {
		now := was
		c.change(&now)
		for _, pair := range [][2]form{{now, was}, {was, now}} {
			id := pair[0].MovesID(pair[1]) || pair[0].RetypesID(pair[1])
			if id != c.id || pair[0].SameTime(pair[1]) == c.time {
				t.Errorf("%s: the id changes: %t; the time stays: %t", name, id, pair[0].SameTime(pair[1]))
			}
		}
	}
}
