package doctor

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/bridge/fitness"
	"github.com/tidegate-cdc/tidegate/internal/process/natstier"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/publish"
)

// store is a stream or a bucket that the bridge needs.
type store struct {
	name, key string                // key configures size
	size      int64                 // max_bytes; 0 or less: none
	replicas  int                   // that it has, or should have if it is a bucket
	info      *jetstream.StreamInfo // nil if it does not exist
}

// readAccount reads the account's limits, and lists the streams and buckets that can be read or do not exist.
// The list is f.stores. It needs f.streams and f.bucket, so it runs last.
func (f *Facts) readAccount(ctx context.Context) {
	f.accountErr = f.refusals.ask(ctx, func(ctx context.Context) (err error) {
		f.account, err = f.nats.JetStream().AccountInfo(ctx)
		return err
	})

	add := func(st store, configured int) {
		planned := natstier.Store{Name: st.name, Replicas: configured, Size: max(st.size, 0)}
		if st.info != nil {
			planned.Existing = &st.info.Config
		}
		f.stores, f.planned = append(f.stores, st), append(f.planned, planned)
	}
	for _, s := range f.streams {
		if s.err != nil || s.info == nil {
			continue
		}
		at := streamAt(f.config, s.name)
		st := store{name: s.name, key: fmt.Sprintf("streams[%d].max_bytes", at), size: s.info.Config.MaxBytes}
		configured := f.config.Streams[at].Replicas
		if s.review.Exists {
			st.info = s.info
			if !f.config.Streams[at].Create { // its replicas are not the choice of run
				configured = s.info.Config.Replicas
			}
		}
		add(st, configured)
	}
	streams := len(f.stores)

	if !f.polls() && f.checkpointErr == nil {
		add(store{name: "KV_" + publish.Bucket, key: "nats.checkpoints_max_bytes", size: f.config.NATS.CheckpointsMaxBytes, info: f.bucket}, f.source.Replicas())
	}
	parked, err := streamInfo(ctx, f.nats, f.refusals, publish.ParkedStream)
	if err == nil || errors.Is(err, jetstream.ErrStreamNotFound) {
		add(store{name: publish.ParkedStream, key: "park.max_bytes", size: f.config.Park.MaxBytes, info: parked}, f.source.Replicas())
	}
	f.foreseeReplicas(f.stores[:streams], f.stores[streams:])
}

// foreseeReplicas sets the replicas of each store. One that does not exist gets the number that run will give it.
func (f *Facts) foreseeReplicas(streams, buckets []store) {
	plan := planReplicas(f.nats, f.account, f.planned)
	for _, s := range f.streams {
		if replicas, isNew := plan[s.name]; isNew {
			s.info.Config.Replicas = replicas
		}
	}

	most := 1 // a bucket should have as many as any stream
	for i, s := range streams {
		streams[i].replicas = plan[s.name]
		if s.info != nil {
			streams[i].replicas = s.info.Config.Replicas
		}
		most = max(most, streams[i].replicas)
	}
	for i, b := range buckets {
		switch {
		case b.info != nil:
			buckets[i].replicas = most
		case most == 1:
			buckets[i].replicas = plan[b.name]
		default: // run also counts the configured replicas of streams that exist with fewer
			buckets[i].replicas = max(most, f.source.Replicas())
		}
	}
}

// planReplicas is natstier.Plan for the servers of conn. Those behind a leaf node cannot be counted, so only one is assumed there, unless the
// account has no tier for that.
func planReplicas(conn *publish.Conn, info *jetstream.AccountInfo, stores []natstier.Store) map[string]int {
	servers := fitness.MostServers(conn)
	if conn.BehindLeaf() && natstier.Allows(info, 1) {
		servers = 1
	}
	return natstier.Plan(info, stores, servers)
}

