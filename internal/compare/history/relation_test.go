package history

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/publish"
)

func TestRelate(t *testing.T) {
	cp := &publish.Checkpoint{Identity: me, Position: pos(1, 0x100), Confirmable: 0x200}
	for name, c := range map[string]struct {
		change func(*Server)
		want   Relation
	}{
		"nothing":                        {func(*Server) {}, Same},
		"the slot is dropped":            {func(s *Server) { s.NoSlot, s.Confirmed = true, 0 }, Same},
		"no system identifier":           {func(s *Server) { s.Identity.SystemID = "" }, Same},
		"another name":                   {func(s *Server) { s.Identity.Database = "shop" }, Renamed},
		"another name, without a slot":   {func(s *Server) { s.Identity.Database, s.NoSlot = "shop", true }, OtherSlot},
		"another name, and slot ahead":   {func(s *Server) { s.Identity.Database, s.Confirmed = "shop", 0x201 }, SlotAhead},
		"the WAL ends early":             {func(s *Server) { s.WALEnd = 0x100 }, Diverged},
		"only the identity was read":     {func(s *Server) { *s = Server{Identity: me} }, Same},
		"another slot":                   {func(s *Server) { s.Identity.Slot = "other" }, OtherSlot},
		"another database":               {func(s *Server) { s.Identity.DatabaseOID++ }, OtherDatabase},
		"another system, and it's ahead": {func(s *Server) { s.Identity.SystemID, s.Confirmed = "8", 0x201 }, OtherDatabase},
	} {
		s := &Server{Identity: me, Timeline: 1, WALEnd: 0x300, Confirmed: 0x200}
		if c.change(s); Relate(cp, s) != c.want {
			t.Errorf("%s: relation %d, want %d", name, Relate(cp, s), c.want)
		}
	}
	for _, cp := range []*publish.Checkpoint{nil, {Phase: "initial"}} {
		if r := Relate(cp, &Server{Identity: me}); r != Unnamed || r.Foreign() || r.OfDatabase() {
			t.Errorf("%+v: relation %d", cp, r)
		}
	}
}
