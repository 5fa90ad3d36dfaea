package errkind_test

import (
	"reflect"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/process/errkind"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// These errors are returned unwrapped, so callers may assert their types.
func TestAPublicErrorKeepsItsTypeWhenItIsMarked(t *testing.T) {
	for _, err := range []error{&publish.LostError{}, &publish.StreamError{}, &slot.RefusedError{}, &slot.DriftError{}} {
		marked := errkind.Purged.Mark(errkind.OnTable("public.t", err))
		if reflect.TypeOf(marked) != reflect.TypeOf(err) || !errkind.Purged.Is(marked) || errkind.Table(marked) != "public.t" {
			t.Errorf("a %T becomes a %T, or loses its marks", err, marked)
		}
	}
}
