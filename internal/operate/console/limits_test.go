package console_test

import (
	"math"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/console"
)

func TestRequestAboveItsLimitIsRefusedWithThatLimit(t *testing.T) {
	t.Parallel()
	b := open(t, load(t, "postgres://127.0.0.1:1/none", "nats://127.0.0.1:1"), console.Options{})
	rows := func(n int) any {
		return map[string]any{"action": "none", "ids": slices.Repeat([]uint64{math.MaxUint64}, n)}
	}
	for _, c := range []struct {
		path string
		body any
		code int
		want string
	}{
		{"api/parked", rows(500), http.StatusBadRequest, "neither retry nor discard"},
		{"api/parked", rows(1000), http.StatusRequestEntityTooLarge, "larger than 16 KiB"},
		{"api/area", map[string]string{"geometry": strings.Repeat("x", 4<<20)}, http.StatusRequestEntityTooLarge, "larger than 4096 KiB"},
	} {
		var answer struct{ Error string }
		if code := b.call(t, c.path, c.body, &answer); code != c.code || !strings.Contains(answer.Error, c.want) {
			t.Errorf("%s: got %d and %q, want %d and %q", c.path, code, answer.Error, c.code, c.want)
		}
	}
}
