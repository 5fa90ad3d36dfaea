package remove

import (
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

// wantDropped checks which roles the uninstall drops.
func (s *scene) wantDropped(when, want string) {
	s.Helper()
	r := s.blank()
	s.must(r.planRoles(s.Context()))

	var dropped []string
	for _, sql := range r.Uninstall {
		if role, is := strings.CutPrefix(sql, "DROP ROLE "); is {
			dropped = append(dropped, role)
		}
	}
	if got := strings.Join(dropped, " "); got != s.names.Replace(want) {
		s.Errorf("%s: dropped are %q, want %q; kept %q", when, got, want, r.Kept)
	}
}

func TestEachOtherUseKeepsARole(t *testing.T) {
	s := newScene(t)
	s.exec(`CREATE TABLE orders (); CREATE FUNCTION f() RETURNS int LANGUAGE sql AS 'SELECT 1';
		CREATE ROLE {bridge}_owner; ALTER TABLE app OWNER TO {bridge}_owner; GRANT pg_monitor TO {bridge}; CREATE ROLE {bridge}_other`)
	s.wantDropped("only the grants of init", "{bridge}")

	for use, undo := range map[string]string{
		"GRANT SELECT ON orders TO {bridge}":                          "REVOKE ALL ON orders FROM {bridge}",
		"GRANT INSERT (payload) ON app TO {bridge}":                   "REVOKE INSERT (payload) ON app FROM {bridge}",
		"GRANT EXECUTE ON FUNCTION f TO {bridge}":                     "REVOKE ALL ON FUNCTION f FROM {bridge}",
		"GRANT CONNECT ON DATABASE template1 TO {bridge}":             "REVOKE ALL ON DATABASE template1 FROM {bridge}",
		"CREATE SCHEMA own AUTHORIZATION {bridge}":                    "DROP SCHEMA own",
		"CREATE PUBLICATION p; ALTER PUBLICATION p OWNER TO {bridge}": "DROP PUBLICATION p",
		"CREATE POLICY p ON app TO {bridge}":                          "DROP POLICY p ON app",
		"GRANT pg_read_all_stats TO {bridge}":                         "REVOKE pg_read_all_stats FROM {bridge}",
		"GRANT {bridge}_owner TO {bridge}":                            "REVOKE {bridge}_owner FROM {bridge}",
		"GRANT {bridge} TO {bridge}_other":                            "REVOKE {bridge} FROM {bridge}_other",
		"ALTER ROLE {bridge} CREATEDB":                                "ALTER ROLE {bridge} NOCREATEDB",
		"ALTER ROLE {bridge} CREATEROLE":                              "ALTER ROLE {bridge} NOCREATEROLE",
		"ALTER ROLE {bridge} SUPERUSER":                               "ALTER ROLE {bridge} NOSUPERUSER",
	} {
		s.exec(use)
		s.wantDropped(use, "")
		s.exec(undo)
	}

	s.exec("CREATE ROLE {bridge}_maintain")
	s.wantDropped("a namesake without grants", "{bridge}")
	s.exec("GRANT SELECT, DELETE ON app TO {bridge}_maintain; GRANT {bridge}_owner TO {bridge}_maintain")
	s.wantDropped("the role of maintain has joined the owner", "{bridge} {bridge}_maintain")
	testkit.Connect(t, s.names.Replace("{postgres}"))
	s.wantDropped("another program is logged in", "{bridge}_maintain")
}

func TestAnUninstallLeavesWhatAnotherSourceMayNeed(t *testing.T) {
	s := newScene(t)
	here := s.connected.here.OID
	source := func(database uint32) func(*Removal) {
		return func(r *Removal) {
			r.others = []other{{Source: "other", Identity: publish.Identity{DatabaseOID: database}}}
		}
	}
	for _, c := range []struct {
		name            string
		edit            func(*Removal)
		shown, scripted bool
	}{
		{"no other source", func(*Removal) {}, true, true},
		{"a source of another database", source(here + 1), true, true},
		{"a source of this database", source(here), false, false},
		{"a source of an unknown database", source(0), false, false},
		{"another slot", func(r *Removal) { r.otherSlot = "other" }, false, false},
		{"the records may be another environment's", func(r *Removal) { r.ownerDoubt, r.checkpoint = "a copy", &publish.Checkpoint{} }, false, false},
		{"the records are gone", func(r *Removal) { r.ownerDoubt = "no record" }, true, false},
	} {
		r := s.blank("kind: wal", "kind: poll")
		c.edit(r)
		s.must(r.planUnreadPublications(t.Context()))
		s.must(r.planRoles(t.Context()))

		for _, verb := range []string{"DROP PUBLICATION", "DROP ROLE"} {
			shown := slices.ContainsFunc(r.Statements, func(st Statement) bool { return strings.HasPrefix(st.SQL, verb) })
			if scripted := len(r.Uninstall) > 0; shown != c.shown || scripted != c.scripted {
				t.Errorf("%s: %s is shown: %t; scripts get %q", c.name, verb, shown, r.Uninstall)
			}
		}
	}

	s.put(parking.PolledKey("other"), "{}")
	r := s.blank()
	s.must(r.readOwner(t.Context()))
	if r.sharer() == "" {
		t.Error("a polling source of an unknown database is overlooked")
	}
}
