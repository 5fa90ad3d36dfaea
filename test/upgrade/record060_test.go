//go:build upgrade && record

package upgrade_test

import "testing"

// TestRecordRelease060 writes the fixtures with the released program: make test-upgrade FLAGS='-tags upgrade,record -run TestRecordRelease060'.
func TestRecordRelease060(t *testing.T) {
	released := release060.program(t, "tidegate")
	t.Run("verified", func(t *testing.T) {
		s := loseRow(t, released)
		s.save("verified", state{Streams: s.savedStreams()}, "serial_outbox")
	})
	t.Run("left", func(t *testing.T) {
		s := removeOutbox(t, released)
		s.save("left", state{Streams: s.savedStreams()}, "relisted")
	})
	t.Run("consumers", func(t *testing.T) {
		s := loseEvents(t, released)
		s.save("consumers", state{Streams: s.savedStreams()})
	})
}
