package pipeline

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/slot"
)

// confirmedAt is a replication connection that has confirmed an LSN.
type confirmedAt struct {
	Replication
	lsn decoder.LSN
}

func (c confirmedAt) Progress() slot.Progress { return slot.Progress{Confirmed: c.lsn} }
func (confirmedAt) Wake()                     {}

// newPartsReceiver returns a receiver of PostgreSQL 14, and a function that describes a partition of its outbox.
func newPartsReceiver(t *testing.T) (f *testReceiver, describe func()) {
	f = newTestReceiver(t)
	f.started.Store(true)
	f.namedAt = f.lsn + 0x1000
	f.oids = map[uint32]*source.Outbox{1: f.outboxes["public.outbox"]}
	f.parts = outboxParts{first: map[uint32]decoder.LSN{}, checks: make(chan partsCheck, 1)}
	return f, func() {
		f.handle(&decoder.Message{Kind: decoder.KindRelation, Relation: outboxRelation(1, "outbox")})
		f.handle(&decoder.Message{Kind: decoder.KindRelation, Relation: outboxRelation(2, "outbox_1")})
	}
}

func TestNoRowIsReadFromAPartitionThatMayBeDetached(t *testing.T) {
	for name, c := range map[string]struct {
		server     answers
		unfinished decoder.LSN
		pauses     bool
		want       error
	}{
		"attached":                    {answers{attached: true}, 0, false, nil},
		"detached":                    {answers{}, 0, true, ErrTablesChanged},
		"no answer":                   {answers{attached: true, err: errors.New("no answer")}, 0, true, ErrTablesChanged},
		"earlier rows are unfinished": {answers{}, 1, true, context.DeadlineExceeded},
	} {
		synctest.Test(t, func(t *testing.T) {
			f, describe := newPartsReceiver(t)
			f.begin()
			describe()
			f.insert(outboxRelation(1, "outbox"), "a")
			f.commit()
			f.begin()
			describe()
			if !f.Full() {
				t.Errorf("%s: reading goes on before the answer", name)
			}

			s := &Session{Log: discard, receiver: f.receiver, replication: confirmedAt{lsn: f.lastCommit - c.unfinished}}
			s.o.Postgres.Server = &c.server
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if err := s.watchOutboxParts(ctx); !errors.Is(err, c.want) || f.Full() != c.pauses {
				t.Errorf("%s: the check ends with %v, and reading pauses: %v", name, err, f.Full())
			}
		})
	}
}

// A new walsender would describe it twice again, so the session would never pass that transaction.
func TestAPartitionThatOneTransactionDescribesTwiceIsCheckedAfterIt(t *testing.T) {
	f, describe := newPartsReceiver(t)
	f.begin()
	for range 2 {
		describe()
		f.insert(outboxRelation(1, "outbox"), "a")
	}
	if f.Full() {
		t.Error("reading pauses within the transaction")
	}
	f.commit()
	if f.begin(); !f.Full() {
		t.Error("the next transaction is read without a check")
	}
}

func TestANewPartitionIsCheckedOnlyAfterTheBacklog(t *testing.T) {
	for _, inBacklog := range []bool{true, false} {
		f, describe := newPartsReceiver(t)
		if !inBacklog {
			f.namedAt = f.lsn
		}
		f.begin()
		if describe(); f.Full() == inBacklog {
			t.Errorf("in the backlog: %v; reading pauses: %v", inBacklog, f.Full())
		}
	}
}
