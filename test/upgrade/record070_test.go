//go:build upgrade && record

package upgrade_test

import "testing"

// TestRecordRelease070 writes the fixtures with the released program: make test-upgrade FLAGS='-tags upgrade,record -run TestRecordRelease070'.
func TestRecordRelease070(t *testing.T) {
	released := release070.program(t, "tidegate")
	t.Run("deleted", func(t *testing.T) {
		s := deleteLostRow(t, released)
		s.save("deleted", state{Streams: s.savedStreams()}, "serial_outbox")
	})
	t.Run("returned", func(t *testing.T) {
		s := lendOutbox(t, released)
		s.save("returned", state{Streams: s.savedStreams()}, "relisted")
	})
}
