package testkit_test

import (
	"io"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestHoldDelaysOneConnectionUntilItsRelease(t *testing.T) {
	for name, c := range map[string]struct {
		hold      func(*testkit.Proxy, func([]byte) bool) *testkit.Hold
		forwarded int64 // chunks of the held connection
	}{
		"request": {(*testkit.Proxy).HoldRequest, 0},
		"answer":  {(*testkit.Proxy).HoldAnswer, 1},
	} {
		t.Run(name, func(t *testing.T) {
			address, _ := echo(t)
			p := testkit.NewProxy(t, address)
			hold := c.hold(p, func(request []byte) bool { return string(request) == "held" })
			conn := dial(t, p)
			if _, err := io.WriteString(conn, "held"); err != nil {
				t.Fatal(err)
			}
			testkit.Eventually(t, time.Minute, hold.Reached, "the request is reached")

			if reply, err := answer(dial(t, p), "held", time.Minute); reply != "held" {
				t.Fatalf("another connection gets %q: %v", reply, err)
			}
			testkit.Eventually(t, time.Minute, func() bool { return p.Passed() == c.forwarded+2 }, "only the held chunk waits")

			hold.Release()
			if reply, err := answer(conn, "next", time.Minute); reply != "held" {
				t.Errorf("after the release, the first reply is %q: %v", reply, err)
			}
		})
	}
}
