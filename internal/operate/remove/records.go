package remove

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// planRecords plans the removal of the source's keys from both buckets.
func (r *Removal) planRecords(ctx context.Context) error {
	if err := r.addRecordRisks(ctx); err != nil {
		return err
	}
	names := map[string]string{"row": "parked rows", "part": "parts of parked rows", "request": "requests", "answer": "records about its tables", "poll": "records of polling"}
	for _, prefix := range parking.Prefixes(r.Source) { // that of polling is the last
		found, err := r.nextRecord(ctx, prefix+".>", 0)
		if err != nil {
			return err
		}
		if found != nil {
			kind, _, _ := strings.Cut(prefix, ".")
			r.Steps = append(r.Steps, r.purge("the source's "+names[kind]+" in NATS", publish.ParkedBucket, prefix+".>"))
		}
	}
	if r.checkpoint != nil {
		r.Steps = append(r.Steps, r.deleteCheckpoint())
	}
	return nil
}

// addRecordRisks adds a risk for unresolved parked rows and for an open gap, whose records a removal deletes.
func (r *Removal) addRecordRisks(ctx context.Context) error {
	rows, err := parking.List(ctx, r.conn, r.Source)
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	rows = slices.DeleteFunc(rows, func(row *parking.Row) bool { return !row.State.Unresolved() })
	if len(rows) > 0 {
		r.risk("parked rows are not published, and may exist nowhere else. tidegate parked list shows all %d", len(rows))
	}
	gap, err := records.Of(r.source, r.conn).ReadGap(ctx)
	if gap != nil {
		r.risk("a gap is open, and would be forgotten: %s; %s", gap, records.GapHint)
	}
	return err
}

// purge returns the step that removes keys, which may have wildcards, from a bucket. It does not add it to the plan.
func (r *Removal) purge(what, bucket, keys string) Step {
	subject, call := "$KV."+bucket+"."+keys, "STREAM.PURGE.KV_"+bucket
	return Step{
		What: what, ByHand: !r.may(r.api() + call), Command: r.command("stream", "purge", "KV_"+bucket, "--subject", subject),
		run: func(ctx context.Context, lock *slotlock.Lock) error {
			request := jetstream.StreamPurgeRequest{Subject: subject}
			if lock != slotlock.None { // if this request is delayed until the lock is lost, it must spare what the next holder has written
				stream, err := r.conn.JetStream().Stream(ctx, "KV_"+bucket)
				if err != nil {
					return errorpolicy.FromNATS(err)
				}
				request.Sequence = stream.CachedInfo().State.LastSeq + 1
			}
			if err := lock.Check(ctx); err != nil {
				return err
			}
			return r.requestPurge(ctx, call, request)
		},
	}
}

// deleteCheckpoint returns the step that writes the marker of a deleted key, which is all that a bridge's user may do. If the NATS user is known
// to have the permission, the step also purges the marker.
func (r *Removal) deleteCheckpoint() Step {
	marker := &nats.Msg{Subject: source.CheckpointSubject(r.conn, r.Source), Header: nats.Header{"KV-Operation": {"DEL"}}}
	purge := r.purge("", publish.Bucket, r.Source)
	return Step{
		What: "the source's checkpoint in NATS", ByHand: !r.may(marker.Subject), Command: r.command("kv", "del", publish.Bucket, r.Source),
		run: func(ctx context.Context, lock *slotlock.Lock) error {
			revision, err := owner.CheckpointRevision(ctx, r.conn, r.Source)
			if err != nil {
				return errorpolicy.FromNATS(err)
			}
			if err := lock.Check(ctx); err != nil {
				return err
			}

			_, err = r.conn.JetStream().PublishMsg(ctx, marker, jetstream.WithExpectLastSequencePerSubject(revision))
			if err != nil || purge.ByHand || r.grants == nil {
				return errorpolicy.FromNATS(err)
			}
			return purge.run(ctx, lock)
		},
	}
}

// other is what the checkpoint, or the record of polling, says of another source.
type other struct {
	Source   string
	Identity publish.Identity
	Server   owner.Server
	Streams  map[string]json.RawMessage
}

// mayRead reports whether the source may be one of the database with that OID.
func (o *other) mayRead(database uint32) bool {
	return o.Identity.DatabaseOID == 0 || o.Identity.DatabaseOID == database
}

// readOthers returns the other sources that have a checkpoint or a record of polling. It skips a checkpoint that is deleted or is no JSON. For a
// polling source, only the name and the database's OID are set.
func (r *Removal) readOthers(ctx context.Context) (all []other, err error) {
	e, err := owner.NextCheckpointEntry(ctx, r.conn, ">", 0)
	for ; e != nil; e, err = owner.NextCheckpointEntry(ctx, r.conn, ">", e.Seq) {
		var o other
		if json.Unmarshal(e.Data, &o) == nil && o.Source != r.Source {
			all = append(all, o)
		}
	}
	if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	polled, err := r.othersWith(ctx, parking.PolledKey("*"))
	for _, name := range polled {
		server, _, err := owner.PolledFrom(ctx, r.conn, name)
		if err != nil {
			return nil, errorpolicy.FromNATS(err)
		}
		all = append(all, other{Source: name, Identity: publish.Identity{DatabaseOID: server.OID}})
	}
	return all, err
}

// othersNaming returns the other sources with an id record that names a stream, or is damaged. A bridge writes it before its first event.
func (r *Removal) othersNaming(ctx context.Context, stream string) (names []string, err error) {
	pattern := parking.IDsKeys("*")
	m, err := r.nextRecord(ctx, pattern, 0)
	for ; m != nil; m, err = r.nextRecord(ctx, pattern, m.Seq) {
		name := strings.Split(m.Key(), ".")[1]
		ids, _, damaged := records.IDsRecord(m.Key(), "").Decode(m)
		if name != r.Source && (ids.Stream == stream || damaged != nil) {
			names = append(names, name)
		}
	}
	return names, err
}

// othersWith returns the other sources that have a key. The pattern has a star in place of the source.
func (r *Removal) othersWith(ctx context.Context, pattern string) (names []string, err error) {
	m, err := r.nextRecord(ctx, pattern, 0)
	for ; m != nil; m, err = r.nextRecord(ctx, pattern, m.Seq) {
		name := strings.Split(m.Key(), ".")[1]
		if name != r.Source && kvrecord.Exists(m) {
			names = append(names, name)
		}
	}
	return names, err
}
