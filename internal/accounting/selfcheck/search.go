package selfcheck

import (
	"context"
	"errors"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/text/wildcard"
	"github.com/tidegate-cdc/tidegate/publish"
)

// search looks for the rows of some outboxes in the stream that they share.
type search struct {
	missing.Search[uint64]
	stream  *publish.Stream
	byTable map[string]*rows
	// removed is the highest stream sequence at which the search has met a hole, where a message was removed. It is copied to each
	// outbox's rows.removed.
	removed uint64
	// byHand is set if the search has met a hole that the stream's limits do not explain.
	byHand bool
}

// If the part of a stream to search has at most messagesPerRow messages for each wanted row, plus fewMessages, it is read without a filter.
// That needs only one consumer for all outboxes. A longer part is first read by the subjects of each outbox.
const (
	messagesPerRow = 4
	fewMessages    = 200
)

// search reads the messages after the last cut, until every row is found. If some are not, it also reads those after the cut before, because
// a message can be stored before its row is visible. It fails if the stream was replaced.
func (r *Round) search(ctx context.Context, stream *publish.Stream, outboxes []*outbox) error {
	last, err := outboxes[0].lastSinceCut(ctx)
	if err != nil {
		return err
	}

	s := search{stream: stream, byTable: map[string]*rows{}}
	s.Search = missing.Search[uint64]{Source: r.Source.Config.Source.Name, Unfound: map[string]map[string]uint64{}, Name: idOf, CountsRedeliveries: true}
	likely, earliest, wanted := last, last, 0
	for _, o := range outboxes {
		s.byTable[o.name], s.Unfound[o.name] = &o.rows, o.rows.unmatched
		wanted += len(o.rows.unmatched)
		likely = min(likely, o.record.ReadFrom)
		earliest = min(earliest, o.record.Earlier.Seq)
	}

	if last-earliest > uint64(messagesPerRow*wanted+fewMessages) { //nolint:gosec // a count
		if err := s.readOwnSubjects(ctx, outboxes, earliest, likely, last); err != nil {
			r.Source.Log.Debug("cannot read the subjects of an outbox; reading all subjects", "stream", stream.Name, "error", err)
		}
	}
	if err := s.read(ctx, likely, last); err != nil {
		return err
	}
	if err := s.read(ctx, earliest, likely); err != nil {
		return err
	}

	if err := s.discountDeleted(ctx, r.NATS, r.confirmed); err != nil {
		return err
	}
	for _, o := range outboxes {
		o.rows.removed = s.removed
		if s.byHand {
			if err := r.dropDeleted(ctx, o); err != nil {
				r.fail(o, err)
			}
		}
	}
	if s.Done() {
		return nil
	}
	return outboxes[0].checkSameStream(ctx, r.confirmed)
}

// discountDeleted tells expired messages from those that were deleted by hand. The search has met a sequence without a message, which puts
// rows in doubt. If the stream's limits cannot explain that hole, discountDeleted lowers s.removed, so that its row can be called missing.
//
// For example, a stream with only max_age holds sequences 10 to 50, except 30. Expiry explains 1 to 9, but not 30. So s.removed goes from
// 30 to 9.
func (s *search) discountDeleted(ctx context.Context, conn *publish.Conn, cp *publish.Checkpoint) error {
	if s.Done() || s.removed == 0 {
		return nil
	}

	removed, deleted, err := RemovedByLimits(ctx, conn, s.stream.Name, cp)
	if deleted { // without holes, keep s.removed: the replica that was read may expire messages before its leader
		s.byHand = removed < s.removed
		s.removed = min(s.removed, removed)
	}
	return err
}

// readOwnSubjects is a shortcut: it reads only the subjects of each outbox, and so skips the messages of others. Outboxes with the same
// subjects share one read.
//
// A row that it does not find is not missing yet, and the caller must read the stream without a filter. The subjects may have changed or be
// mapped, and nats-server 2.9 refuses a filter that is wider than the stream's subjects.
func (s *search) readOwnSubjects(ctx context.Context, outboxes []*outbox, earliest, likely, last uint64) error {
	filtered, err := s.stream.Reopen(ctx)
	if err != nil {
		return err
	}
	var failed error
	for _, sharing := range bySubjects(outboxes) {
		o := sharing[0]
		filtered.ReadOnly(o.source.Filters())
		err := s.readUntilFound(ctx, filtered, sharing, likely, last)
		if err == nil {
			err = s.readUntilFound(ctx, filtered, sharing, earliest, likely)
		}
		if errors.Is(err, errUnfiltered) {
			break
		}
		failed = errors.Join(failed, err)
	}
	return failed
}

// errUnfiltered means that a read with a subject filter has returned a message of another subject. The shortcut then saves nothing, so
// it is given up, and the stream is read once for all outboxes.
var errUnfiltered = errors.New("the messages are not filtered")

// bySubjects groups the outboxes that publish to the same subjects, so that one filtered read of the stream serves each group.
func bySubjects(outboxes []*outbox) map[string][]*outbox {
	groups := map[string][]*outbox{}
	for _, o := range outboxes {
		subjects := strings.Join(o.source.Filters(), " ")
		groups[subjects] = append(groups[subjects], o)
	}
	return groups
}

// readUntilFound reads the messages with sequences above after and up to last, and matches them with rows. It stops as soon as all
// rows of the wanted outboxes are found. These outboxes have the same subjects, and filtered is limited to them.
func (s *search) readUntilFound(ctx context.Context, filtered *publish.Stream, wanted []*outbox, after, last uint64) error {
	subjects := wanted[0].source.Filters()
	allFound := func() bool {
		for len(wanted) > 0 && len(wanted[0].rows.unmatched) == 0 {
			wanted = wanted[1:]
		}
		return len(wanted) == 0
	}
	if allFound() || after >= last {
		return nil
	}

	for m, err := range filtered.Read(ctx, after, last) {
		if err != nil {
			return err
		}
		if !wildcard.AnyCovers(subjects, m.Subject) {
			return errUnfiltered
		}
		s.match(m)
		if allFound() {
			break
		}
	}
	return nil
}

// read reads the messages with sequences above after and up to last, and matches them with rows. It stops when all rows are found. It
// uses no subject filter, so a sequence that it does not get must have been removed. It raises s.removed to the highest such sequence.
func (s *search) read(ctx context.Context, after, last uint64) error {
	if s.Done() || after >= last {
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
		if s.Done() {
			return nil
		}
	}
	if after < last {
		s.removed = max(s.removed, last)
	}
	return nil
}

// match strikes the row of a message, if the search wants it. It moves mostlyBy to the message, until nine in ten rows of the outbox are found.
func (s *search) match(m *publish.Message) {
	id, _, struck := s.Take(m)
	if !struck {
		return
	}
	rows := s.byTable[id.Table]
	rows.foundAt = append(rows.foundAt, m.Seq)
	if len(rows.foundAt) <= 9*len(rows.unmatched) {
		rows.mostlyBy = m.Seq
	}
}
