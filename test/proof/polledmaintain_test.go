package proof_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestMaintainKeepsPolledRowsUntilTheirLossIsRecovered(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(s *scene, backup string){
		"a gap is open": func(s *scene, backup string) {
			s.restoreNATS(backup)
			s.awaitGap()
		},
		"the stream is gone": func(s *scene, _ string) {
			s.must(s.js.DeleteStream(s.Context(), "OUTBOX"))
		},
		"NATS is empty": func(s *scene, _ string) {
			s.must(s.js.DeleteStream(s.Context(), "OUTBOX"))
			s.must(s.js.DeleteKeyValue(s.Context(), publish.ParkedBucket))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := markedScene(t, insertSQL("first", old))
			s.runBridge()
			backup := s.nats.Backup(t)
			s.reconnect()
			s.exec(insertSQL("lost", old))
			s.runBridge()
			lose(s, backup)

			s.wantRefused(s.maintainer(), name, "first lost")
			s.recover(flags{})
			if stored := s.stream().CachedInfo().State.Msgs; stored != 2 {
				t.Fatalf("the stream has %d messages, want 2", stored)
			}
			s.wantMaintained("")
		})
	}
}

func TestMaintainNeedsNATSOnlyToDeletePolledRows(t *testing.T) {
	t.Parallel()
	s := markedScene(t, insertSQL("a", old))
	s.runBridge()
	s.expire() // no loss
	s.nats.Kill9(t)

	_, err := s.maintainer().Run(t.Context())
	if exitcode.Code(err) != exitcode.NATS || !strings.Contains(exitcode.Hint(err), "the bridge's nats.url and credentials") {
		t.Errorf("without NATS: %v; %s", err, exitcode.Hint(err))
	}
	s.wantRows("a")

	keeps := s.maintainer()
	keeps.Source.Config.Retention.Keep = 0
	_, err = keeps.Run(t.Context())
	s.must(err)

	s.nats.Start(t)
	s.wantMaintained("")
}

func TestAnOutboxThatIsNotPolledYetKeepsOnlyItsOwnRows(t *testing.T) {
	t.Parallel()
	s := markedScene(t, insertSQL("a", old))
	s.runBridge()
	s.exec("CREATE TABLE added (LIKE outbox INCLUDING ALL); INSERT INTO added TABLE outbox")
	s.outboxes += ", " + fmt.Sprintf(outboxOf, "added")

	results, err := s.maintainer().Run(t.Context())
	if exitcode.Code(err) != exitcode.Found || results[0].Deleted != 1 || results[1].Deleted != 0 {
		t.Errorf("deleted %d and %d rows, want 1 and 0: %v", results[0].Deleted, results[1].Deleted, err)
	}
}
