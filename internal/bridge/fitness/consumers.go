package fitness

import (
	"cmp"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/natstier"
	"github.com/tidegate-cdc/tidegate/publish"
)

// DefaultMaxConsumers is what nats-server 2.15 allows a stream for which neither it nor its account has a limit. Clients cannot see whether
// the server's default_max_consumers changes that.
const DefaultMaxConsumers = 1000

// MaxConsumers returns how many consumers a stream may have, or 0 if there is no limit. byDefault means that it is DefaultMaxConsumers.
func MaxConsumers(conn *publish.Conn, info *jetstream.AccountInfo, stream *jetstream.StreamConfig) (limit int, byDefault bool) {
	_, tier := (&natstier.Account{Info: info}).Tier(stream.Replicas)
	for _, set := range []int{stream.MaxConsumers, tier.Limits.MaxConsumers} {
		if set > 0 {
			limit = min(cmp.Or(limit, set), set)
		}
	}
	if limit == 0 && !conn.OlderThan(2, 15, 0) {
		return DefaultMaxConsumers, true
	}
	return limit, false
}