// checkAccount checks that the account has room for what run would create, and that what exists has room left.
func checkAccount(ctx context.Context, f *Facts) []Finding {
	all := f.fullStorage(ctx)
	if f.asOperator && errors.Is(f.accountErr, nats.ErrPermissionViolation) {
		return append(all, couldNotCheck("the account's limits, because this is not the bridge's user", nil, asBridge()))
	}
	if f.accountErr != nil {
		return append(all, couldNotCheck("the account's limits", f.accountErr))
	}

	account := natstier.NewAccount(f.account, f.planned)
	for _, s := range f.stores {
		switch {
		case !natstier.Allows(f.account, s.copies()):
			all = append(all, f.noTier(s).of(s.name))
		case s.info != nil:
			all = append(all, s.room().of(s.name))
		default:
			all = append(all, s.fits(account).of(s.name))
		}
	}
	return all
}

// copies returns the number of replicas that the store has, or will be created with.
func (s store) copies() int {
	if s.info != nil {
		return s.info.Config.Replicas
	}
	return s.replicas
}

// noTier returns the finding for a store whose number of replicas the account does not allow. One that exists stores no message then.
func (f *Facts) noTier(s store) Finding {
	lacks := natstier.Lacks(s.copies())
	replicas := natstier.Choose(f.account, natsIsStandalone(f.nats))
	if replicas == 0 {
		return found(Fail, lacks, step(Do, "%s", natstier.Add(1)))
	}

	var fix []Step
	for i, configured := range f.config.Streams {
		if configured.Replicas > 0 && !natstier.Allows(f.account, configured.Replicas) {
			fix = append(fix, step(Config, "streams[%d].replicas: %d", i, replicas))
		}
	}
	for _, other := range f.stores {
		concerned := other.name == s.name || s.info == nil // a new bucket gets the replicas of the existing streams
		if concerned && other.info != nil && !natstier.Allows(f.account, other.copies()) {
			fix = append(fix, edit(other.name, "replicas", replicas))
		}
	}
	return found(Fail, lacks, fix...)
}

// fits judges a store that does not exist yet. It reserves its room in account, so that later stores see less: call it once for each.
func (s store) fits(account *natstier.Account) Finding {
	_, tier := account.Tier(s.replicas)
	switch limit, why := account.Reserve(s.replicas, s.size); {
	case limit == natstier.Streams:
		return found(Fail, why, step(Do, "delete an unused stream, or raise the limit"))
	case limit == natstier.StreamSize:
		return found(Fail, why, step(Config, "%s: %dKiB", s.key, tier.Limits.StoreMaxStreamBytes>>10))
	case limit == natstier.Storage:
		return found(Fail, why, step(Do, "lower %s or the max_bytes of other streams, or raise the account's storage", s.key))
	case tier.Limits.MaxBytesRequired && s.size == 0:
		return ok("the account requires max_bytes: tidegate run chooses a size, unless %s is set", s.key)
	}
	return ok("the account has room for it")
}

// room judges the limits and replicas of a store that exists. Only the first problem is reported.
func (s store) room() Finding {
	c := s.info.Config
	used := int64(s.info.State.Bytes)

	switch {
	case c.MaxBytes > 0 && c.Discard == jetstream.DiscardOld && s.name == publish.ParkedStream:
		return found(Fail, "it deletes parked rows when it is full", edit(s.name, "discard", "new"))
	case c.MaxBytes > 0 && c.Discard == jetstream.DiscardNew && used > c.MaxBytes/4*3:
		return found(Warn, fmt.Sprintf("%s of %s are used: publishing pauses when there is no room", units.Size(used), units.Size(c.MaxBytes)), edit(s.name, "max-bytes", 2*c.MaxBytes))
	case c.Replicas < s.replicas:
		return found(Warn, fmt.Sprintf("%s beside a stream with %d: publishing stops without the bucket", copies(c.Replicas), s.replicas), edit(s.name, "replicas", s.replicas))
	case c.MaxBytes > 0:
		return ok("%s of %s are used", units.Size(used), units.Size(c.MaxBytes))
	}
	return ok("no max_bytes")
}

