package slot

import (
	"errors"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/slot/wire"
)

func TestDeprecatedNamesWork(t *testing.T) {
	if !errors.Is(ErrMalformed, wire.ErrMalformed) {
		t.Error("ErrMalformed is not the error that a stream returns")
	}
	c := newSlot(t, testkit.SharedPostgres(t))
	if ended, err := EndStale(t.Context(), testkit.Connect(t, c.URL), c, startStream(t, c).Walsender()); !ended || err != nil {
		t.Fatalf("terminated %v, %v", ended, err)
	}
	if err := WaitFree(t.Context(), c, nil); err != nil {
		t.Fatal(err)
	}
}
