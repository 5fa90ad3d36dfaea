package explain

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// pass is one reading of a stream.
type pass struct {
	state    publish.State
	messages []*publish.Message // of the aggregate, from all outboxes
	// whole is set if every message of the stream was read.
	whole bool
}

// search returns the pass over an outbox's stream. Outboxes with the same stream and subjects share one, which passes holds. Its key is stream and
// subject; a pass over a whole stream is stored under ">", and serves every subject. A missing stream counts as wholly searched. After any other
// error, the pass has what was read until then, and is not whole.
func (t *tracing) search(ctx context.Context, o *source.Outbox, passes map[[2]string]*pass) *pass {
	subject, own := t.subjectOf(o)
	for _, key := range [][2]string{{o.StreamName, ">"}, {o.StreamName, subject}} {
		if p := passes[key]; p != nil {
			return p
		}
	}
	p := &pass{}
	err := t.read(ctx, p, o.StreamName, subject, own)
	if _, lost := errors.AsType[*publish.LostError](err); lost {
		p.whole = true
		t.out.Notes = append(t.out.Notes, "there is no stream "+o.StreamName)
	} else if err != nil {
		t.notSearched("stream %s: %v", o.StreamName, err)
	}
	if p.whole {
		subject = ">"
	}
	passes[[2]string{o.StreamName, subject}] = p
	return p
}

// subjectOf returns the subject, with wildcards, of the aggregate's messages. own is set if it names the aggregate's id.
func (t *tracing) subjectOf(o *source.Outbox) (subject string, own bool) {
	if o.Changes != nil && len(o.Changes.Outboxes()) > 1 { // the subject depends on whether the table has a geometry
		return ">", false
	}
	return o.Route.AggregateSubjects(t.typ, t.id)
}

// read reads all of a small stream, because messages may have been stored under an earlier template. Of a large one it reads the
// subject: its newest messages if it is the aggregate's own, and otherwise those among the last sequences.
func (t *tracing) read(ctx context.Context, p *pass, name, subject string, own bool) error {
	stream, err := t.conn.OpenStream(ctx, name, []string{subject})
	if err != nil {
		return err
	}
	if p.state, err = stream.Info(ctx); err != nil {
		return err
	}
	most := t.bounds.Messages
	small := most == 0 || p.state.Messages <= t.bounds.Whole
	if small || slices.Contains(stream.StoredUnder(), ">") { // the latter if the stream transforms subjects
		subject, own = ">", false
	}
	stream.ReadOnly([]string{subject})

	from := max(p.state.First, 1)
	switch {
	case small || p.state.Messages <= most:
		_, err = t.readSpan(ctx, p, stream, from, p.state.Last, math.MaxUint64)
	case own:
		from, err = t.readNewest(ctx, p, stream)
	default:
		from = p.state.Last - most + 1
		_, err = t.readSpan(ctx, p, stream, from, p.state.Last, most)
	}
	if err == nil {
		t.report(p, name, subject, from, own)
	}
	return err
}

// readNewest reads a stream backwards, in spans that grow while they have few messages. It returns the lowest sequence that it has covered. It
// ends at the stream's start, or once it has read Bounds.Messages, which must not be 0. A span with more messages than that is read again in a
// shorter form; one of that length always fits.
func (t *tracing) readNewest(ctx context.Context, p *pass, stream *publish.Stream) (from uint64, err error) {
	first, most := max(p.state.First, 1), t.bounds.Messages
	from = p.state.Last + 1
	for span, total := most, uint64(0); from > first && total < most; {
		span = min(span, from-first)
		read, err := t.readSpan(ctx, p, stream, from-span, from-1, most)
		switch {
		case err != nil:
			return 0, err
		case read > most:
			span = max(most, span/4)
		default:
			from -= span
			total += read
			span *= 2
		}
	}
	return from, nil
}

// readSpan puts the aggregate's messages of the sequences from to last, both included, before those of the pass. read counts the messages of all
// aggregates. If it exceeds most, readSpan stops and adds none.
func (t *tracing) readSpan(ctx context.Context, p *pass, stream *publish.Stream, from, last, most uint64) (read uint64, err error) {
	var found []*publish.Message
	for m, err := range stream.Read(ctx, from-1, last) {
		read++
		if err != nil || read > most {
			return read, err
		}
		if typ, id, ok := m.Aggregate(); ok && typ == t.typ && id == t.id {
			found = append(found, m)
		} else if _, ours := m.ID(t.src.Config.Source.Name); ok && ours {
			t.noteSimilar(typ, id)
		}
	}
	p.messages = append(found, p.messages...)
	return read, nil
}

// report records which sequences and subjects of a stream were read, and which were not. own is as in subjectOf.
// It also sets p.whole, without which no row counts as gone. Messages that the stream has removed do not affect that.
func (t *tracing) report(p *pass, name, subject string, from uint64, own bool) {
	var left []string
	under := "all subjects"
	if subject != ">" {
		under = "subject " + subject
		left = append(left, "other subjects, under which an earlier template or a mapping of the server may have stored messages")
	}
	if first := max(p.state.First, 1); from > first {
		why := "its subjects do not single out the aggregate"
		if own {
			why = fmt.Sprintf("the search ends once it has the newest %d messages", t.bounds.Messages)
		}
		left = append(left, fmt.Sprintf("sequences %d to %d, because %s", first, from-1, why))
	}
	if p.state.Messages == 0 {
		t.searched("stream %s, which is empty", name)
	} else {
		t.searched("stream %s, sequences %d to %d, %s", name, from, p.state.Last, under)
	}
	for _, part := range left {
		t.notSearched("stream %s, %s", name, part)
	}
	if p.state.First > 1 {
		t.notSearched("stream %s, sequences before %d, which it no longer has", name, p.state.First)
	}
	p.whole = len(left) == 0
	t.out.Bounded = t.out.Bounded || !p.whole
}
