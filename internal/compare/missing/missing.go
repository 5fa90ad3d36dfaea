package missing

import (
	"container/heap"
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// MissingRow is a row without a stored message. Ordinal is its position among the selected rows, in the table's order, from 1.
type MissingRow struct {
	Ordinal int64
	// Key is the result of event.AppendKey.
	Key string
	at  outboxsql.Address
}

// MissingOf yields the missing rows of a table, in the table's order. It may be called again.
func (f *Found) MissingOf(name string) iter.Seq2[MissingRow, error] {
	return func(yield func(MissingRow, error) bool) {
		side := f.sideOf(name)
		m, err := f.missing.merge(side)
		if err != nil {
			yield(MissingRow{}, err)
			return
		}
		for m.Len() > 0 && int(m[0].numbers[0]) == side {
			head := m[0]
			if !yield(MissingRow{int64(head.numbers[1]), string(head.bytes), outboxsql.Address{Table: head.numbers[2], Row: head.numbers[3]}}, nil) {
				return
			}
			if err := m.advance(); err != nil {
				yield(MissingRow{}, err)
				return
			}
		}
	}
}

// MayLackSkipped reports whether the missing rows of the i-th table may be ones that slot.snapshot: skip leaves out, unless the first start has
// recorded those. It is false for a window with a start of its own, which asks for them.
func (f *Found) MayLackSkipped(i int) bool {
	return f.Tables[i].Missing > 0 && f.sides[i].selection.mayHaveSkipped
}

func (f *Found) sideOf(name string) int {
	return slices.IndexFunc(f.sides, func(s *side) bool { return s.Table.Name == name })
}

// ReadMissing calls each with every missing row of a table, in the table's order. tx must still be the transaction of the
// comparison, because rows are found by their position in its snapshot. name must be one of the compared tables.
func (f *Found) ReadMissing(ctx context.Context, tx pgx.Tx, name string, maxPayload int, each func(outboxsql.Row) error) error {
	t := *f.sides[f.sideOf(name)].sql
	t.Spec = t.Within(maxPayload)
	var addresses []outboxsql.Address
	read := func() error {
		if err := outboxsql.RowsAt(ctx, tx, &t, addresses, each); err != nil {
			return fmt.Errorf("read missing rows of %s: %w", name, err)
		}
		addresses = addresses[:0]
		return nil
	}
	for row, err := range f.MissingOf(name) {
		addresses = append(addresses, row.at)
		if err == nil && len(addresses) == askedAtOnce {
			err = read()
		}
		if err != nil {
			return err
		}
	}
	return read()
}

// merger merges the missing rows of all buckets into one order.
type merger []*recordReader

// mergeInto adds the missing rows of all buckets of s to one bucket of another spool, in order.
func (s *spool) mergeInto(to *spool, bucket int) error {
	m, err := s.merge(0)
	for err == nil && m.Len() > 0 {
		if err := to.addTo(bucket, m[0].bytes, m[0].numbers...); err != nil {
			return err
		}
		err = m.advance()
	}
	return err
}

// merge returns a heap of readers whose top is the first missing row of a side, or of a later one. The caller stops where the side ends. Each
// bucket must be sorted by side and ordinal, which are the first two numbers of a record.
func (s *spool) merge(side int) (merger, error) {
	var m merger
	for bucket := range s.files {
		r, err := s.reader(bucket, missingNumbers)
		if err != nil {
			return nil, err
		}
		ok, err := r.next()
		for ok && err == nil && int(r.numbers[0]) < side { // the rows of other tables come first
			ok, err = r.next()
		}
		if err != nil {
			return nil, err
		}
		if ok {
			m = append(m, r)
		}
	}
	heap.Init(&m)
	return m, nil
}

// advance moves on to the next row.
func (m *merger) advance() error {
	ok, err := (*m)[0].next()
	switch {
	case err != nil:
		return err
	case ok:
		heap.Fix(m, 0)
	default:
		heap.Pop(m)
	}
	return nil
}

// Len, Less, Swap, Push and Pop implement heap.Interface.
func (m merger) Len() int { return len(m) }

// Less orders by table, then by ordinal.
func (m merger) Less(i, j int) bool {
	a, b := m[i].numbers, m[j].numbers
	if a[0] != b[0] {
		return a[0] < b[0]
	}
	return a[1] < b[1]
}

func (m merger) Swap(i, j int) { m[i], m[j] = m[j], m[i] }

// Push is never called, because all buckets are added at the start.
func (m *merger) Push(any) {}

// Pop removes the last reader.
func (m *merger) Pop() any {
	last := (*m)[len(*m)-1]
	*m = (*m)[:len(*m)-1]
	return last
}
