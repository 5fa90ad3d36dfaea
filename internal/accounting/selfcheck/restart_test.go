package selfcheck_test

import (
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestARestartKeepsOnlyARecordThatStillApplies(t *testing.T) {
	t.Parallel()
	c := start(t, "")
	store := records.Of(c.round.Source, c.round.NATS)
	described, err := c.round.Source.Describe(t.Context(), c.round.SQL)
	c.must(err)
	sound, err := store.ReadVerified(t.Context(), "public.outbox")
	c.must(err)

	for name, spoil := range map[string]func(*records.Verified){
		"":                      func(*records.Verified) {},
		"no record":             func(v *records.Verified) { *v = records.Verified{} },
		"another table":         func(v *records.Verified) { v.Scope.Keys.Relation++ },
		"another type":          func(v *records.Verified) { v.Scope.Type++ },
		"another stream":        func(v *records.Verified) { v.Scope.Stream = "FORMER" },
		"a recreated stream":    func(v *records.Verified) { v.StreamCreated = v.StreamCreated.Add(-time.Hour) },
		"an accepted loss":      func(v *records.Verified) { v.Scope.Accepted = 1 },
		"another filter":        func(v *records.Verified) { v.Only = map[string][]string{"aggregate_type": {"cart"}} },
		"a wider filter":        func(v *records.Verified) { v.Only = map[string][]string{"aggregate_type": {"cart", "order"}} },
		"another column":        func(v *records.Verified) { v.Scope.Column, v.Scope.Type = "event_type", pgtype.TextOID },
		"a restored stream":     func(v *records.Verified) { v.Last.Seq += 1000 },
		"a restored database":   func(v *records.Verified) { v.Last.XID += 1 << 30 },
		"an obstacle that ends": func(v *records.Verified) { v.Obstacle = records.VerifyNoSelect },
	} {
		c.must(store.Under(slotlock.None).ChangeVerified(t.Context(), "public.outbox", func(records.Verified) records.Verified {
			v := sound
			spoil(&v)
			return v
		}))
		c.round.Resume(t.Context(), &publish.Checkpoint{}, described)

		v, err := store.ReadVerified(t.Context(), "public.outbox")
		c.must(err)
		fits := v.Scope == sound.Scope && v.StreamCreated.Equal(sound.StreamCreated) && v.Obstacle == "" && v.Only["aggregate_type"][0] == "order"
		if isPast := v.Last.Seq < 1000 && v.Last.XID < 1<<30; !fits || !isPast {
			t.Errorf("%s: the record is %+v", name, v)
		}
		if name == "" && !v.Last.At.Equal(sound.Last.At) {
			t.Errorf("a sound record has begun anew: %+v", v)
		}
	}
}
