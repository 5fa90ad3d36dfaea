package earlier_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// In each case, table b has another OID than its id record says, as after a restore from a dump or an exchange of names.
func TestEventsTellARestoredTableFromARenamedOne(t *testing.T) {
	t.Parallel()
	s := newScene(t, "wal")
	s.createBucket()
	present, err := s.tableB().KeyForm()
	s.must(err)
	other := present
	other.Relation = 1
	s.putJSON(parking.IDsKey("app", "public.b"), missing.PublishedAs{Table: "public.b", Keys: other})

	for i, c := range []struct {
		name, former string
		// hadOID means that the former name is recorded with the present OID of b.
		hadOID bool
		// publishedAs holds the names under which the stream has an event of a row of b.
		publishedAs []string
		refused     bool
	}{
		{"it has the OID of a removed outbox", "public.gone", true, nil, true},
		{"its own events show that to be chance", "public.gone", true, []string{"public.b"}, false},
		{"it has that OID and the events of both", "public.gone", true, []string{"public.b", "public.gone"}, true},
		{"it has the rows of a removed outbox", "public.gone", false, []string{"public.gone"}, true},
		{"both had a row from a template", "public.gone", false, []string{"public.b", "public.gone"}, false},
		{"it has the OID of a configured outbox", "public.a", true, nil, false},
		{"it has its rows too", "public.a", true, []string{"public.a"}, true},
	} {
		was := missing.PublishedAs{Table: c.former, Keys: other}
		if c.hadOID {
			was.Keys = present
		}
		s.putJSON(parking.IDsKey("app", c.former), was)
		s.exec("DELETE FROM b; INSERT INTO b VALUES ('" + uuid(i) + "')")
		for _, table := range c.publishedAs {
			s.store("B", "app/"+table+"/"+uuid(i), hour(1))
		}

		s.wantRefusalIf(c.refused, "it was published as "+c.former, c.name)
		s.deleteRecord(parking.IDsKey("app", c.former))
		s.must(s.stream("B").Purge(t.Context()))
	}
}
