package pgcluster_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
)

// Among 500 ports that are merely random, two are almost always the same.
func TestUnusedPortIsNotReturnedAgain(t *testing.T) {
	seen := map[int]bool{}
	for range 500 {
		port, err := pgcluster.FreePort()
		if err != nil {
			t.Fatal(err)
		}
		if seen[port] {
			t.Fatalf("port %d was returned twice", port)
		}
		seen[port] = true
	}
}
