package missing

import (
	"context"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Search strikes rows from a set when it meets their messages. V is what the caller keeps about a row.
type Search[V any] struct {
	Source string
	// Unfound holds the rows by their table and their name. Search deletes from the inner maps, and from the outer one.
	Unfound map[string]map[string]V
	// Name returns the name of the row whose message has a key (event.AppendKey). If it is nil, the name is the key.
	Name func(table, key string) string
	// CountsRedeliveries lets a deliberate redelivery count as the message of its row.
	CountsRedeliveries bool
}

// Done reports whether all rows are found.
func (s *Search[V]) Done() bool {
	for table, rows := range s.Unfound {
		if len(rows) > 0 {
			return false
		}
		delete(s.Unfound, table) // so that the next call is quick with many tables
	}
	return true
}

// Strike removes the row that a key stands for, and reports whether that was still unfound.
func (s *Search[V]) Strike(table, key string) (struck bool) {
	rows, name := s.Unfound[table], key
	if s.Name != nil && len(rows) > 0 {
		name = s.Name(table, key)
	}
	_, struck = rows[name]
	delete(rows, name)
	return struck
}

// Take strikes the row of a message. ofRow reports whether the message counts for any row of the source: see RowID.
func (s *Search[V]) Take(m *publish.Message) (id event.MsgID, ofRow, struck bool) {
	id, ofRow = RowID(m, s.Source)
	ofRow = ofRow && (id.Run == "" || s.CountsRedeliveries)
	return id, ofRow, ofRow && s.Strike(id.Table, id.Key)
}

// ReadAll takes the messages of a stream from its beginning, until all rows are found.
func (s *Search[V]) ReadAll(ctx context.Context, st *publish.Stream) error {
	if s.Done() {
		return nil
	}
	state, err := st.Info(ctx)
	if err != nil {
		return err
	}
	for m, err := range st.ReadWithRetry(ctx, max(state.First, 1)-1, state.Last) {
		if err != nil {
			return err
		}
		if _, _, struck := s.Take(m); struck && s.Done() {
			break
		}
	}
	return nil
}
