package proof_test

import (
	"testing"
	"time"
)

// Maintain looks in the stream only for the rows that are old enough to go. If it took another age for that, it would delete unsent rows.
func TestMaintainLooksForEveryRowThatRetentionKeepReleases(t *testing.T) {
	t.Parallel()
	const justRipe, notRipe = "now() - interval '20 min 1 s'", "now() - interval '10 min'"
	s := newScene(t, withSlot, plainTable+insertSQL("done requeued", justRipe)+"UPDATE outbox SET status = 'SENT';"+
		insertSQL("sent", justRipe)+insertSQL("young", notRipe))
	s.runBridge()
	s.exec("UPDATE outbox SET status = 'NEW' WHERE id = 'requeued'")
	s.insert("lost", justRipe)

	m := s.maintainer()
	m.Source.Config.Retention.Keep = 20 * time.Minute
	_, err := m.Run(t.Context())
	s.must(err)
	s.wantRows("requeued lost young")
}
