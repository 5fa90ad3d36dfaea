package repair_test

import (
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/repair"
	"github.com/tidegate-cdc/tidegate/internal/bridge/verify"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestProgressHasItsTotalFromTheStart(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{Config: env.Config + "slot: {snapshot: skip}", Setup: "SELECT tidegate.emit('a', n::text, 'e', '{}') FROM generate_series(1, 30) n"})
	s.Start(t)
	cfg, _, err := config.Load(config.Options{File: "text", Text: s.Config, Environ: []string{}})
	if err != nil {
		t.Fatal(err)
	}
	v, err := verify.New(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer v.Close()
	var totals []int64
	r, err := v.Repair(t.Context(), repair.Chosen, verify.RepairOptions{
		Options: verify.Options{Window: missing.Window{All: true}, Timeout: time.Minute}, Late: "repair", Rate: 20, // two requests
		OnPublished: func(p verify.Published) { totals = append(totals, p.Total) },
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := r.Close(); err != nil || !slices.Equal(slices.Compact(totals), []int64{30}) {
		t.Errorf("the totals are %v (%v)", totals, err)
	}
}
