package doctor

import (
	"context"
	"fmt"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/bridgestatus"
	"github.com/tidegate-cdc/tidegate/internal/condition"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/natstier"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/publish"
)

// fullStorage reports storage that is full, or nearly so. A client cannot read the server's own limit. Its monitoring port shows it, and
// a running bridge knows when it is reached.
func (f *Facts) fullStorage(ctx context.Context) (all []Finding) {
	account := &natstier.Account{Info: f.account}
	judged := map[string]bool{}
	for _, s := range f.stores {
		name, tier := account.Tier(s.replicas)
		if judged[name] {
			continue
		}
		judged[name] = true
		all = append(all, storageFindings("the account's", int64(tier.Store), tier.Limits.MaxStore,
			"raise the account's storage, or set or lower the max_age of its streams")...)
	}

	server, _ := askMonitor(ctx, f.options.Monitor) // checkPubAck reports the error
	all = append(all, storageFindings("the server's", server.Storage, server.Config.MaxStorage,
		"raise max_file_store, or set or lower the max_age of the server's streams")...)
	all = append(all, reservedStorage(f.nats, f.stores, server)...)

	running, err := bridgestatus.Ask(ctx, f.config.HTTP.Listen)
	if err != nil || running.Bridge.Source != f.config.Source.Name {
		return all
	}
	if i := slices.IndexFunc(running.Bridge.Problems, condition.IsFull); i >= 0 {
		all = append(all, found(Fail, "the bridge reports that a stream or the storage is full: "+running.Bridge.Problems[i].Why, step(Do, "%s", errorpolicy.MakeRoom)))
	}
	return all
}

// storageFindings returns a finding if more than three quarters of a limit are used.
func storageFindings(whose string, used, limit int64, fix string) []Finding {
	if limit <= 0 || used <= limit/4*3 {
		return nil
	}

	level, state := Warn, "nearly full"
	if used >= limit-limit/100 {
		level, state = Fail, "full"
	}
	seen := fmt.Sprintf("%s storage is %s: %s of %s are used", whose, state, units.Size(used), units.Size(limit))
	return one(found(level, seen, step(Do, "%s", fix)))
}

// reservedStorage reports a server that cannot create the missing streams and buckets, because other streams have reserved its storage.
// One without a size counts as one byte. server is zero if the monitoring port was not read, which gives no finding.
func reservedStorage(conn *publish.Conn, stores []store, server monitored) []Finding {
	var needed int64
	for _, s := range stores {
		if s.info == nil {
			needed += max(s.size, 1)
		}
	}

	limit := server.Config.MaxStorage
	if needed == 0 || limit <= 0 || server.Reserved+needed <= limit {
		return nil
	}

	level := Fail
	if !natsIsStandalone(conn) { // another server may have room
		level = Warn
	}
	seen := fmt.Sprintf("the server has no room for the new streams and buckets: the max_bytes of others have reserved %s of %s",
		units.Size(server.Reserved), units.Size(limit))
	return one(found(level, seen, step(Do, "raise max_file_store, or lower the max_bytes of the server's streams")))
}
