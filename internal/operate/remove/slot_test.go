package remove

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

func TestWhichSlotAndPublicationAreDropped(t *testing.T) {
	s := newScene(t).withSlot()
	const both, neither = "slot {db}, publication app; risks: 0", "nothing; risks: 0"
	polls := []string{"kind: wal", "kind: poll"}
	deletesRows := []string{"stream: app,", "stream: app, rows: deleted,"}
	// want plans with the present records and slots. edit may be nil.
	want := func(when, want string, r *Removal, edit func(*Removal)) {
		t.Helper()
		var err error
		r.server, err = slot.Inspect(t.Context(), r.sql, s.connected.source.Slot)
		s.must(err)
		s.must(r.readOwner(t.Context()))
		if edit != nil {
			edit(r)
		}
		s.want(when, want, r, r.planSlot)
	}
	namesake := func(r *Removal) {
		r.others = []other{{Source: "clone", Identity: r.checkpoint.Identity, Server: r.here}}
	}

	want("a drained slot", both, s.blank(deletesRows...), nil)
	want("a source that polls since it has used the slot", both, s.blank(polls...), nil)
	want("a source that has only polled", neither, s.blank(polls...), func(r *Removal) { r.hasUsedSlot = false })
	want("another source names the slot too", both, s.blank(), namesake)
	want("only the other one is proven to be of this server", neither, s.blank(), func(r *Removal) { namesake(r); r.ownerDoubt = "a copy" })
	want("only the other one names the slot", neither, s.blank(), func(r *Removal) { namesake(r); r.checkpoint = nil })
	want("the slot is of another database", neither, s.blank(), func(r *Removal) { r.server.Slot.Database = "other" })
	want("Patroni may create it again", "slot {db}, publication app; risks: 1", s.blank(), func(r *Removal) { r.patroni = true })
	want("a slot in doubt is not read", "slot {db}, publication app; risks: 1", s.blankReset(), func(r *Removal) { r.ownerDoubt = "a copy" })

	s.exec("CREATE TABLE orders (); ALTER PUBLICATION app ADD TABLE orders")
	want("a reset of a publication with another table", "slot {db}; risks: 0", s.blankReset(), nil)
	s.exec("DROP TABLE orders")
	s.exec("SELECT pg_create_logical_replication_slot('{db}_2', 'pgoutput', true)")
	want("another slot may read the publication", "slot {db}; risks: 0", s.blank(), nil)
	s.exec("SELECT pg_drop_replication_slot('{db}_2')")

	s.exec("INSERT INTO app DEFAULT VALUES")
	want("the table keeps the unpublished row", both, s.blank(), nil)
	want("only the slot may have it", "slot {db}, publication app; risks: 1", s.blank(deletesRows...), nil)
	want("a reset may have dropped it", "slot {db}, publication app; risks: 1", s.blankReset(), nil)

	s.exec("ALTER PUBLICATION app OWNER TO CURRENT_USER")
	want("the publication has another owner", "slot {db}, you: publication app; risks: 0", s.blank(), nil)
	want("a reset of another owner's publication", "slot {db}; risks: 1", s.blankReset(), func(r *Removal) { r.admin = r.sql })
	s.exec("DROP PUBLICATION app; CREATE PUBLICATION app FOR ALL TABLES")
	want("a reset of a publication of all tables", "slot {db}; risks: 1", s.blankReset(), nil)
}

func TestTheCheckpointOfARefusedStartClaimsNoSlotOncePollingHasFollowed(t *testing.T) {
	s := newScene(t)
	s.saveCheckpoint("app", func(cp *publish.Checkpoint) { cp.Identity = publish.Identity{} })
	s.put(parking.OwnerKey("app"), string(s.connected.here.Encode()))
	r := s.blank("kind: wal", "kind: poll")
	s.want("polling", "nothing; risks: 0", r, r.readOwner, r.planSlot)
}
