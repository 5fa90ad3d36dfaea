package remove

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
)

func (r *Removal) checkNamedStreams(context.Context) error {
	configured := r.source.Config.Streams
	for _, name := range r.streams {
		i := slices.IndexFunc(configured, func(s config.Stream) bool { return s.Name == name })
		if i < 0 {
			return refusal("without --stream, the plan lists the source's streams", "the configuration has no stream %q", name)
		}
		if !configured[i].Create {
			return refusal("leave out --stream "+shquote.Word(name), "stream %s has create: false, so someone else manages it", name)
		}
	}
	return nil
}

// planStreams plans what becomes of each configured stream. A reset deletes those that only this source uses, and a removal those that the user
// has named. It also says in NextStart what a new start will find.
func (r *Removal) planStreams(ctx context.Context) error {
	if !r.source.Polls() && r.source.Config.Slot.Snapshot == "" {
		r.NextStart = append(r.NextStart, "if the tables have rows, first set slot.snapshot to publish or to skip")
	}
	for _, s := range r.source.Config.Streams {
		found, err := r.conn.JetStream().Stream(ctx, s.Name)
		switch {
		case errors.Is(err, jetstream.ErrStreamNotFound) && r.resets():
			err = r.resetStream(ctx, s, nil)
		case errors.Is(err, jetstream.ErrStreamNotFound):
			err = r.foresee(ctx, s.Name, earlier.Traces{})
		case err != nil:
			err = errorpolicy.FromNATS(fmt.Errorf("read stream %s: %w", s.Name, err))
		case r.resets():
			err = r.resetStream(ctx, s, found.CachedInfo())
		case slices.Contains(r.streams, s.Name):
			err = cmp.Or(r.planDelete(ctx, found.CachedInfo()), r.foresee(ctx, s.Name, earlier.Traces{}))
		default:
			err = r.keepStream(ctx, s, found.CachedInfo())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// planDelete plans to delete a stream that the user has named. A known second writer is an error, which --force does not override. A subject that
// is not the source's is only a risk.
func (r *Removal) planDelete(ctx context.Context, info *jetstream.StreamInfo) error {
	name := info.Config.Name
	writer, err := r.otherWriter(ctx, info)
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	if writer != "" {
		return refusal("leave out --stream "+shquote.Word(name), "stream %s is not only this source's: %s", name, writer)
	}
	for _, subject := range r.otherSubjects(info) {
		r.risk("stream %s also takes subject %s, to which another publisher may write", name, subject)
	}
	r.deleteStream(info)
	return nil
}

func (r *Removal) mayDelete(stream string) bool { return r.may(r.api() + "STREAM.DELETE." + stream) }

// deleteStream adds the step that deletes a stream, and a risk if it has messages, or in a reset consumers.
// The caller has checked for other writers.
func (r *Removal) deleteStream(info *jetstream.StreamInfo) {
	name := info.Config.Name
	if info.State.Msgs > 0 { // a stopped inbox keeps its position in its own database, so NATS cannot show that everyone has read them
		r.risk("stream %s holds messages (%d), which a consumer may not have read yet", name, info.State.Msgs)
		r.WithMessages = append(r.WithMessages, name)
	}
	if r.resets() && info.State.Consumers > 0 {
		r.risk("stream %s has consumers (%d), which get no more events until they are created again", name, info.State.Consumers)
	}
	r.Steps = append(r.Steps, Step{
		What: "stream " + name + ", with its messages and consumers", Command: r.command("stream", "rm", name), ByHand: !r.mayDelete(name),
		run: func(ctx context.Context, _ *slotlock.Lock) error {
			return errorpolicy.FromNATS(r.conn.JetStream().DeleteStream(ctx, name))
		},
	})
}

// otherWriter returns the sign that something else writes to a stream, or "".
// "" allows the stream's deletion, and is returned only after every message was read.
func (r *Removal) otherWriter(ctx context.Context, info *jetstream.StreamInfo) (string, error) {
	name := info.Config.Name
	if info.Config.Mirror != nil || len(info.Config.Sources) > 0 {
		return "it copies other streams", nil
	}
	if writer, err := r.recordedWriter(ctx, name); writer != "" || err != nil {
		return writer, err
	}
	stream, err := r.conn.OpenStream(ctx, name, nil)
	if err != nil {
		return "", err
	}
	for m, err := range stream.Read(ctx, max(info.State.FirstSeq, 1)-1, info.State.LastSeq) {
		if err != nil {
			return "", err
		}
		if !strings.HasPrefix(m.MsgID(), r.Source+"/") {
			return fmt.Sprintf("message %d, on %s, is another publisher's", m.Seq, m.Subject), nil
		}
	}
	return "", nil
}

// recordedWriter returns a clause that names another source whose records in NATS show that it publishes to a stream, or "".
func (r *Removal) recordedWriter(ctx context.Context, name string) (string, error) {
	writers, err := r.othersWith(ctx, parking.StreamRecordKey("*", name))
	if err != nil {
		return "", err
	}
	quiet, err := r.othersNaming(ctx, name)
	if err != nil {
		return "", err
	}
	writers = append(writers, quiet...)
	for _, o := range r.others {
		if o.Streams[name] != nil {
			writers = append(writers, o.Source)
		}
	}
	if len(writers) > 0 {
		return "source " + writers[0] + " publishes to it", nil
	}
	return "", nil
}

// otherSubjects returns the subjects of a stream that are not the source's.
func (r *Removal) otherSubjects(info *jetstream.StreamInfo) []string {
	own := r.source.Subjects(info.Config.Name)
	return slices.DeleteFunc(slices.Clone(info.Config.Subjects), func(subject string) bool { return slices.Contains(own, subject) })
}

const closeGap = incident.Command + " --yes closes it, and publishes the rows that the stream lacks; with --dismiss it leaves them out"

func (r *Removal) keepStream(ctx context.Context, s config.Stream, info *jetstream.StreamInfo) error {
	how := ""
	if s.Create {
		how = "; --stream " + shquote.Word(s.Name) + " deletes it too, or after the uninstall, nats stream rm " + shquote.Word(s.Name)
	}
	r.keep("stream %s with its messages (%d)%s", s.Name, info.State.Msgs, how)
	return r.foreseeKept(ctx, info)
}

// foreseeKept is foresee for a stream that stays.
func (r *Removal) foreseeKept(ctx context.Context, info *jetstream.StreamInfo) error {
	hasEvents, err := earlier.In(r.source, r.conn).HasEvents(ctx, info.Config.Name)
	if err != nil {
		return err
	}
	return r.foresee(ctx, info.Config.Name, earlier.Traces{Events: hasEvents, Trimmed: info.State.FirstSeq > 1})
}

// foresee says what a new start will make of the traces that the removal leaves in a stream.
// It only adds to NextStart. left is zero for a stream that is missing or will be deleted.
func (r *Removal) foresee(ctx context.Context, stream string, left earlier.Traces) error {
	if r.source.Polls() {
		return r.foreseeMarks(ctx, stream, left)
	}
	snapshot := r.source.Config.Slot.Snapshot
	hasEvents := earlier.Classify(left) == earlier.Published
	copySuffices := !hasEvents || len(r.source.LeftOut()) == 0
	switch {
	case r.resets() && snapshot == "publish" && copySuffices:
		r.NextStart = append(r.NextStart, "the rows that are in the tables are published to stream "+stream)
	case r.resets() && snapshot == "skip" && !hasEvents:
		r.NextStart = append(r.NextStart, "slot.snapshot: skip leaves seeded rows out of stream "+stream+". To get them, set slot.snapshot: publish")
	case !hasEvents && snapshot == "skip":
	case !hasEvents:
		r.NextStart = append(r.NextStart, "slot.snapshot: publish sends the rows that are still in the outboxes to stream "+stream+
			" again, also those that consumers have processed. To avoid that, set slot.snapshot: skip, which leaves out unpublished rows too")
	case snapshot == "":
		r.NextStart = append(r.NextStart, "stream "+stream+" still has events of the source: publish would store their rows again, and skip opens a gap. "+closeGap)
	case snapshot != "publish" || len(r.source.LeftOut()) > 0:
		r.NextStart = append(r.NextStart, "a gap opens, because stream "+stream+" still has events of the source. "+closeGap)
	default:
		r.NextStart = append(r.NextStart, "slot.snapshot: publish stores the rows that are still in the outboxes again, beside their messages in stream "+stream+
			". To avoid that, set slot.snapshot: skip, start the bridge, and run "+incident.Command+" --yes")
	}
	return nil
}

// foreseeMarks says what polling will make of marked rows.
func (r *Removal) foreseeMarks(ctx context.Context, stream string, left earlier.Traces) error {
	for _, o := range r.source.Kept() {
		if o.StreamName != stream {
			continue
		}
		own, marked := r.readMarks(ctx, o)
		if marked && !own && !left.Events {
			r.NextStart = append(r.NextStart, "the bridge refuses to start, because rows of "+o.Table.Name+" are marked as published, and stream "+stream+
				" lacks them. tidegate accept --yes leaves them out, and "+incident.Command+" --yes publishes them again")
		}
		left.OwnMarks = marked && own
		if earlier.Classify(left) == earlier.Wiped {
			r.NextStart = append(r.NextStart, "a gap opens, because rows of "+o.Table.Name+" are marked as published, and stream "+stream+" lacks them. "+
				closeGap+". Without --dismiss, consumers get the events again that they have processed")
		}
	}
	return ctx.Err()
}

// readMarks reports whether tidegate migrate has created an outbox, and whether a row of it is marked as published. None is in a table that
// cannot be read, as after a reset. Only a note of the plan depends on it.
func (r *Removal) readMarks(ctx context.Context, o *source.Outbox) (own, marked bool) {
	t, _ := o.Fitting(ctx, r.sql)
	if t == nil || !t.Has(t.MarkColumn()) {
		return false, false
	}
	own, _ = outboxsql.MadeByMigrate(ctx, r.sql, t.Name)
	if readable, _ := outboxsql.MayRead(ctx, r.sql, t.Name); readable {
		_ = r.sql.QueryRow(ctx, "SELECT EXISTS (SELECT"+t.From()+" WHERE "+t.Done()+")").Scan(&marked)
	}
	return own, marked
}
