package upgrade_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/mirror"
)

// This test opens what release 0.12.0 has added to format 3: a table's digest of the types within its columns. record0120_test.go writes the
// fixture. The SQL and the configuration in this file belong to it, and must not change without it.

const typesConfig = "slot: {snapshot: publish}\ntables: [{table: public.crates, columns: [name, size]}]\n"

// createCrates creates a table with a column of a composite type. The digests contain that type's OID, so it is the same on every server.
func (s *system) createCrates() {
	s.Helper()
	s.exec("CREATE TYPE box_size AS (width int, height int)")
	s.exec(`DO $$ DECLARE was oid := 'box_size'::regtype; fixed oid := 900000; BEGIN
		UPDATE pg_depend SET objid = fixed WHERE classid = 'pg_type'::regclass AND objid = was;
		UPDATE pg_depend SET refobjid = fixed WHERE refclassid = 'pg_type'::regclass AND refobjid = was;
		UPDATE pg_class SET reltype = fixed WHERE reltype = was;
		UPDATE pg_type SET typelem = fixed WHERE typelem = was;
		UPDATE pg_type SET oid = fixed WHERE oid = was;
	END $$`)
	s.exec("CREATE TABLE crates (id int PRIMARY KEY, name text, size box_size)")
}

// The release has copied the table. Only the digest shows that an attribute was replaced under its name while no bridge ran.
func TestTypesOfRelease0120Continue(t *testing.T) {
	t.Parallel()
	today := testkit.Binary(t)
	for name, c := range map[string]struct {
		alter  string
		copies int
	}{
		"same type":          {"", 1},
		"replaced attribute": {"ALTER TYPE box_size DROP ATTRIBUTE height, ADD ATTRIBUTE height int", 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSystem(t, "wal", typesConfig)
			s.createCrates()
			f := s.restoreStreams("types")
			s.restoreRows(f)
			if c.alter != "" {
				s.exec(c.alter)
			}
			s.replaceSlot(f, strings.Replace(aliasPublications, "piers", "crates", 1))
			s.setOwnerSeen("wal", longAgo)

			bridge := s.start(today, "run")
			bridge.WaitLog(t, timeout, `"msg":"streaming"`)
			s.exec("UPDATE crates SET name = 'changed' WHERE id = 1")
			changes := mirror.NewStream(s.js, stream)
			read := func() []*mirror.Message { return changes.Of(t, "public.crates") }
			testkit.Eventually(t, timeout, func() bool {
				return slices.ContainsFunc(read(), func(m *mirror.Message) bool { return m.Properties["name"] == "changed" })
			}, "the change is published")
			s.checkCopies(bridge, "public.crates", read, c.copies)
		})
	}
}
