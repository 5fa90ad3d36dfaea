package grants

import (
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// polling writes the script for source.kind: poll. Indexes and triggers come last: each may fail without harm to the rest.
func (s *script) polling() {
	marks := s.cfg.Poll.Published == "mark"
	var lines []string
	if s.provider.noSlots { // what concerns the others is about slots
		lines = s.provider.mind
	}
	s.head(lines)
	s.pollingRole()
	s.maintenanceRole()
	s.checkOwner()

	s.section("2. The outboxes: read their rows, and " + map[bool]string{true: "mark", false: "delete"}[marks] + " those that are published.")
	for i := range s.cfg.Outboxes {
		spec := source.SpecOf(s.cfg, &s.cfg.Outboxes[i])
		if marks && spec.Published.Column == "" {
			s.requireMark(spec)
		}
	}
	s.grantOutboxes()
	s.readFeatures()
	s.maintenance()

	s.section("3. The indexes of unpublished rows. Without one, every batch reads the whole table. Creating it here blocks writes for a moment,",
		"so a table above 16 MB only gets a warning: \"tidegate doctor\" prints SQL that creates its index concurrently.",
		"Such an index can make a change of the type of the mark or the aggregate id fail, as when an enum is replaced. Drop the index before",
		"that migration, and run this again afterwards. The bridge can keep running.")
	s.rememberTables()
	for i := range s.cfg.Outboxes {
		s.privilegedFor(s.cfg.Outboxes[i].Table, "%s", source.SpecOf(s.cfg, &s.cfg.Outboxes[i]).IndexBlock())
	}

	s.section("4. The order of commits. On an outbox of tidegate migrate, a deferred trigger draws seq again at the commit, so that no event overtakes",
		"another of its aggregate. It updates the rows that another transaction has overtaken. TRUNCATE and ALTER TABLE then fail in a",
		"transaction that has inserted into the outbox. Other tables stay as they are.")
	for i := range s.cfg.Outboxes {
		s.privilegedFor(s.cfg.Outboxes[i].Table, "%s", source.SpecOf(s.cfg, &s.cfg.Outboxes[i]).CommitOrderBlock())
	}
}

// endCommitOrder drops what polling has added for the order of commits, which a slot has by itself.
func (s *script) endCommitOrder() {
	if len(s.outboxes) == 0 {
		return
	}
	s.section("If an outbox was polled, it loses the trigger that draws seq at the commit. With a slot, that only costs the writers time.")
	for i := range s.cfg.Outboxes {
		s.sql(block(source.SpecOf(s.cfg, &s.cfg.Outboxes[i]).CommitOrderBlock()))
	}
}

// requireMark stops the script if a table lacks the default mark, which the user has never named.
func (s *script) requireMark(spec outboxsql.Spec) {
	s.do(`BEGIN
  IF NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = %[1]s::regclass AND attname = '%[2]s') THEN
    RAISE EXCEPTION 'tidegate cannot poll %%: it has no column in which to mark published rows', %[1]s::regclass
      USING HINT = format('Set poll.published: delete to delete published rows, or name your column in outboxes[].published, and run tidegate init --sql again. '
        'Or add a column: ALTER TABLE %%s ADD COLUMN %[2]s timestamptz', %[1]s::regclass);
  END IF;
END`, pgquote.Literal(spec.Quoted()), spec.MarkColumn())
}
