package unsent

import (
	"cmp"
	"context"
	"maps"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Search looks for the rows of many outboxes in their streams. It collects them first, so that outboxes which share a stream do not each read all
// of it. Only one goroutine may use it.
type Search struct {
	Source *source.Source
	NATS   *publish.Conn
	// Timeout limits the reading of the parked rows and id records, and separately the reading of each stream. 0 means no limit.
	Timeout time.Duration

	waiting []wanted
	// rows counts the keys that wait for their search. Above mostWaiting, the streams are read at once, to bound the memory.
	rows int
	// took is how long the stream of an outbox was read. It is set just before that outbox's callback, which adds it to the cost of its
	// count.
	took time.Duration
}

// wanted holds the arguments of one call of DropStored, until the streams are read.
type wanted struct {
	outbox *source.Outbox
	keys   *missing.Keys
	then   func(error)
	// err is set if the outbox's id record is damaged. Its rows are then not searched for.
	err error
}

// mostWaiting is how many keys may wait in memory before the streams are read for them.
const mostWaiting = 2 * missing.MostKeys

// DropStored removes from keys the rows that have a message, or that are parked or discarded. It may put that work off until Finish, and
// calls then when it is done. After an error, keys still has the rows that were not found so far.
//
// An outbox may have only one such call waiting. To search for it again, call DropStored from within then. The caller must have no
// transaction open.
func (s *Search) DropStored(ctx context.Context, o *source.Outbox, keys *missing.Keys, then func(error)) {
	if len(keys.Labels) == 0 {
		s.took = 0
		then(nil)
		return
	}
	s.waiting = append(s.waiting, wanted{outbox: o, keys: keys, then: then})
	s.rows += len(keys.Labels)
	if s.rows > mostWaiting {
		s.readStreams(ctx)
	}
}

// Finish completes all calls of DropStored, also those that are made meanwhile.
func (s *Search) Finish(ctx context.Context) {
	for len(s.waiting) > 0 {
		s.readStreams(ctx)
	}
}

// readStreams does the searches that DropStored has put off, and calls their callbacks. It reads the parked rows and the streams only now,
// after all keys were read from the tables. A stream that was read earlier could lack the message of a row that was committed since.
func (s *Search) readStreams(ctx context.Context) {
	all := s.waiting
	s.waiting, s.rows = nil, 0
	byStream, unread := s.dropParked(ctx, all)

	failed, took := map[string]error{}, map[string]time.Duration{}
	for name, byTable := range byStream {
		began := time.Now()
		failed[name] = s.readStream(ctx, name, byTable)
		took[name] = time.Since(began)
	}

	for _, w := range all {
		err := cmp.Or(unread, w.err)
		if len(w.keys.Labels) > 0 { // if all its rows were found, a later failure of the stream does not concern this outbox
			err = cmp.Or(err, failed[w.outbox.StreamName])
		}
		s.took = took[w.outbox.StreamName]
		w.then(errorpolicy.FromNATS(err))
	}
}

// dropParked removes the parked and discarded rows from the keys, and returns the rest by stream and table. An outbox whose id record is
// damaged is left out, and gets that error in its err.
//
// It must run before the streams are read. A release first stores a row's message, and then removes its entry. So in this order, a row that
// is being released is found in at least one of the two.
func (s *Search) dropParked(ctx context.Context, all []wanted) (map[string]map[string]missing.Sought, error) {
	ctx, cancel := s.bounded(ctx)
	defer cancel()
	store := records.Of(s.Source, s.NATS)
	parked, err := store.ParkedRows(ctx)
	if err != nil {
		return nil, err
	}
	ids, err := store.ReadIDs(ctx)
	if err != nil {
		return nil, err
	}

	byStream := map[string]map[string]missing.Sought{}
	for i := range all {
		w := &all[i]
		table, stream := w.outbox.Table.Name, w.outbox.StreamName
		maps.DeleteFunc(w.keys.Labels, func(key, _ string) bool { return parked(table, key) })
		as, damaged := ids.Of(table)
		if w.err = damaged; damaged != nil {
			continue
		}
		if byStream[stream] == nil {
			byStream[stream] = map[string]missing.Sought{}
		}
		byStream[stream][table] = missing.Sought{Keys: w.keys, As: as}
	}
	return byStream, nil
}

func (s *Search) readStream(ctx context.Context, name string, byTable map[string]missing.Sought) error {
	ctx, cancel := s.bounded(ctx)
	defer cancel()
	st, err := s.NATS.OpenStream(ctx, name, s.Source.Subjects(name))
	if err != nil {
		return err
	}
	return missing.DropStored(ctx, st, s.Source.Config.Source.Name, byTable)
}

func (s *Search) bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	if s.Timeout == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, s.Timeout)
}
