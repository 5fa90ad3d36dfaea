package unsent_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// attachments returns the attached partitions by their names.
func (s *scene) attachments() map[string]outboxsql.Attachment {
	s.Helper()
	table, err := s.outbox.Fitting(s.Context(), s.sql)
	s.must(err)
	all, err := outboxsql.Attachments(s.Context(), s.sql, table.Name)
	s.must(err)
	byName := map[string]outboxsql.Attachment{}
	for _, a := range all {
		byName[strings.TrimPrefix(a.Name, "public.")] = a
	}
	return byName
}

// release gives up the rows of an attached partition, as an operator does.
func (s *scene) release(name string) {
	s.Helper()
	s.exec(fmt.Sprintf("COMMENT ON TABLE %s IS '%s'", name, s.attachments()[name].Token))
}

func TestWhichAttachedPartitionsHaveUnsentRows(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	// These two are created and attached in one transaction, so no walsender has seen them before.
	s.attach("fresh")
	s.exec("CREATE TABLE fresh_later (LIKE outbox INCLUDING DEFAULTS); ALTER TABLE outbox ATTACH PARTITION fresh_later FOR VALUES IN ('fresh_later')")
	for _, name := range []string{"empty", "later", "released"} {
		s.exec("CREATE TABLE " + name + " (LIKE outbox INCLUDING DEFAULTS)")
		s.exec("ALTER TABLE outbox ATTACH PARTITION " + name + " FOR VALUES IN ('" + name + "')")
	}
	s.exec("INSERT INTO outbox VALUES ('later'), ('fresh_later'), ('released')") // after the ATTACH
	s.release("released")
	attached := s.attachments()
	table, err := s.outbox.Fitting(t.Context(), s.sql)
	s.must(err)

	const (
		ignoresAttach, heedsAttach = true, false
		reader, nonReader          = "NONE", "pg_monitor"
		began                      = 100
	)
	staleBefore, staleAfter := &outboxsql.Attached{StaleUntil: began}, &outboxsql.Attached{StaleUntil: began + 1}
	for _, c := range []struct {
		partition string
		walsender bool
		role      string
		listed    *outboxsql.Attached
		want      string
	}{
		{"fresh", heedsAttach, reader, nil, "unsent"},
		{"fresh", ignoresAttach, reader, nil, "unsent passed-over stale"},
		{"fresh_later", ignoresAttach, reader, nil, ""},
		{"later", heedsAttach, reader, nil, ""},
		{"later", ignoresAttach, reader, nil, "unsent passed-over stale"},
		{"empty", ignoresAttach, reader, nil, "stale"},

		{"released", heedsAttach, reader, nil, ""},
		{"released", ignoresAttach, reader, nil, "unsent passed-over stale"},
		{"released", ignoresAttach, reader, &outboxsql.Attached{Unsent: true, PassedOver: true}, ""},

		{"later", ignoresAttach, reader, staleAfter, "stale"},
		{"later", ignoresAttach, reader, staleBefore, "unsent passed-over"},
		{"empty", ignoresAttach, reader, staleBefore, ""},
		{"later", ignoresAttach, nonReader, staleBefore, ""},

		{"later", heedsAttach, nonReader, nil, "not listed"},
		{"later", ignoresAttach, nonReader, nil, "unsent passed-over stale"},
		{"fresh", ignoresAttach, nonReader, nil, "not listed"},
		{"empty", heedsAttach, nonReader, nil, ""},
	} {
		a := attached[c.partition]
		var b outboxsql.Boundary
		if c.listed != nil {
			part := *c.listed
			part.Token = a.Token
			b.Parts = map[uint32]outboxsql.Attached{a.OID: part}
		}

		var parts map[uint32]outboxsql.Attached
		s.exec("SET ROLE " + c.role)
		s.must(outboxsql.Reading(t.Context(), s.sql, func(tx pgx.Tx) (err error) {
			parts, err = unsent.ExamineParts(t.Context(), tx, table, b, []outboxsql.Attachment{a}, began, c.walsender)
			return err
		}))
		if got := describePart(parts, a.OID); got != c.want {
			t.Errorf("%+v (listed as %+v): got %q", c, c.listed, got)
		}
	}
}

func describePart(parts map[uint32]outboxsql.Attached, oid uint32) string {
	part, listed := parts[oid]
	if !listed {
		return "not listed"
	}
	var words []string
	if part.Unsent {
		words = append(words, "unsent")
	}
	if part.PassedOver {
		words = append(words, "passed-over")
	}
	if part.StaleUntil != 0 {
		words = append(words, "stale")
	}
	return strings.Join(words, " ")
}

func TestAPartitionIsReportedUntilItIsSettledOrDetached(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.attach("brought")
	s.start(nil)
	s.editBoundary(markPartsUnsent)
	s.exec("SET ROLE pg_monitor")
	s.wantCount("outbox:attached:0+")
	s.exec("RESET ROLE; DELETE FROM brought")
	s.wantCount("")
	for _, part := range s.boundary().Parts {
		if part.Unsent {
			t.Error("a partition without rows is still recorded as unsent")
		}
	}

	s.exec("DROP TABLE brought, rest")
	s.wantCount("")
	if parts := s.boundary().Parts; len(parts) > 0 {
		t.Errorf("the boundary still lists %+v", parts)
	}
}
