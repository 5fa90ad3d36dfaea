package slotmonitor

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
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

	confirmed decoder.LSN
	// copied means that it is a current copy of the primary's slot.
	copied bool
}

// HasPatroni is an SQL condition: Patroni manages the server. It keeps a session open, whose name every role may see.
const HasPatroni = `EXISTS (SELECT FROM pg_stat_activity WHERE application_name = 'Patroni' OR application_name LIKE 'Patroni %')`

func (s StandbySlot) String() string {
	return fmt.Sprintf("standby %s has a slot %s of its own, which retains %s of WAL there; the primary's slot of the same name cannot be copied to it",
		s.Host, s.Slot, units.Size(s.Retained))
}

// Advice returns what to do. Its statement drops nothing on a primary, and no slot that has advanced since.
func (s StandbySlot) Advice() string {
	if s.Doubt != "" {
		return fmt.Sprintf("find out what slot %s on %s is for: %s", s.Slot, s.Host, s.Doubt)
	}
	return fmt.Sprintf("it is left over, as after a switchover; run on %s: "+
		"SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE pg_is_in_recovery() AND slot_name = '%s' AND coalesce(confirmed_flush_lsn, '0/0') = '%s'",
		s.Host, s.Slot, s.confirmed)
}

// copyLag is how much WAL a copy that Patroni or pg_failover_slots advances may be behind without being reported.
const copyLag = 256 << 20

// standbyTimeout bounds the look at one host.
const standbyTimeout = 3 * time.Second

// StandbySlots looks at each host in the connection string of primary, if it lists several. Each error in unseen names a host that could not
// be read. If primary is a standby itself, nothing is found.
func StandbySlots(ctx context.Context, primary *pgx.Conn, name string) (found []StandbySlot, unseen []error) {
	found, unseen = readStandbys(ctx, primary, name)
	return slices.DeleteFunc(found, func(s StandbySlot) bool { return s.copied }), unseen
}

// IsCopied reports whether a standby in the connection string of primary has a current copy of a slot.
func IsCopied(ctx context.Context, primary *pgx.Conn, name string) bool {
	found, _ := readStandbys(ctx, primary, name)
	return slices.ContainsFunc(found, func(s StandbySlot) bool { return s.copied })
}

// readStandbys is StandbySlots with the current copies included. It opens a connection to each host, all at once.
func readStandbys(ctx context.Context, primary *pgx.Conn, name string) (found []StandbySlot, unseen []error) {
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
	for i, f := range attempts(all) {
		if n := len(hosts) - 1; n >= 0 && hosts[n].Host == f.Host && hosts[n].Port == f.Port { // the same host with or without TLS
			continue
		}
		c := all.Copy()
		own := attempts(c)[i:] // pgx finds the client certificate only for a TLS configuration of the same copy
		c.Host = f.Host
		c.Port = f.Port
		c.TLSConfig = own[0].TLSConfig
		c.Fallbacks = slices.DeleteFunc(own[1:], func(other *pgconn.FallbackConfig) bool { return other.Host != f.Host || other.Port != f.Port })
		c.ValidateConnect = nil
		hosts = append(hosts, c)
	}
	return hosts
}

// attempts returns the ways in which c tries to connect, in their order.
func attempts(c *pgx.ConnConfig) []*pgconn.FallbackConfig {
	first := &pgconn.FallbackConfig{Host: c.Host, Port: c.Port, TLSConfig: c.TLSConfig}
	return append([]*pgconn.FallbackConfig{first}, c.Fallbacks...)
}

// standbySlot reads the slot of a name on one host. ours is the primary. It returns nil if the host is no standby of ours, or has no such slot.
// If the result has neither copied nor Doubt, the operator is advised to drop the slot. So every uncertainty must set Doubt.
func standbySlot(ctx context.Context, c *pgx.ConnConfig, ours *slot.Server, name string) (*StandbySlot, error) {
	ctx, cancel := context.WithTimeout(ctx, standbyTimeout)
	defer cancel()
	conn, err := pgsession.Reopen(ctx, c)
	if err != nil {
		return nil, pgsession.Decisive(err)
	}
	defer func() { _ = conn.Close(ctx) }()

	there, err := slot.Inspect(ctx, conn, slot.Config{Slot: name})
	if err != nil {
		return nil, err
	}
	if !there.Standby || there.Slot == nil {
		return nil, nil
	}
	bothIdentified := there.SystemID != "" && ours.SystemID != ""
	if bothIdentified && there.SystemID != ours.SystemID {
		return nil, nil
	}

	const query = `SELECT coalesce((to_jsonb(s) ->> 'synced')::bool, false), active, coalesce(datoid, 0),
		coalesce(greatest(pg_last_wal_replay_lsn() - restart_lsn, 0), 0)::float8,
		` + HasPatroni + ` OR EXISTS (SELECT FROM pg_settings WHERE name LIKE 'pg\_failover\_slots.%') FROM pg_replication_slots s WHERE slot_name = $1`
	var active, managed bool
	var database uint32
	s := &StandbySlot{Host: address(c), Slot: name, confirmed: there.Slot.Confirmed}
	if err := conn.QueryRow(ctx, query, name).Scan(&s.copied, &active, &database, &s.Retained, &managed); err != nil {
		return nil, err
	}
	if s.copied {
		return s, nil
	}

	switch {
	case !bothIdentified:
		s.Doubt = "the role may not call pg_control_system(), so the host may be a standby of another primary"
	case database != ours.DatabaseOID:
		s.Doubt = "it does not belong to database " + ours.Database
	case active:
		s.Doubt = "a process is reading it"
	case ours.Slot == nil:
		s.Doubt = "the primary has no slot of that name"
	default:
		standby := slot.Config{URL: c.ConnString(), Slot: name, Publication: name, Waits: pgsession.WaitsOf(conn.PgConn())}
		s.checkWhetherCopy(ctx, standby, ours.Slot, managed && !there.Slot.Lost())
	}
	return s, nil
}

// checkWhetherCopy sets copied or Doubt, unless the slot is certainly left over. Patroni and pg_failover_slots do not label their copies,
// but advance them. A slot that a former primary has kept cannot be confirmed beyond the promotion of its successor.
// managed means that one of these programs runs there.
func (s *StandbySlot) checkWhetherCopy(ctx context.Context, standby slot.Config, ours *slot.State, managed bool) {
	advanced, err := isAfterPromotion(ctx, standby, s.confirmed)
	switch {
	case (advanced || managed) && s.confirmed+copyLag >= ours.Confirmed:
		s.copied = true
	case advanced || managed:
		s.Doubt = "it seems to be the copy that a failover needs, but it is far behind; check whether Patroni or pg_failover_slots still advances it"
	case err != nil:
		s.Doubt = "if Patroni or pg_failover_slots advances it, a failover needs it; only a replication connection can show that, and it has failed: " + err.Error()
	}
}

// isAfterPromotion reports whether an LSN belongs to the present timeline of the primary.
func isAfterPromotion(ctx context.Context, c slot.Config, lsn decoder.LSN) (bool, error) {
	stream, err := slot.Connect(ctx, c)
	if err != nil {
		return false, err
	}
	defer func() { _ = stream.Close() }()
	history, err := stream.History(ctx)
	return err == nil && lsn > 0 && history.At(lsn-1) == history.Current(), err
}
