package explain

import (
	"context"
	"errors"
	"fmt"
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

// search returns the pass over an outbox's stream. Outboxes with the same stream and subjects share one, which passes holds.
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
// subject: from the beginning if it is the aggregate's own, and otherwise among the last sequences.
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
	first, last := max(p.state.First, 1), p.state.Last
	from := first
	if !small && !own && p.state.Messages > most {
		from = last - most + 1
	}
	var read uint64
	for m, err := range stream.Read(ctx, from-1, last) {
		if err != nil {
			return err
		}
		if typ, id, ok := m.Aggregate(); ok && typ == t.typ && id == t.id {
			p.messages = append(p.messages, m)
		}
		read++
		if read == most {
			last = m.Seq
			break
		}
	}
	t.report(p, name, subject, from, last)
	return nil
}

// report records which sequences and subjects of a stream were read, and which were not.
func (t *tracing) report(p *pass, name, subject string, from, last uint64) {
	var left []string
	under := "all subjects"
	if subject != ">" {
		under = "subject " + subject
		left = append(left, "other subjects, under which an earlier template or a mapping of the server may have stored messages")
	}
	if first := max(p.state.First, 1); from > first {
		left = append(left, fmt.Sprintf("sequences %d to %d, because its subjects do not single out the aggregate", first, from-1))
	}
	if last < p.state.Last {
		left = append(left, fmt.Sprintf("sequences %d to %d, because the search ends after %d messages", last+1, p.state.Last, t.bounds.Messages))
	}
	if p.state.Messages == 0 {
		t.searched("stream %s, which is empty", name)
	} else {
		t.searched("stream %s, sequences %d to %d, %s", name, from, last, under)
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
