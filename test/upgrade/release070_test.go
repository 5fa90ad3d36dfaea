package upgrade_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// These tests open what release 0.7.0 has added to format 3. record070_test.go writes the fixtures, with the steps of records_test.go.
// The SQL and the configuration in this file belong to them, and must not change without them.

func TestDeletedRowOfRelease070StaysReported(t *testing.T) {
	t.Parallel()
	restoreVerified(t, "deleted").checkDeletionStaysReported(testkit.Binary(t))
}

// checkDeletionStaysReported follows deleteLostRow. Only the record knows of row 1, and a program must add row 3 to it.
func (s *system) checkDeletionStaysReported(p *testkit.Program) {
	s.Helper()
	var before, after map[string]any
	s.read(verifiedRecord, &before)
	s.insertSerialRow("later", "0")
	s.start(p, "run")
	s.awaitVerified("later", `"after":"4"`)
	s.read(verifiedRecord, &after)
	for _, field := range []string{"scope", "columns", "stream_created", "watched", "lost"} {
		if before[field] == nil {
			s.Errorf("the record lacks %s", field)
		}
		checkContains(s, field, after[field], before[field])
	}

	s.exec("DELETE FROM serial_outbox WHERE id = 3")
	s.checkEnd(s.start(p, "recover"), 3, "2 rows of public.serial_outbox were deleted before they were published (ids 1, 3)")
}

const (
	markedTable  = relistedTable + "; ALTER TABLE relisted ADD sent bool"
	markedConfig = "outboxes: [{table: public.serial_outbox, order_by: id}, {table: public.relisted, order_by: id, published: {column: sent}}]\n"
)

func TestRowsOfAnotherRelayUnderRelease070AreNotRepeated(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "wal", markedConfig)
	s.exec(serialTable + ";" + markedTable)
	f := s.restoreStreams("returned")
	s.restoreRows(f)
	s.advanceTo(laterXID)
	s.replaceSlot(f, serialPublication+"; ALTER PUBLICATION tidegate ADD TABLE relisted")
	s.setOwnerSeen("wal", longAgo)
	s.checkAbsenceIsRespected(testkit.Binary(t))
}

// checkAbsenceIsRespected follows lendOutbox. Only the takeover shows that another relay has published the row "theirs".
func (s *system) checkAbsenceIsRespected(p *testkit.Program) {
	s.Helper()
	s.start(p, "run").WaitLog(s, timeout, `"msg":"streaming"`)
	s.command(p, "recover", "--yes")
	s.awaitEventTypes("relisted", "sent unsent")
}
