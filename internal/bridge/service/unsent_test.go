package service

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
)

func TestAStaleWalsenderIsRestartedOnce(t *testing.T) {
	var s Service
	s.unsent.staleUntil.Store(20)
	for confirmed, want := range map[decoder.LSN]decoder.LSN{19: 20, 20: 0} {
		restartAfter := s.BeginsAt(confirmed)
		if got := restartAfter(); got != want {
			t.Errorf("a session from %s restarts after %s", confirmed, got)
		}
	}
}
