package natstier

import (
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/text/units"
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
	// unreported is storage that is reserved, but missing from Info. Without tiers, the server counts each replica of a stream against the
	// limit, and reports only one.
	unreported int64
}

// Store is a stream or a bucket of a source.
type Store struct {
	Name string
	// Replicas is the configured number, or 0 to choose it. Size is the configured max_bytes, or 0.
	Replicas int
	Size     int64
	// Existing is nil if the store is yet to be created.
	Existing *jetstream.StreamConfig
}

// reserves returns the storage that each replica of the store reserves, or will.
func (s Store) reserves() int64 {
	switch {
	case s.Existing == nil:
		return s.Size
	case s.Existing.Storage == jetstream.FileStorage:
		return max(s.Existing.MaxBytes, 0)
	}
	return 0
}

// NewAccount returns an Account that counts every replica of those stores that exist. info may be nil.
func NewAccount(info *jetstream.AccountInfo, stores []Store) *Account {
	a := &Account{Info: info}
	for _, s := range stores {
		if s.Existing != nil && !a.hasTiers() {
			a.unreported += s.reserves() * int64(s.Existing.Replicas-1)
		}
	}
	return a
}

func (a *Account) hasTiers() bool { return a.Info != nil && len(a.Info.Tiers) > 0 }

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

// Reserve adds a stream, and returns the limit that it exceeds. size is its max_bytes, or 0. The stream counts for later calls even if it does
// not fit. Nothing is reserved in NATS.
func (a *Account) Reserve(replicas int, size int64) (exceeded Limit, why string) {
	if a.Info == nil {
		return NoLimit, ""
	}
	a.add(1, replicas, size)
	name, tier := a.Tier(replicas)
	limits := tier.Limits
	free := limits.MaxStore - int64(tier.ReservedStore) - a.unreported
	noRoomToGrow := size == 0 && a.reserved[name] == free
	tooLarge := a.reserved[name] > free || noRoomToGrow
	switch {
	case !Allows(a.Info, replicas):
		return Replicas, Lacks(replicas)
	case limits.MaxStreams > 0 && tier.Streams+a.streams[name] > limits.MaxStreams:
		return Streams, fmt.Sprintf("it cannot be created: the account's max_streams is %d, and buckets count too", limits.MaxStreams)
	case limits.StoreMaxStreamBytes > 0 && size > limits.StoreMaxStreamBytes:
		return StreamSize, "it cannot be created: the account allows " + units.Size(limits.StoreMaxStreamBytes) + " for each stream"
	case limits.MaxStore > 0 && tooLarge:
		return Storage, "it cannot be created: the account has " + units.Size(max(free, 0)) + " left for all new streams and buckets"
	}
	return NoLimit, ""
}

// add counts a number of streams, which is negative to take them away.
func (a *Account) add(streams, replicas int, size int64) {
	if a.streams == nil {
		a.streams = map[string]int{}
		a.reserved = map[string]int64{}
	}
	name, _ := a.Tier(replicas)
	if name == "" { // only a tier counts each stream once
		size *= int64(replicas)
	}
	a.streams[name] += streams
	a.reserved[name] += int64(streams) * size
}

// Left returns the largest max_bytes that a stream with a number of replicas could still reserve. It means nothing without a limit of storage.
func (a *Account) Left(replicas int) int64 {
	name, tier := a.Tier(replicas)
	left := tier.Limits.MaxStore - int64(tier.ReservedStore) - a.unreported - a.reserved[name]
	if name == "" {
		return left / int64(replicas)
	}
	return left
}
