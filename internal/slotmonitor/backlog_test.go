package slotmonitor

import (
	"fmt"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
)

func TestBacklogOfTwoTablesHidesNeither(t *testing.T) {
	unknown := Backlog{Rows: Unknown(), Age: Unknown(), Why: "denied"}
	for _, c := range []struct{ a, b, want Backlog }{
		{Backlog{Rows: 1, Age: 90}, Backlog{Rows: 2, Age: 5}, Backlog{Rows: 3, Age: 90}},
		{Backlog{Age: 900, Waited: 3}, Backlog{Age: 60}, Backlog{Age: 900, Waited: 60}},
		{Backlog{Age: 50, Waited: 3}, Backlog{Age: 60}, Backlog{Age: 60}},
		{Backlog{More: true}, Backlog{}, Backlog{More: true}},
		{Backlog{Rows: countTo}, Backlog{Rows: 1}, Backlog{Rows: countTo, More: true}},
		{unknown, Backlog{Rows: 1, Age: 1}, unknown},
	} {
		for _, pair := range [][2]Backlog{{c.a, c.b}, {c.b, c.a}} {
			got := pair[0]
			got.Add(pair[1])
			if fmt.Sprint(got) != fmt.Sprint(c.want) { // NaN equals nothing
				t.Errorf("%+v add up to %+v, want %+v", pair, got, c.want)
			}
		}
	}
}

func TestUncountedBacklogIsAsOldAsItsOldestUnconfirmedSnapshot(t *testing.T) {
	var b backlogCounter
	for i := range 3 * maxSnapshots {
		b.snapshots.Add(SnapshotLSN{LSN: decoder.LSN(i + 1), At: noon.Add(time.Duration(i) * time.Second)})
	}
	if age := b.unconfirmedFor(&View{At: noon.Add(time.Hour), WAL: mib}); age != 3600 {
		t.Errorf("the age is %v", age)
	}

	all := b.snapshots.Confirm(3*maxSnapshots - 1)
	if all || b.snapshots.proven.LSN != 3*maxSnapshots-1 {
		t.Errorf("confirmed up to %v; all: %t", b.snapshots.proven.LSN, all)
	}
}
