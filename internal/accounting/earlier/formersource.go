package earlier

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// nameCheck looks for another name under which the rows of an outbox were published.
type nameCheck struct {
	search Search
	sql    *pgx.Conn
	tracer tracer
	ids    records.IDs
	// configured holds the names of all outboxes in the configuration, also of those that are not checked now. A name that is still in use
	// is seldom the former name of another table: see wasTable.
	configured map[string]bool
	others     *answers

	outbox *source.Outbox
	table  *outboxsql.Table
	// absent holds the keys of events of other sources for which this table certainly has no row. They were looked up together, so hasRowOf
	// need not ask for each: see absentKeys.
	absent map[string]bool
}

// otherSource holds the events and records that NATS has of one outbox of another source. That source may be this one under a former
// name.
type otherSource struct {
	name       publishedName
	events     []trace
	polled     bool
	checkpoint *publish.Checkpoint
	// released is set if an operator has allowed this source to replace the other one, with new message ids. That is done by removing the
	// other source, or by deleting releaseKey.
	released bool
	// releaseKey is the key of the bucket that an operator deletes for that: the other source's record of polling, or else its id record.
	// It is "" if the bucket does not exist.
	releaseKey string
}

// hasProgress reports whether NATS shows that the source has started before. With polling, that is the record that it is polled. With a
// slot, it is an id record or a checkpoint. Without any, this is a first start, which must look for a former name of the source.
func (s Search) hasProgress(ctx context.Context, ids records.IDs) (bool, error) {
	if s.source.Polls() {
		never, err := s.records.NeverPolled(ctx)
		return !never, err
	}
	if ids.WereWritten() {
		return true, nil
	}
	cp, err := owner.ReadCheckpoint(ctx, s.conn, s.sourceName())
	return cp != nil && !history.IsIntention(cp), errorpolicy.FromNATS(err)
}

// checkFormerSource refuses the first start of a source if its outbox was already published under another source name. That name is part of
// every message id, so JetStream would not recognize the duplicates.
//
// For example, the database shop is renamed to store, and source.name follows it by default. Row 1 has the message shop/public.outbox/1,
// and would get a second one, store/public.outbox/1.
//
// The other source does not count if an operator has released it, or if this source has stored a newer event than the other's last.
func (c nameCheck) checkFormerSource(ctx context.Context) error {
	own := c.search.nameOf(c.outbox)
	candidates, err := c.candidates(ctx)
	if err != nil {
		return err
	}
	ownLast := newest(candidates[own]).stored
	maps.DeleteFunc(candidates, func(name publishedName, events []trace) bool {
		superseded := ownLast.After(newest(events).stored)
		return name.source == own.source || superseded
	})
	if len(candidates) > 1 {
		if c.absent, err = absentKeys(ctx, c.sql, c.table, candidates); err != nil {
			return err
		}
	}

	bySource := func(a, b publishedName) int { return strings.Compare(a.source, b.source) }
	for _, name := range slices.SortedFunc(maps.Keys(candidates), bySource) {
		other, err := c.others.sources.ask(nameInStream{name, c.outbox.StreamName}, func() (*otherSource, error) {
			other := &otherSource{name: name, events: candidates[name]}
			return other, c.readOther(ctx, other)
		})
		if err != nil {
			return err
		}
		same, err := c.wasPublishedBy(ctx, other)
		if err != nil {
			return err
		}
		if Classify(Traces{OtherName: same, Released: other.released}) == Renamed {
			return other.refuse(own)
		}
	}
	return nil
}

// candidates returns the names under which the table may have been published. These are all names in the stream's message ids, with their
// events. It adds the table's name under each source that is recorded as polled, or has an id record for it.
func (c nameCheck) candidates(ctx context.Context) (map[publishedName][]trace, error) {
	names := map[publishedName][]trace{}
	for _, pattern := range []string{parking.PolledKey("*"), parking.IDsKey("*", c.table.Name)} {
		entries, err := c.others.entries.ask(pattern, func() ([]*publish.Message, error) { return c.search.records.Entries(ctx, pattern) })
		if err != nil {
			return nil, err
		}
		for _, m := range entries {
			names[publishedName{strings.Split(m.Key(), ".")[1], c.table.Name}] = nil // the second token of a key is its source
		}
	}
	found, err := c.tracer.read(ctx, c.outbox.StreamName)
	maps.Copy(names, found.byName)
	return names, err
}

// readOther completes other from the records of that source: whether it polls, its checkpoint, and whether an operator has released it. A
// source that still has its record of polling is never released.
//
// The records also name the source's last event. If the stream has none of its events any more, that one is put into other.events.
func (c nameCheck) readOther(ctx context.Context, other *otherSource) error {
	s := c.search
	name := other.name.source
	bucket, err := c.tracer.info(ctx, publish.ParkedStream)
	if err != nil {
		return err
	}

	var polledRecord, ids *publish.Message
	if bucket != nil {
		other.releaseKey = parking.IDsKey(name, other.name.table)
		if ids, err = s.conn.Get(ctx, other.releaseKey); err != nil {
			return errorpolicy.FromNATS(err)
		}
		if polledRecord, err = s.conn.Get(ctx, parking.PolledKey(name)); err != nil {
			return errorpolicy.FromNATS(err)
		}
	}

	var last publish.Mark
	other.polled = kvrecord.Exists(polledRecord)
	if other.polled {
		other.releaseKey = polledRecord.Key()
		last, err = s.records.MarkOf(ctx, name, c.outbox.StreamName)
	} else {
		other.checkpoint, _ = owner.ReadCheckpoint(ctx, s.conn, name) // an unreadable checkpoint of another source must not stop this one
	}

	idsDeleted := ids != nil && !kvrecord.Exists(ids)
	switch {
	case other.checkpoint != nil:
		last = other.checkpoint.Streams[c.outbox.StreamName]
		other.released = idsDeleted
	case !other.polled:
		removed := bucket != nil && ids == nil // the bucket is there without the id record, as after tidegate remove
		polledRecordDeleted := polledRecord != nil
		other.released = removed || idsDeleted || polledRecordDeleted
	}

	if id, ok := event.ParseMsgID(last.MsgID); ok && len(other.events) == 0 && id.Table == other.name.table {
		other.events = []trace{{key: id.Key}}
	}
	return err
}

