package natstier_test

import (
	"context"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/natstier"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestChosenReplicasHaveATier(t *testing.T) {
	type storage map[string]int64 // on disk, by tier
	for _, tc := range []struct {
		name        string
		tiers       storage
		standsAlone bool
		want        int
	}{
		{"no tiers", nil, false, 3},
		{"no tiers on one server", nil, true, 1},
		{"one and three", storage{"R1": -1, "R3": -1}, false, 3},
		{"one and three on one server", storage{"R1": -1, "R3": -1}, true, 1},
		{"only three on one server", storage{"R3": 100}, true, 0},
		{"only five", storage{"R5": 100}, false, 5},
		{"three has no disk", storage{"R1": 100, "R3": 0}, false, 1},
		{"no tier has a disk", storage{"R1": 0}, false, 0},
	} {
		account := &jetstream.AccountInfo{Tiers: map[string]jetstream.Tier{}}
		for name, bytes := range tc.tiers {
			account.Tiers[name] = jetstream.Tier{Limits: jetstream.AccountLimits{MaxStore: bytes}}
		}
		if got := natstier.Choose(account, tc.standsAlone); got != tc.want {
			t.Errorf("%s: %d replicas, want %d", tc.name, got, tc.want)
		}
	}
}

// TestReaderWithThreeReplicasNeedsOnlyAMajority checks that a bridge can still read its stream while a server is down.
func TestReaderWithThreeReplicasNeedsOnlyAMajority(t *testing.T) {
	testkit.Long(t)
	operator := testkit.NewNATSOperator(t, "--js-tier=3", "--js-disk-storage=1g")
	cluster := testkit.StartNATSCluster(t, testkit.NATSTrusts(t, operator))
	js := cluster.JetStream(t)
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Replicas: 3}); err != nil {
		t.Fatal(err)
	}
	if _, err := js.Publish(t.Context(), "S", nil); err != nil {
		t.Fatal(err)
	}

	cluster.Servers[cluster.Leader(t, js, "S")].Kill9(t)
	reads := func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), testkit.Patience(2*time.Second))
		defer cancel()
		reader, err := natstier.CreateReader(ctx, js, "S", jetstream.ConsumerConfig{})
		if err == nil {
			_, err = reader.Next(jetstream.FetchContext(ctx))
		}
		t.Log(err)
		return err == nil
	}
	testkit.Eventually(t, time.Minute, reads, "the stream is read after the elections")
}
