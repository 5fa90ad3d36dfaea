package fitness

import (
	"cmp"
	"fmt"
	"maps"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/natstier"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Limit is a limit of a NATS account.
type Limit int

// The limits that a new stream can exceed.
const (
	NoLimit Limit = iota
	Replicas
	Streams
	StreamSize
	Storage
)

// Account adds up the streams that are to be created in a NATS account.
type Account struct {
	// Info is nil if the limits are not known. Then everything fits.
	Info *jetstream.AccountInfo

	// streams and reserved hold the number and the bytes of the new streams, by tier.
	streams  map[string]int
	reserved map[string]int64
}

// Tier returns the name and the limits of the tier for a number of replicas. The name is "" if there is none.
func (a *Account) Tier(replicas int) (string, jetstream.Tier) {
	if a.Info == nil {
		return "", jetstream.Tier{}
	}
	name := fmt.Sprint("R", replicas)
	if tier, has := a.Info.Tiers[name]; has {
		return name, tier
	}
	return "", a.Info.Tier
}

// DefaultMaxConsumers is what nats-server 2.15 allows a stream for which neither it nor its account has a limit. Clients cannot see whether
// the server's default_max_consumers changes that.
const DefaultMaxConsumers = 1000

// MaxConsumers returns how many consumers a stream may have, or 0 if there is no limit. byDefault means that it is DefaultMaxConsumers.
func (a *Account) MaxConsumers(conn *publish.Conn, stream *jetstream.StreamConfig) (limit int, byDefault bool) {
	_, tier := a.Tier(stream.Replicas)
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

// ReplicasFor returns the number of replicas that a new stream will get. configured is 0 if the bridge is to choose, size is the stream's max_bytes
// or 0, and servers is a result of MostServers. It reserves nothing.
func (a *Account) ReplicasFor(configured int, size int64, servers int) int {
	if configured > 0 {
		return configured
	}
	best := max(natstier.Choose(a.Info, servers == 1), 1)
	trial := Account{Info: a.Info, streams: maps.Clone(a.streams), reserved: maps.Clone(a.reserved)}
	exceeded, _ := trial.Reserve(best, size)
	fits := exceeded == NoLimit && (servers == 0 || servers >= best)
	if !fits && natstier.Allows(a.Info, 1) {
		return 1
	}
	return best
}

// Reserve adds a stream, and returns the limit that it exceeds. size is its max_bytes, or 0. The stream counts for later calls even if it does
// not fit. Nothing is reserved in NATS.
func (a *Account) Reserve(replicas int, size int64) (exceeded Limit, why string) {
	if a.Info == nil {
		return NoLimit, ""
	}
	if a.streams == nil {
		a.streams = map[string]int{}
		a.reserved = map[string]int64{}
	}
	name, tier := a.Tier(replicas)
	a.streams[name]++
	a.reserved[name] += size
	if name == "" { // only a tier counts each stream once
		a.reserved[name] += size * int64(replicas-1)
	}
	limits := tier.Limits
	free := limits.MaxStore - int64(tier.ReservedStore)
	noRoomToGrow := size == 0 && a.reserved[name] == free
	tooLarge := a.reserved[name] > free || noRoomToGrow
	switch {
	case !natstier.Allows(a.Info, replicas):
		return Replicas, natstier.Lacks(replicas)
	case limits.MaxStreams > 0 && tier.Streams+a.streams[name] > limits.MaxStreams:
		return Streams, fmt.Sprintf("it cannot be created: the account's max_streams is %d, and buckets count too", limits.MaxStreams)
	case limits.StoreMaxStreamBytes > 0 && size > limits.StoreMaxStreamBytes:
		return StreamSize, "it cannot be created: the account allows " + units.Size(limits.StoreMaxStreamBytes) + " for each stream"
	case limits.MaxStore > 0 && tooLarge:
		return Storage, "it cannot be created: the account has " + units.Size(max(free, 0)) + " left for all new streams and buckets"
	}
	return NoLimit, ""
}
