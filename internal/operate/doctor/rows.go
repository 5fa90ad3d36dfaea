package doctor

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/operate/evidence"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/publish"
)

// sampleRows is how many rows of an outbox checkRows makes messages of.
const sampleRows = 100

// sample is what some rows of an outbox would become.
type sample struct {
	rows, pending, done int
	refused             int
	reason              error // of the first refused row
	// newest is false if finding the newest rows took too long.
	newest  bool
	leftOut outboxsql.LeftOut
	// hasAtSign is set if the subject of a row contains an @.
	hasAtSign bool
}

// checkRows makes the messages of each outbox's newest rows, with run's own code.
func checkRows(_ context.Context, f *Facts) []Finding { return f.eachOutbox(unlessLocked(rowsOf)) }

func rowsOf(ctx context.Context, f *Facts, i int, o *source.Outbox) []Finding {
	t := f.tables[o.Table.Name]
	if !t.readable() || t.outbox == nil {
		return nil // other checks report these
	}

	s, err := f.sample(ctx, o, t.outbox, true)
	if pgerr.Is(err, pgerr.QueryCanceled) { // no index has the order
		s, err = f.sample(ctx, o, t.outbox, false)
	}
	if err != nil {
		return one(couldNotSample("its rows", err))
	}
	all := one(s.finding(i, t.outbox))
	if s.hasAtSign {
		all = append(all, atSign(f.nats, true)...)
	}
	return all
}

// finding returns the worst problem of the sample. outbox is the index in outboxes[]. Only a sample of the newest rows can fail the check.
func (s sample) finding(outbox int, t *outboxsql.Table) Finding {
	sampled := units.Count(s.rows, "sampled row", "sampled rows")
	switch {
	case s.refused > 0 && s.refused == s.rows && s.newest:
		return found(Fail, fmt.Sprintf("all of the newest rows (%d sampled) would be parked: %s", s.rows, s.reasonText()),
			fixOfRefusal(s.reason, outbox, t.Table, t.Binding))
	case s.refused > 0:
		return found(Warn, fmt.Sprintf("%d of %s would be parked: %s", s.refused, sampled, s.reasonText()),
			step(Do, "remove the cause, or leave such rows out with outboxes[%d].only; tidegate explain shows the message of a row", outbox))
	case s.leftOut.Stopped:
		finding := found(Warn, fmt.Sprintf("outboxes[%d].only selects none of the newest %s; one has %s", outbox, units.Rows(s.leftOut.Newest), s.leftOut.Example),
			step(Do, "if such rows are to be published, add their value to outboxes[%d].only; case matters", outbox))
		finding.Why = "other rows are never published"
		return finding
	case s.pending == 0 && s.done < s.rows:
		others := s.rows - s.done
		finding := found(Warn, fmt.Sprintf("%d of %s %s neither pending nor done, and none is pending", others, sampled, units.Agree(others, "is", "are")),
			step(Do, "if %s to be published, add %s value to outboxes[%d].published.pending; case matters",
				units.Agree(others, "it is", "they are"), units.Agree(others, "its", "their"), outbox))
		finding.Why = "polling and the initial copy publish only pending rows"
		return finding
	}
	return ok("rows sampled: %d, all can be published", s.rows)
}

func (s sample) reasonText() string { return parking.Readable(oneLine(s.reason)) }

// sample makes the messages of up to sampleRows rows: the newest, or any if newest is false. It publishes nothing.
func (f *Facts) sample(ctx context.Context, o *source.Outbox, t *outboxsql.Table, newest bool) (s sample, err error) {
	s.newest = newest
	err = outboxsql.Reading(ctx, f.sql, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, evidence.SampleLimits); err != nil {
			return err
		}

		_, maxPayload := limitsOf(f.nats, f.source, f.streams, o.StreamName)
		within := *t
		within.Spec = t.Within(maxPayload)
		err := outboxsql.ReadSample(ctx, tx, &within, outboxsql.Sample{Rows: sampleRows, Newest: newest}, func(r outboxsql.Row, large bool) error {
			row := new(inflight.Pool).Row(inflight.Record{Outbox: o, Binding: r.Binding, Values: r.Values})
			s.add(r, f.refusal(ctx, o, row, r, large))
			s.hasAtSign = s.hasAtSign || strings.Contains(row.Pub.Msg.Subject, "@")
			return nil
		})
		if err != nil {
			return err
		}

		s.leftOut, err = outboxsql.ReadLeftOut(ctx, tx, t)
		return err
	})
	return s, err
}

func (s *sample) add(r outboxsql.Row, refusal error) {
	s.rows++
	if r.Unpublished {
		s.pending++
	} else if r.Done {
		s.done++
	}
	if refusal != nil {
		s.refused++
		s.reason = cmp.Or(s.reason, refusal)
	}
}

// refusal builds the message of r, which is made of read, and returns why it cannot be published, or nil. It looks no geometry up.
// So for a feature it builds no message, and checks neither subject nor size. large is set if the row exceeds publish.max_row.
func (f *Facts) refusal(ctx context.Context, o *source.Outbox, r *inflight.Row, read outboxsql.Row, large bool) error {
	if large {
		return limitError{fmt.Errorf("row %.100q is larger than publish.max_row", r.Event.ID), "raise publish.max_row"}
	}
	if err := read.Omitted.Err; err != nil {
		return limitError{fmt.Errorf("row %.100q: %w", r.Event.ID, err), "shorten the row, or publish less with outboxes[].columns.payload or columns.headers"}
	}

	if o.Table.Kind == event.KindFeature {
		return r.Unpublishable
	}
	if err := new(inflight.Builder).Build(ctx, []*inflight.Row{r}); err != nil || r.Unpublishable != nil {
		return cmp.Or(err, r.Unpublishable)
	}

	stream, maxPayload := limitsOf(f.nats, f.source, f.streams, o.StreamName)
	if subject := r.Pub.Msg.Subject; !stream.Covers(subject) {
		err := fmt.Errorf("row %.100q: the subject %.200q is outside stream %s (%s): add it to the stream's subjects, and to streams[].subjects if that is set",
			r.Event.ID, subject, stream.Name, strings.Join(stream.Subjects, ", "))
		return limitError{err, "correct outboxes[].subject, or add the subject to the stream and to streams[].subjects"}
	}
	if err := stream.Check(&r.Pub.Msg, maxPayload); err != nil {
		return limitError{fmt.Errorf("row %.100q: %w", r.Event.ID, err), "raise that limit in NATS, or publish less with outboxes[].columns.payload or columns.headers"}
	}
	return nil
}

// limitsOf returns a stream as run would find or create it. Without NATS, it has only the configured subjects.
// maxPayload is the server's limit in bytes, or 0 if the stream is not known.
func limitsOf(conn *publish.Conn, src *source.Source, streams []*stream, name string) (limits *publish.Stream, maxPayload int) {
	limits = &publish.Stream{Name: name, Subjects: src.Subjects(name), MaxMsgSize: -1}
	for _, s := range streams {
		if s.name == name && s.info != nil {
			limits.Subjects = s.subjects
			limits.MaxMsgSize = cmp.Or(int(s.info.Config.MaxMsgSize), -1)
			limits.InMemory = s.info.Config.Storage == jetstream.MemoryStorage
			maxPayload = conn.MaxPayload()
			if limits.InMemory {
				maxPayload = int(conn.NATS().MaxPayload())
			}
		}
	}
	return limits, maxPayload
}
