package sim

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/drift"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/slot"
)

// row is a committed row of the outbox, or a change of a published table.
type row struct {
	number    int
	table     *decoder.Relation
	aggregate string // "" for a marker
	size      int    // of the padding
	copied    bool   // it comes from a copy of its table: it has no position, and a session that ends may drop it

	position event.Position
}

func (r *row) String() string {
	return fmt.Sprintf("%d(%s/%s, %d bytes, copied %v)", r.number, r.table.Name, r.aggregate, r.size, r.copied)
}

func columnsOf(names ...string) (columns []decoder.Column) {
	for i, name := range names {
		columns = append(columns, decoder.Column{Name: name, TypeOID: pgtype.TextOID, Key: i == 0})
		if name == "created_at" {
			columns[i].TypeOID = pgtype.TimestamptzOID
		}
	}
	return columns
}

// The two outboxes, and the two published tables. Rows of notes need addSecondStream.
var (
	outbox = &decoder.Relation{OID: 1, Namespace: "public", Name: "outbox", Columns: columnsOf("id", "aggregate_type", "aggregate_id", "event_type", "payload", "created_at")}
	notes  = &decoder.Relation{OID: 4, Namespace: "public", Name: "notes", Columns: outbox.Columns}
	piers  = &decoder.Relation{OID: 2, Namespace: "public", Name: "piers", Columns: columnsOf("id", "body")}
	buoys  = &decoder.Relation{OID: 3, Namespace: "public", Name: "buoys", Columns: columnsOf("id", "body")}
)

// body is the text by which a message is recognized as that of the row.
func (r *row) body() string { return fmt.Sprintf("row-%d-%s", r.number, strings.Repeat("x", r.size)) }

func (r *row) values() (values decoder.Tuple) {
	texts := []string{r.aggregate, r.body()}
	if r.table.OID == outbox.OID || r.table == notes {
		texts = []string{fmt.Sprint(r.number), "order", r.aggregate, "placed", r.body(), "2000-01-01 00:00:00+00"}
	}
	for _, text := range texts {
		values = append(values, decoder.Value{Kind: decoder.ValueText, Data: []byte(text)})
	}
	return values
}

// transaction n of a wal commits at endOf(n)-1, and ends at endOf(n).
type transaction struct {
	at     time.Time
	rows   []*row
	copied bool // its copied rows were passed on
}

func endOf(n int) decoder.LSN { return decoder.LSN(100 * (n + 2)) }

// wal stands for PostgreSQL: committed transactions, and a slot.
type wal struct {
	onConfirm func(decoder.LSN)

	mu           sync.Mutex
	transactions []*transaction
	confirmed    decoder.LSN
	holder       *walsender
}

func (w *wal) commit(rows ...*row) {
	w.mu.Lock()
	defer w.mu.Unlock()
	at := event.Position{Timeline: 1, Commit: endOf(len(w.transactions)) - 1}
	for _, r := range rows {
		if !r.copied {
			r.position = at
			at.Index++
		}
	}
	w.transactions = append(w.transactions, &transaction{at: time.Now(), rows: rows})
	if w.holder != nil {
		w.holder.Wake()
	}
}

// state returns the slot's confirmed LSN, and all transactions.
func (w *wal) state() (confirmed decoder.LSN, all []*transaction) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.confirmed, w.transactions
}

// rows returns the rows that were committed before an LSN, in order.
func (w *wal) rows(before decoder.LSN) (rows []*row) {
	_, all := w.state()
	for n, tx := range all {
		if endOf(n) <= before {
			rows = append(rows, tx.rows...)
		}
	}
	return rows
}

// disconnect ends the replication connection. The slot forgets the confirmation of some transactions, as it does in a crash.
func (w *wal) disconnect(forgotten int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.holder != nil {
		close(w.holder.ended)
		w.holder = nil
	}
	w.confirmed = endOf(max(-1, int(w.confirmed/100)-2-forgotten))
}

func (w *wal) connect(context.Context, slot.Config) (pipeline.Replication, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.holder = &walsender{wal: w, wake: make(chan struct{}, 1), ended: make(chan struct{})}
	return w.holder, nil
}

var errDisconnected = errors.New("the replication connection has ended")

// walsender implements pipeline.Replication.
type walsender struct {
	*wal
	wake, ended chan struct{}
}

func (s *walsender) History(context.Context) (slot.History, error) { return slot.ParseHistory(1, "") }
func (s *walsender) Walsender() slot.Walsender                     { return slot.Walsender{} }
func (s *walsender) RequestKeepalive()                             {}
func (s *walsender) Finish(context.Context) error                  { return nil }
func (s *walsender) Close() error                                  { return nil }

