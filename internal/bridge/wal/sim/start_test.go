package sim

import (
	"context"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/retry"
)

func TestRowsWaitForBeforeRows(t *testing.T) {
	simulate(t, func(w *world) {
		w.startAndPublish()
		w.stop()
		w.insert("a", small)

		w.delay = 10 * time.Millisecond
		returned := make(chan time.Time, 1)
		w.beforeRows = func(ctx context.Context) {
			_ = retry.Sleep(ctx, 100*w.delay)
			returned <- time.Now()
		}
		w.start(nil)
		w.wantEvents("a", "1 2")

		stored, err := w.stream.GetMsg(w.t.Context(), 2)
		w.must(err)
		if waited := stored.Time.Sub(<-returned); waited < 0 {
			w.t.Errorf("the row is stored %v before BeforeRows has returned", -waited)
		}
	})
}
