package tablecopy

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

func TestFullCopyDropsKeysOfAnEarlierShape(t *testing.T) {
	keys := [][]string{{"1", "2"}}
	s := changes.State{Wanted: "the key has changed", Copy: changes.CopyState{Queued: keys, KeyRun: changes.Run{ID: "k", Keys: keys}}}
	if begin(&s); s.Copy.Run.ID == "" || s.Copy.Queued != nil || s.Copy.KeyRun.ID != "" {
		t.Errorf("%+v, want only a full copy", s.Copy)
	}
}

func TestEveryQueuedKeyIsCopiedOnce(t *testing.T) {
	var s changes.State
	for _, key := range []string{"1", "2"} {
		if !queue(&s.Copy, [][]string{{key}}) {
			t.Errorf("key %s is not saved", key)
		}
	}
	begin(&s)
	if fmt.Sprint(s.Copy.KeyRun.Keys) != "[[1] [2]]" || s.Copy.Queued != nil {
		t.Errorf("got %+v", s.Copy)
	}

	for range 2 {
		if !queue(&s.Copy, [][]string{{"3", strings.Repeat("x", maxQueuedBytes/2)}}) {
			t.Error("a long key is not saved")
		}
	}
	if s.Copy.Queued != nil {
		t.Error("the checkpoint grows without a bound")
	}
	begin(&s)
	if s.Copy.Run.ID == "" || s.Copy.Overflow {
		t.Errorf("%+v, want one full copy", s.Copy)
	}
}

func TestAChangeReachesEveryCopyOfItsTable(t *testing.T) {
	shape := &changes.Shape{Key: []int{0}}
	for _, running := range [][]int{{}, {0}, {1}, {0, 1}} {
		table := &source.Outbox{Shape: shape}
		jobs := &copied{}
		c := &Copier{tables: map[*source.Outbox]*copied{table: jobs}, keys: map[*source.Outbox][][]string{}}
		for _, i := range running {
			j := &job{window: window{shape: shape}}
			j.window.open()
			j.window.hold(twoRows())
			jobs[i].Store(j)
		}

		c.Changed(table, unseen, changeOf(changes.Removed, "a", row{}))
		for _, key := range []string{"c", "d"} {
			created := changeOf(changes.Created, key, row{1, 0})
			created.NeedsCopy = true
			c.Changed(table, unseen, created)
		}

		for _, i := range running {
			if held, _ := jobs[i].Load().window.take(); len(held) != 1 {
				t.Errorf("copy %d of %v would publish the removed row", i, running)
			}
		}
		if got := fmt.Sprint(c.keys[table]); got != "[[c] [d]]" {
			t.Errorf("with copies %v, the keys %s are queued", running, got)
		}
	}
}
