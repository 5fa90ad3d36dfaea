package pgsession_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestSharedKeepsOneUsableConnection(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	shared := pgsession.NewShared(func(ctx context.Context) (*pgx.Conn, error) { return pgx.Connect(ctx, url) }, time.Millisecond)
	defer shared.Reset()
	borrow := func() *pgx.Conn {
		conn, err := shared.Borrow(ctx)
		if err != nil {
			t.Fatal(err)
		}
		return conn
	}
	slow := borrow()
	server := pgsession.ServerRun(slow)
	further := borrow()
	shared.Return(further)
	shared.Return(slow)
	if !slow.IsClosed() || borrow() != further {
		t.Fatal("after a slow job, not exactly one connection is kept")
	}
	shared.Reset()
	shared.Return(further)
	if !further.IsClosed() {
		t.Error("a borrowed connection outlives a reset")
	}
	broken := borrow()
	if pgsession.ServerRun(broken) != server {
		t.Error("the same server has another name")
	}
	_ = broken.Close(ctx)
	shared.Return(broken)
	unfinished := borrow()
	if pgsession.ServerRun(unfinished) == server {
		t.Error("a server that may have crashed keeps its name")
	}
	if _, err := unfinished.Begin(ctx); err != nil {
		t.Fatal(err)
	}
	shared.Return(unfinished)
	if !unfinished.IsClosed() {
		t.Error("an open transaction is passed on")
	}
}

func TestUrgentJobDoesNotWaitForTheEndOfATurn(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	shared := pgsession.NewShared(func(ctx context.Context) (*pgx.Conn, error) { return pgx.Connect(ctx, url) }, time.Hour)
	defer shared.Reset()
	slow, err := shared.Borrow(ctx)
	if err != nil {
		t.Fatal(err)
	}

	bounded, cancel := context.WithTimeout(ctx, testkit.Patience(time.Minute))
	defer cancel()
	further, err := shared.BorrowWithin(bounded, time.Millisecond)
	if err != nil {
		t.Fatal(err)
	}
	shared.Return(further)
	shared.Return(slow)
	if !slow.IsClosed() || further.IsClosed() {
		t.Error("after the slow job, not exactly one connection is kept")
	}
}

func TestBriefConnectionsFollowEachOther(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	var last *pgx.Conn
	brief := pgsession.NewBrief(func(ctx context.Context) (_ *pgx.Conn, err error) {
		if last != nil && !last.IsClosed() {
			t.Error("a connection is opened while another is open")
		}
		last, err = pgx.Connect(ctx, url)
		return last, err
	}, time.Hour)

	var jobs sync.WaitGroup
	for range 4 {
		jobs.Go(func() {
			conn, err := brief.Borrow(ctx)
			if err != nil {
				t.Error(err)
				return
			}
			brief.Return(conn)
		})
	}
	jobs.Wait()
	if !last.IsClosed() {
		t.Error("a connection is kept after the last job")
	}
}