// wasPublishedBy reports whether the other source is this one under a former name, and not a neighbour that shares the stream. A wrong true
// refuses a rightful start. A wrong false stores the rows twice.
//
// For another source with a slot, three things must hold. Its events were made from rows of this table. Its slot is gone from this
// database. It is not running on another server, which can take some seconds to find out. Without a checkpoint, the first alone decides.
func (c nameCheck) wasPublishedBy(ctx context.Context, other *otherSource) (bool, error) {
	here, err := c.others.here.ask(struct{}{}, func() (owner.Server, error) { return owner.Read(ctx, c.sql) })
	if err != nil {
		return false, err
	}
	if other.polled {
		return c.wasPolledBy(ctx, other, &here)
	}
	same, err := c.hasRowOf(ctx, other.events)
	if !same || other.checkpoint == nil {
		return same, err
	}
	if beside, err := c.hasSlotHere(ctx, other.checkpoint, &here); beside || err != nil {
		return false, err
	}
	guard := owner.Guard{Source: other.name.source}
	runsElsewhere, err := guard.Check(ctx, c.search.conn, &here, func(*owner.Server) {})
	return runsElsewhere == nil, errorpolicy.FromNATS(err)
}

// hasSlotHere reports whether the slot of another source's checkpoint exists in this database, so that the source can still work beside
// this one. A slot with our own slot's name does not count if the checkpoint is from another server: it only has the same name. If both
// sources really use one slot, CheckName refuses the start.
func (c nameCheck) hasSlotHere(ctx context.Context, cp *publish.Checkpoint, here *owner.Server) (exists bool, err error) {
	src := c.search.source
	mayBeNamesake := !src.Polls() && cp.Identity.Slot == src.Slot.Slot && here.Differs(cp)
	if cp.Identity.DatabaseOID != here.OID || mayBeNamesake {
		return false, nil
	}
	const query = "SELECT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = $1 AND database = current_database())"
	err = c.sql.QueryRow(ctx, query, cp.Identity.Slot).Scan(&exists)
	return exists, err
}

// wasPolledBy is wasPublishedBy for another source that polls. Usually one of its events must match a row of this table. No event is needed
// if its records show that it has polled this table, on this server, with the same settings.
func (c nameCheck) wasPolledBy(ctx context.Context, other *otherSource, here *owner.Server) (bool, error) {
	s := c.search
	name := other.name.source
	seen, err := c.others.pollers.ask(name, func() (p poller, err error) {
		p.server, p.running, err = owner.PolledFrom(ctx, s.conn, name)
		return p, err
	})
	if err != nil {
		return false, errorpolicy.FromNATS(err)
	}
	there, running := seen.server, seen.running
	mapping, err := c.others.mappings.ask(publishedName{name, c.table.Name}, func() (string, error) { return s.records.MappingOf(ctx, name, c.table.Name) })
	if err != nil {
		return false, err
	}
	_, unordered := c.table.Order()
	bothPoll := s.source.Polls() && unordered == nil && mapping != ""
	switch {
	case bothPoll && mapping != c.table.Polling(false).Mapping(): // it polls other rows, or with another mark, so it is another source
		return false, nil
	case bothPoll && there.Is(here): // it has polled this very table in the same way, so it is this source
		return c.isUsed(ctx)
	case running && (there.Is(here) || there.Address != here.Address): // it still runs, here or at another address, so it was not renamed
		return false, nil
	}
	return c.hasRowOf(ctx, other.events)
}

// isUsed reports whether anything may have been published yet: the stream has ever had a message, or a row is marked as published. If
// neither is so, as after a developer has reset both, a start under a new name can store nothing twice.
func (c nameCheck) isUsed(ctx context.Context) (bool, error) {
	info, err := c.search.streamInfo(ctx, c.outbox.StreamName)
	if err != nil {
		return false, err
	}
	if info != nil && info.State.LastSeq > 0 {
		return true, nil
	}
	return anyRow(ctx, c.sql, c.table, c.table.Done())
}

func (o *otherSource) refuse(own publishedName) error {
	hint := fmt.Sprintf("if the database or the source was renamed, set source: {name: %s}; if it is a copy of that database, give it streams of its own",
		config.InlineYAML(o.name.source))
	if o.releaseKey != "" {
		hint += fmt.Sprintf(". To replace source %s, and go on with other ids, run this command, and with polling then tidegate accept --yes: %s",
			o.name.source, kvrecord.DeleteCommand(o.releaseKey))
	}
	return &exitcode.Error{
		Code: exitcode.Usage,
		Err: fmt.Errorf("start source %q for the first time: its outbox %s was already published as source %q, and that name is part of every message id",
			own.source, own.table, o.name.source),
		Hint: hint,
	}
}
