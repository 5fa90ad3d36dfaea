package drift

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/slot"
)

func TestAnEmptySynchronousSettingIsReadAgainOnlyAfterAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := New(&source.Source{})
		if !m.MayWait(t.Context(), 1) {
			t.Error("a setting that was never read counts as empty")
		}
		m.noteStandbys(&slot.Catalog{LSN: 100})
		busy := m.MayWait(t.Context(), 200)
		<-time.After(standbysLast)
		if backlog := m.MayWait(t.Context(), 99); busy || backlog || len(m.hurry) > 0 {
			t.Error("a busy source or a backlog waits, or asks for a check")
		}

		afterCheck := func(found *slot.Catalog) bool {
			<-time.After(standbysLast)
			go func() {
				<-m.hurry
				m.noteStandbys(found)
			}()
			return m.MayWait(t.Context(), 200)
		}
		if afterCheck(nil) {
			t.Error("a failed check makes rows wait on a server without a standby")
		}
		if !afterCheck(&slot.Catalog{LSN: 300, SynchronousNames: "standby"}) {
			t.Error("a standby that was named during the pause is not noticed")
		}
	})
}

func TestACheckThatHangsDelaysRowsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := New(&source.Source{})
		m.noteStandbys(&slot.Catalog{LSN: 100})
		<-time.After(standbysLast)
		began := time.Now()
		for range 3 {
			if m.MayWait(t.Context(), 200) || time.Since(began) > standbysPatience {
				t.Fatalf("rows wait after %v", time.Since(began))
			}
		}
	})
}
