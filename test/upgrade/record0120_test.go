//go:build upgrade && record

package upgrade_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// TestRecordRelease0120 writes the fixture with the released program: make test-upgrade FLAGS='-tags upgrade,record -run TestRecordRelease0120'.
func TestRecordRelease0120(t *testing.T) {
	s := newSystem(t, "wal", typesConfig)
	s.createCrates()
	s.exec("INSERT INTO crates VALUES (1, 'small', ROW(1, 2)), (2, 'large', ROW(30, 40))")
	bridge := s.start(release0120.program(t, "tidegate"), "run")
	bridge.WaitLog(t, timeout, "existing rows copied")
	env.Stop(t, bridge)
	s.awaitText(checkpointRecord, `"types":`)
	s.save("types", state{Streams: s.savedStreams()}, "crates")
}
