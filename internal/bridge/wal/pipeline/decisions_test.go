package pipeline

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestWhichLSNIsConfirmed(t *testing.T) {
	for _, c := range []struct {
		name  string
		known evidence
		want  decoder.LSN
	}{
		{"an unfinished row holds it back", evidence{finished: 5, saved: 9, checked: 9}, 5},
		{"it does not pass the checkpoint", evidence{finished: 9, saved: 6, checked: 9}, 6},
		{"it does not pass the last drift check", evidence{finished: 9, saved: 9, checked: 7}, 7},
		{"nothing is confirmed before the first drift check", evidence{finished: 9, saved: 9}, 0},
		{"nothing is confirmed while a loss is suspected", evidence{finished: 9, saved: 9, checked: 9, lossSuspected: true}, 0},
	} {
		if got := c.known.confirmable(); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

func TestRoleOfATable(t *testing.T) {
	noFeatures := source.PublishedTables{Counted: map[string]bool{"audit": true}}
	all := source.PublishedTables{Counted: map[string]bool{"audit": true, "parcels": false}, Others: map[string]bool{"orders": true}}
	for _, c := range []struct {
		name, table string
		published   source.PublishedTables
		hasTables   bool
		want        tableRole
	}{
		{"with one publication every table counts", "new", source.PublishedTables{}, false, roleCounted},
		{"a table of the outboxes' publication counts", "audit", all, true, roleCounted},
		{"a table of the features' publication does not", "parcels", all, true, roleFeaturesOnly},
		{"a table of the tables' publication is a published table", "orders", all, true, rolePublishedTable},
		{"it is unknown to a session without tables", "orders", all, false, roleUnknown},
		{"a new table is unknown if it may hold features", "new", all, true, roleUnknown},
		{"otherwise it is taken for a published table", "new", noFeatures, true, rolePublishedTable},
	} {
		if got := roleOf(c.table, c.published, c.hasTables); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

func TestWhatEachStartModeDoes(t *testing.T) {
	type does struct{ makesSlot, readsTables, hasHistory bool }
	for _, c := range []struct {
		name string
		mode StartMode
		want does
	}{
		{"resuming continues a history", ModeResume, does{hasHistory: true}},
		{"adopting takes the slot as it is", ModeAdopt, does{}},
		{"creating leaves older rows out", ModeCreate, does{makesSlot: true}},
		{"copying publishes them", ModeCopy, does{makesSlot: true, readsTables: true}},
		{"replaying continues a history with a new slot", ModeReplay, does{makesSlot: true, readsTables: true, hasHistory: true}},
	} {
		got := does{c.mode.MakesSlot(), c.mode.ReadsTables(), c.mode.hasHistory()}
		if got != c.want {
			t.Errorf("%s: got %+v", c.name, got)
		}
	}
}

func TestWhenAStartModeStillFitsTheCheckpoint(t *testing.T) {
	same, other := []byte("1"), []byte("2")
	for _, c := range []struct {
		name string
		mode StartMode
		cp   *publish.Checkpoint
		want bool
	}{
		{"an unchanged checkpoint is resumed", ModeResume, &publish.Checkpoint{Catalog: same, Tables: same}, true},
		{"one with another catalog is not", ModeResume, &publish.Checkpoint{Catalog: other, Tables: same}, false},
		{"one with other tables is not", ModeResume, &publish.Checkpoint{Catalog: same, Tables: other}, false},
		{"one in which a replay has begun is not", ModeResume, &publish.Checkpoint{Catalog: same, Tables: same, Phase: PhaseReplay}, false},
		{"one that is gone is not", ModeResume, nil, false},
		{"a slot is adopted without a checkpoint", ModeAdopt, nil, true},
		{"a copy goes on while the start is incomplete", ModeCopy, &publish.Checkpoint{Phase: PhaseInitial}, true},
		{"it does not after another instance has completed the start", ModeCopy, &publish.Checkpoint{}, false},
	} {
		if got := c.mode.stillFits(c.cp, same, same); got != c.want {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}
