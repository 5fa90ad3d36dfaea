package proof_test

import (
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestRecoverSaysThatItWaitsForTheDuplicateWindow(t *testing.T) {
	testkit.RealClock(t, "a request that stands still")
	t.Parallel()
	says := regexp.MustCompile(`^waiting up to 5\dm\d+s for the duplicate window: stream OUTBOX `)
	forBothKinds(t, func(t *testing.T, kind string) {
		s := newScene(t, kind, plainTable+insertSQL("purged", young))
		setWindow := func(window time.Duration) {
			config := s.stream().CachedInfo().Config
			config.Duplicates = window
			_, err := s.js.UpdateStream(t.Context(), config)
			s.must(err)
		}
		setWindow(time.Hour)
		s.runBridge()
		s.wantStored("purged")
		s.purge()

		// The recovery can end only after it has said why it waits, twice with nothing else in between.
		endWait := sync.OnceFunc(func() { setWindow(100 * time.Millisecond) })
		giveUp := time.AfterFunc(testkit.Patience(timeout), endWait)
		said := 0
		s.recover(flags{progress: func(p missing.Progress) {
			if said++; !says.MatchString(p.Doing) {
				said = 0
			}
			if said == 2 {
				endWait()
			}
		}})
		if !giveUp.Stop() {
			t.Error("the recovery has not said why it waits")
		}
		s.wantStored("purged")
	})
}
