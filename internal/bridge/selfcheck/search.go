package selfcheck

import (
	"context"

	"github.com/tidegate-cdc/tidegate/publish"
)

// search looks for the rows of some outboxes in the stream that they share.
type search struct {
	source  string
	stream  *publish.Stream
	byTable map[string]*rows
	// left counts the rows that are not found yet.
	left int
	// removed becomes rows.removed.
	removed uint64
}

// search reads the messages after the last cut, until every row is found. If some are not, it also reads those after the cut before, because
// a message can be stored before its row is visible. It fails if the stream was replaced.
func (r *Round) search(ctx context.Context, stream *publish.Stream, outboxes []*outbox) error {
	last, err := outboxes[0].lastSinceCut(ctx)
	if err != nil {
		return err
	}
	s := search{source: r.Source.Config.Source.Name, stream: stream, byTable: map[string]*rows{}}
	likely, earliest := last, last
	for _, o := range outboxes {
		s.byTable[o.name] = &o.rows
		s.left += len(o.rows.unmatched)
		likely = min(likely, o.record.ReadFrom)
		earliest = min(earliest, o.record.Earlier.Seq)
	}
	if err := s.read(ctx, likely, last); err != nil {
		return err
	}
	if err := s.read(ctx, earliest, likely); err != nil {
		return err
	}
	for _, o := range outboxes {
		o.rows.removed = s.removed
	}
	if s.left == 0 {
		return nil
	}
	return outboxes[0].checkSameStream(ctx, r.confirmed)
}

// read matches the messages in (after, last]. It reads those of all subjects, so that each sequence that it does not get was removed.
func (s *search) read(ctx context.Context, after, last uint64) error {
	if s.left == 0 || after >= last {
		return nil
	}
	for m, err := range s.stream.Read(ctx, after, last) {
		if err != nil {
			return err
		}
		if m.Seq > after+1 {
			s.removed = max(s.removed, m.Seq-1)
		}
		after = m.Seq
		s.match(m)
		if s.left == 0 {
			return nil
		}
	}
	if after < last {
		s.removed = max(s.removed, last)
	}
	return nil
}

func (s *search) match(m *publish.Message) {
	msgID, ours := m.ID(s.source)
	rows := s.byTable[msgID.Table]
	if !ours || rows == nil || msgID.Left {
		return
	}
	id := idOf(msgID.Key)
	if _, wanted := rows.unmatched[id]; !wanted {
		return
	}
	delete(rows.unmatched, id)
	s.left--
	rows.found++
	if rows.found <= 9*int64(len(rows.unmatched)) {
		rows.mostlyBy = m.Seq
	}
}
