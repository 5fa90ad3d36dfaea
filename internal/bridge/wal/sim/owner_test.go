package sim

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/state/owner"
)

func TestEvenAnIdleBridgeIsARivalUntilItIsGone(t *testing.T) {
	simulate(t, func(w *world) {
		hasRival := func() bool {
			guard := owner.Guard{Source: "app"}
			rival, err := guard.Check(w.t.Context(), w.operator, &owner.Server{Started: time.Now()}, func(*owner.Server) {})
			w.must(err)
			return rival != nil
		}

		w.startAndPublish()
		time.Sleep(2 * owner.RenewEvery)
		if !hasRival() {
			w.t.Error("a copy of the database may take the source")
		}

		w.kill()
		if hasRival() {
			w.t.Error("the claim does not expire")
		}
	})
}
