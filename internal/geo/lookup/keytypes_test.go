package lookup_test

import (
	"fmt"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/testkit/keytypes"
)

func TestFeatureIsFoundByAnIDOfAnyType(t *testing.T) {
	t.Parallel()
	shared := newFixture(t, "id int")
	shared.exec(keytypes.SQL)
	for _, typ := range keytypes.All() {
		t.Run(typ.Name, func(t *testing.T) {
			f := shared.withTable(t, "id "+typ.Name+" PRIMARY KEY, version int, geom geometry")
			for i, id := range typ.Values {
				f.exec(fmt.Sprintf("INSERT INTO features VALUES (%s, 1, 'POINT(%d 0)')", pgquote.Literal(id), i))
			}
			last, first := f.row(typ.Values[2], "1"), f.row(typ.Values[0], "1")
			f.batch(last, first)
			wantJSON(t, last.Feature, `{"type":"Point","coordinates":[2,0]}`)
			wantJSON(t, first.Feature, `{"type":"Point","coordinates":[0,0]}`)
		})
	}
}
