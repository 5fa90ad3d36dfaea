package slotmonitor

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/slot"
)

// StandbySlot is a slot on a standby that has the name of the bridge's slot, and is no copy of it. A primary that becomes a standby keeps
// its slots.
type StandbySlot struct {
	Host     string `json:"host"`
	Slot     string `json:"slot"`
	Retained Number `json:"retained_bytes"`
	// Doubt is why the slot may still be needed. It is "" if the slot is certainly left over.
	Doubt string `json:"doubt,omitempty"`
}

func (s StandbySlot) String() string {
	return fmt.Sprintf("standby %s has a slot %s of its own, which retains %s of WAL there; the primary's slot of the same name cannot be copied to it",
		s.Host, s.Slot, Size(s.Retained))
}

// Advice returns what to do. Its statement drops nothing on a primary.
func (s StandbySlot) Advice() string {
	if s.Doubt != "" {
		return fmt.Sprintf("find out what slot %s on %s is for: %s", s.Slot, s.Host, s.Doubt)
	}
	return fmt.Sprintf("it is left over, as after a switchover; run on %s: "+
		"SELECT pg_drop_replication_slot('%s') WHERE pg_is_in_recovery()", s.Host, s.Slot)
}

// standbyTimeout bounds the look at one host.
const standbyTimeout = 3 * time.Second

// StandbySlots looks at each host in the connection string of primary, if it lists several. Each error in unseen names a host that could not
// be read. If primary is a standby itself, nothing is found.
func StandbySlots(ctx context.Context, primary *pgx.Conn, name string) (found []StandbySlot, unseen []error) {
	hosts := eachHost(primary.Config())
	if len(hosts) < 2 {
		return nil, nil
	}
	ours, err := slot.Inspect(ctx, primary, slot.Config{Slot: name})
	if err != nil {
		return nil, []error{err}
	}
	if ours.Standby {
		return nil, nil
	}
	slots, errs := make([]*StandbySlot, len(hosts)), make([]error, len(hosts))
	var reading sync.WaitGroup
	for i, c := range hosts {
		reading.Go(func() { slots[i], errs[i] = standbySlot(ctx, c, ours, name) })
	}
	reading.Wait()
	for i, s := range slots {
		if errs[i] != nil {
			unseen = append(unseen, fmt.Errorf("read slots of %s: %w", address(hosts[i]), errs[i]))
		} else if s != nil {
			found = append(found, *s)
		}
	}
	return found, unseen
}

func address(c *pgx.ConnConfig) string { return net.JoinHostPort(c.Host, strconv.Itoa(int(c.Port))) }

// eachHost returns a configuration for each host of all, which accepts a standby too.
func eachHost(all *pgx.ConnConfig) (hosts []*pgx.ConnConfig) {
	first := &pgconn.FallbackConfig{Host: all.Host, Port: all.Port, TLSConfig: all.TLSConfig}
	for _, f := range append([]*pgconn.FallbackConfig{first}, all.Fallbacks...) {
		if n := len(hosts) - 1; n >= 0 && hosts[n].Host == f.Host && hosts[n].Port == f.Port { // the same host with or without TLS
			hosts[n].Fallbacks = append(hosts[n].Fallbacks, f)
			continue
		}
		c := all.Copy()
		c.Host, c.Port, c.TLSConfig, c.Fallbacks, c.ValidateConnect = f.Host, f.Port, f.TLSConfig, nil, nil
		hosts = append(hosts, c)
	}
	return hosts
}

// standbySlot returns nil if the host is no standby of ours, or has no such slot.
func standbySlot(ctx context.Context, c *pgx.ConnConfig, ours *slot.Server, name string) (*StandbySlot, error) {
	ctx, cancel := context.WithTimeout(ctx, standbyTimeout)
	defer cancel()
	conn, err := pgx.ConnectConfig(ctx, c)
	if err != nil {
		return nil, pgsession.Decisive(err)
	}
	defer func() { _ = conn.Close(ctx) }()
	there, err := slot.Inspect(ctx, conn, slot.Config{Slot: name})
	if err != nil || !there.Standby || there.Slot == nil || there.SystemID != ours.SystemID && there.SystemID != "" && ours.SystemID != "" {
		return nil, err
	}
	const query = `SELECT coalesce((to_jsonb(s) ->> 'synced')::bool, false), active, coalesce(datoid, 0),
		coalesce(greatest(pg_last_wal_replay_lsn() - restart_lsn, 0), 0)::float8 FROM pg_replication_slots s WHERE slot_name = $1`
	var synced, active bool
	var database uint32
	s := &StandbySlot{Host: address(c), Slot: name}
	if err := conn.QueryRow(ctx, query, name).Scan(&synced, &active, &database, &s.Retained); err != nil || synced {
		return nil, err
	}
	switch {
	case there.SystemID == "" || ours.SystemID == "":
		s.Doubt = "the role may not call pg_control_system(), so the host may be a standby of another primary"
	case database != ours.DatabaseOID:
		s.Doubt = "it does not belong to database " + ours.Database
	case active:
		s.Doubt = "a process is reading it"
	case ours.Slot == nil:
		s.Doubt = "the primary has no slot of that name"
	}
	return s, nil
}