// checkRecovery tries the reads that follow a crash.
func checkRecovery(ctx context.Context, f *Facts) (all []Finding) {
	for _, s := range f.stores {
		if s.info != nil && s.name != "KV_"+publish.Bucket {
			all = append(all, f.readsFinding(ctx, s).of(s.name))
		}
	}
	if all == nil {
		return one(ok("no stream to read"))
	}
	return all
}

// readsFinding checks that the end of a stream can be read, and that the stream has room for the consumer that reads it.
// The stream must exist. Behind a leaf node, a large event needs a direct get or a consumer. The read is not tried if neither is certain.
func (f *Facts) readsFinding(ctx context.Context, s store) Finding {
	c := s.info.Config
	limit, byDefault := fitness.MaxConsumers(f.nats, f.account, &c)
	atConsumerLimit := limit > 0 && s.info.State.Consumers >= limit
	directFix := directGetFix(f.nats, f.grants, s)

	if directFix != nil && (atConsumerLimit || c.Retention != jetstream.LimitsPolicy) { // not tried, because that may close the link
		return found(Fail, "behind a leaf node, with neither a direct get nor a free consumer: reading a large event would close the link to the hub", directFix...)
	}

	err := f.refusals.ask(ctx, func(ctx context.Context) error { return readEnd(ctx, f.nats, s.info) })
	if f.asOperator && errors.Is(err, nats.ErrPermissionViolation) {
		return couldNotCheck("the reads", err, asBridge())
	}
	if err != nil {
		return found(Fail, oneLine(err), step(Do, "check the user's permissions (tidegate init --nats) and the account's limits (nats account info)"))
	}

	reached := "its " + units.Count(s.info.State.Consumers, "consumer reaches", "consumers reach") + " max_consumers"
	switch {
	case directFix != nil:
		return found(Warn, "behind a leaf node, without a direct get: each read of an event needs a free consumer", directFix...)
	case atConsumerLimit && byDefault:
		return found(Warn, fmt.Sprintf("%s, which is %d unless the server sets another default_max_consumers: "+
			"no new consumer can be created, and after a crash it is read message by message", reached, limit),
			step(Do, "delete unused consumers, or give the stream a higher max_consumers; -1 means the server's default"))
	case atConsumerLimit:
		return found(Warn, reached+": after a crash it is read message by message, which is slower",
			step(Do, "delete an unused consumer, or raise max_consumers"))
	case s.info.State.Msgs == 0:
		return ok("no messages to read")
	}
	return ok("its last messages can be read")
}

// directGetFix returns what is missing for direct gets, where large events need them.
func directGetFix(conn *publish.Conn, grants *publish.Grants, s store) (fix []Step) {
	c := s.info.Config
	if !conn.BehindLeaf() || s.name == publish.ParkedStream {
		return nil
	}
	if c.MaxMsgSize > 0 && int(c.MaxMsgSize) <= conn.MaxEntry() { // the stream takes no large event
		return nil
	}

	if !c.AllowDirect {
		fix = append(fix, step(NATS, "nats stream edit %s --force --allow-direct", shquote.Word(s.name)))
	}
	subject := source.PermittedAPI(conn) + "DIRECT.GET." + s.name
	if grants != nil && !grants.Publish.Allows(subject) {
		fix = append(fix, step(Do, "allow the user to publish to %s", subject))
	}
	return fix
}

// readEnd reads the headers of a stream's last messages, and the whole of the last one.
func readEnd(ctx context.Context, conn *publish.Conn, info *jetstream.StreamInfo) error {
	const messages = 3
	last := info.State.LastSeq
	s, err := conn.OpenStream(ctx, info.Config.Name, nil)
	if err != nil || last == 0 {
		return err
	}
	for _, err := range s.Read(ctx, last-min(last, messages), last) {
		if err != nil {
			return err
		}
	}
	_, err = conn.Message(ctx, s.Name, last)
	return err
}
