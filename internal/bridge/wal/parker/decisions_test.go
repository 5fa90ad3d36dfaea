package parker

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

func TestWhenARowMovesToTheQueueOfItsAggregate(t *testing.T) {
	table := &parkedQueue{table: true}
	aggregate := &parkedQueue{}
	for name, c := range map[string]struct {
		in, own                     *parkedQueue
		marker, unpublishable, want bool
	}{
		"a sound row of a table is published":                {in: table},
		"a faulty row stops holding up its table":            {in: table, unpublishable: true, want: true},
		"a sound row joins the parked rows of its aggregate": {in: table, own: aggregate, want: true},
		"a faulty row stays in the queue of its aggregate":   {in: aggregate, own: aggregate, unpublishable: true},
		"a marker stays in the queue of its table":           {in: table, marker: true, unpublishable: true},
		"a row stays behind one that has failed":             {in: &parkedQueue{table: true, blocked: true}, own: aggregate},
	} {
		kept := parkedRow{Row: &parking.Row{Marker: c.marker}, queue: c.in}
		if got := kept.mustRegroup(c.own, c.unpublishable); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