func (s *walsender) Start(context.Context) (decoder.LSN, error) { return s.Progress().Confirmed, nil }

func (s *walsender) System() slot.System {
	return slot.System{ID: "1", Timeline: 1, WALEnd: s.Progress().WALEnd, Database: "app"}
}

func (s *walsender) Progress() slot.Progress {
	confirmed, all := s.state()
	end := endOf(len(all) - 1)
	return slot.Progress{Received: end, WALEnd: end, Confirmed: confirmed}
}

func (s *walsender) Wake() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

func (s *walsender) Confirm(lsn decoder.LSN) {
	s.mu.Lock()
	advances := s.holder == s && lsn > s.confirmed
	if advances {
		s.confirmed = lsn
	}
	s.mu.Unlock()
	if advances {
		s.onConfirm(lsn)
	}
}

func (s *walsender) Run(ctx context.Context, h slot.Handler) error {
	var unsent []*decoder.Message
	for next := int(s.Progress().Confirmed/100) - 1; ; {
		if _, all := s.state(); len(unsent) == 0 && next < len(all) {
			unsent = messagesOf(next, all[next])
			next++
		}
		if len(unsent) > 0 && !h.Full() {
			if err := h.Handle(unsent[0], 0); err != nil {
				return err
			}
			unsent = unsent[1:]
			continue
		}
		h.Flush()
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-s.ended:
			return errDisconnected
		case <-s.wake:
		}
	}
}

func messagesOf(n int, tx *transaction) []*decoder.Message {
	all := []*decoder.Message{{Kind: decoder.KindBegin, Begin: decoder.Begin{FinalLSN: endOf(n) - 1, CommitTime: tx.at, XID: uint32(n + 1)}}}
	for _, r := range tx.rows {
		switch {
		case r.copied:
		case r.aggregate == "":
			all = append(all, &decoder.Message{Kind: decoder.KindTruncate, Truncated: []*decoder.Relation{r.table}})
		default:
			all = append(all, &decoder.Message{Kind: decoder.KindInsert, Relation: r.table, New: r.values()})
		}
	}
	return append(all, &decoder.Message{Kind: decoder.KindCommit, Commit: decoder.Commit{EndLSN: endOf(n)}})
}

// copier implements pipeline.Copier. It passes on the copied rows of a transaction after its commit, once.
type copier struct {
	Session *pipeline.Session
	wal     *wal
}

func (copier) Changed(*source.Outbox, uint32, *changes.Change) {}
func (copier) Step()                                           {}
func (copier) Discarded(string)                                {}
func (copier) Request(string, changes.Run, func(string))       {}

func (c copier) Reached(lsn decoder.LSN, pending []inflight.Item) []inflight.Item {
	_, all := c.wal.state()
	tx := all[lsn/100-2]
	for _, r := range tx.rows {
		if !r.copied || tx.copied {
			continue
		}
		change := changes.Change{Action: changes.SnapshotEnd}
		if r.aggregate != "" {
			change = changes.Change{Action: changes.Existing, Key: []byte(r.aggregate), New: r.values()}
		}
		record := inflight.ChangeRecord(c.Session.Resources.Source.Outbox("public."+r.table.Name), change, inflight.Origin{Run: fmt.Sprint(r.number)})
		pending = c.Session.AppendCopied(pending, c.Session.Resources.Pool.Row(record))
	}
	tx.copied = true
	return pending
}

// catalog implements pipeline.Drift and pipeline.TableWatcher for a catalog that never changes.
type catalog struct{ checked *atomic.Uint64 }

func (catalog) Verified() *drift.Catalog                              { return nil }
func (c catalog) SafeLSN() decoder.LSN                                { return decoder.LSN(c.checked.Load()) }
func (catalog) Check(context.Context) error                           { return nil }
func (catalog) Explain(err error, _ decoder.LSN, _ drift.Point) error { return err }
func (catalog) Position(context.Context) (decoder.LSN, error)         { return 0, nil }
func (catalog) Disconnect(context.Context)                            {}

func (catalog) Again(context.Context, *changes.Ledger) (changes.Reading, error) {
	return tableReading(), nil
}

func (catalog) Part(context.Context, *changes.Shape, uint32) (changes.SeenPart, error) {
	return changes.SeenPart{}, nil
}

func (catalog) Watch(context.Context, func() (bool, error), func(error)) error { return nil }

func tableReading() changes.Reading {
	s := changes.Reading{Publication: "tables", Tables: map[string]changes.Seen{}}
	for _, table := range []*decoder.Relation{piers, buoys} {
		s.Tables["public."+table.Name] = changes.Seen{OID: table.OID, Signature: changes.Signature{Member: table.Name}, Settled: 1}
	}
	return s
}
