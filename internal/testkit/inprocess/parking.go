package inprocess

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// Parking is a source whose stream refuses messages above 1000 bytes, so larger rows are parked.
type Parking struct {
	*env.Parking
	Slot   string
	Config *config.Config
}

// NewParking creates the outboxes of the migrations in a new database of pg. It starts no bridge.
func NewParking(t *testing.T, pg *testkit.PG) *Parking {
	t.Helper()
	p := &Parking{Parking: env.NewParking(t, pg.DatabaseFrom(t, env.MigratedWithPostGIS), LeastPrivilegeNATS(t))}
	p.SetMaxMsgSize(1000)
	p.Slot = testkit.Value[string](t, p.URL, "SELECT current_database()::text")
	p.Config = LeastPrivilegeConfig(t, pg, p.URL, p.NATS, Config+"slot: {name: "+p.Slot+"}\n")
	return p
}

// StartStreaming starts a bridge, and waits until it reads the slot.
func (p *Parking) StartStreaming(t *testing.T) *Bridge {
	t.Helper()
	b := Start(t, p.Config)
	b.Eventually(t, 20*time.Second, func() bool {
		return Slots(t, p.URL, "active AND confirmed_flush_lsn IS NOT NULL AND slot_name = '"+p.Config.Slot.Name+"'") == 1
	}, "the slot is active")
	return b
}
