package slot

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// Change is an insert or an update that a slot has yet to send. It is valid only during the call that receives it. An insert that
// exceeds Config.MaxRow has the values of TooLargeError.Values, and such an update is left out.
type Change struct {
	*decoder.Message
	// Commit is the LSN of its transaction's commit.
	Commit decoder.LSN
}

// Peek passes to each the changes of Config.Publication that the slot will send, up to at least an LSN that the server has reached. It confirms
// nothing, and returns the slot's confirmed_flush_lsn once the slot is free again. It needs a walsender, and sql must be idle.
//
// The SQL functions that peek into a slot would first write its whole backlog to the database's disk.
func Peek(ctx context.Context, c Config, sql *pgx.Conn, upto decoder.LSN, each func(Change) error) (confirmed decoder.LSN, err error) {
	// A walsender reads only WAL that is flushed. On an idle server, this commit has it flushed soon.
	if _, err := sql.Exec(ctx, "SELECT pg_current_xact_id()"); err != nil {
		return 0, fmt.Errorf("read slot %s ahead: %w", c.Slot, err)
	}

	c.Features, c.Changes = "", ""
	stream, err := Connect(ctx, c)
	if err != nil {
		return 0, err
	}
	defer func() { _ = stream.Close() }()
	stream.PositionSQL = sql
	if confirmed, err = stream.Start(ctx); err != nil {
		return 0, err
	}
	reading, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	if err := stream.Run(reading, &peeker{upto: upto, each: each, stop: func() { stop(errPeeked) }}); !errors.Is(err, errPeeked) {
		return 0, err
	}
	if stream.Finish(ctx) != nil { // the server releases the slot when it notices the closed connection
		return confirmed, WaitFree(ctx, c, nil)
	}
	return confirmed, nil
}

var errPeeked = errors.New("the slot was read far enough")

// peeker is the Handler of Peek.
type peeker struct {
	upto   decoder.LSN
	each   func(Change) error
	commit decoder.LSN
	// stop ends Stream.Run.
	stop func()
}

func (p *peeker) Handle(m *decoder.Message, _ decoder.LSN) error {
	switch m.Kind { //nolint:exhaustive // the others make no events
	case decoder.KindBegin:
		p.commit = m.Begin.FinalLSN
		p.Idle(p.commit)
	case decoder.KindInsert, decoder.KindUpdate:
		return p.each(Change{m, p.commit})
	}
	return nil
}

func (p *peeker) Oversize(e *TooLargeError) error {
	if e.Update {
		return nil
	}
	return p.each(Change{&decoder.Message{Kind: decoder.KindInsert, Relation: e.Relation, New: e.Values()}, p.commit})
}

func (p *peeker) Idle(walEnd decoder.LSN) {
	if walEnd >= p.upto {
		p.stop()
	}
}

func (p *peeker) Full() bool { return false }
func (p *peeker) Flush()     {}

// Advance lets a free slot pass the transactions that were committed before an LSN, which Peek must have reached.
func Advance(ctx context.Context, sql *pgx.Conn, slot string, to decoder.LSN) error {
	if _, err := sql.Exec(ctx, "SELECT pg_replication_slot_advance($1, $2::text::pg_lsn)", slot, to.String()); err != nil {
		return fmt.Errorf("advance slot %s: %w", slot, err)
	}
	return nil
}

// FreeWalsenders returns how many walsenders other programs leave to the slot's own readers.
func FreeWalsenders(ctx context.Context, sql *pgx.Conn, slot string) (n int, err error) {
	const query = `SELECT current_setting('max_wal_senders')::int - count(*) FROM pg_stat_replication WHERE application_name <> $1`
	err = sql.QueryRow(ctx, query, AppName(slot)).Scan(&n)
	return n, err
}
