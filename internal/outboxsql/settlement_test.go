package outboxsql_test

import (
	"reflect"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestASettlementDropsOnlyWhatWasExamined(t *testing.T) {
	examined := outboxsql.Boundary{
		Of: outboxsql.Identity{Table: 1}, AddedOutbox: outboxsql.RowSet{IDs: []string{"joined"}}, Unproven: outboxsql.RowSet{IDs: []string{"unproven"}},
		Missing: outboxsql.MissingRows{IDs: []string{"missing"}},
	}
	s := outboxsql.Settlement{Examined: examined, Unsent: true, Unproven: true}
	if b := s.Apply(examined); !b.AddedOutbox.IsZero() || !b.Unproven.IsZero() || s.NoLongerMissing().IsZero() {
		t.Errorf("examined rows stay: %+v", b)
	}
	for name, change := range map[string]func(*outboxsql.Boundary){
		"the table was replaced":      func(b *outboxsql.Boundary) { b.Of.Table++ },
		"the outbox was listed again": func(b *outboxsql.Boundary) { b.AddedOutbox.IDs = []string{"other"} },
		"other rows are withheld":     func(b *outboxsql.Boundary) { b.Withheld.XID++ },
	} {
		since := examined
		change(&since)
		if b := s.Apply(since); !reflect.DeepEqual(b, since) {
			t.Errorf("%s, and the boundary becomes %+v", name, b)
		}
	}
	if b := (outboxsql.Settlement{Examined: examined}).Apply(examined); !reflect.DeepEqual(b, examined) {
		t.Errorf("rows are still unsent, and the boundary becomes %+v", b)
	}
	s.Examined.Missing.SeenAt = time.Now()
	if rows := s.NoLongerMissing(); !rows.IsZero() {
		t.Errorf("the examination began before these rows were seen: %+v", rows)
	}
}

func TestJoinedRowsStayWhileATransactionMayCommitMoreOfThem(t *testing.T) {
	url, table := openWithRows(t, "")
	if _, err := testkit.Connect(t, url).Exec(t.Context(), "BEGIN; SELECT pg_current_xact_id()"); err != nil {
		t.Fatal(err)
	}
	next := testkit.Value[uint64](t, url, "SELECT pg_current_xact_id()::text::bigint")
	s := outboxsql.Settlement{Examined: outboxsql.Boundary{AddedOutbox: outboxsql.RowSet{XID: next}}, Unsent: true}
	err := outboxsql.Reading(t.Context(), testkit.Connect(t, url), func(tx pgx.Tx) error { return s.Prepare(t.Context(), tx, table, 10) })
	if err != nil || s.Apply(s.Examined).AddedOutbox.IsZero() {
		t.Errorf("the rows are settled; error %v", err)
	}
}

func TestASettlementKeepsWhatItDoesNotAccountFor(t *testing.T) {
	type parts = map[uint32]outboxsql.Attached
	unsent, stale := outboxsql.Attached{Unsent: true}, outboxsql.Attached{Unsent: true, StaleUntil: 1}
	attachedAgain := outboxsql.Attached{Unsent: true, Token: "again"}
	s := outboxsql.Settlement{Examined: outboxsql.Boundary{Parts: parts{1: unsent, 2: stale, 3: unsent}}, Unsent: true, Unproven: true}
	since := outboxsql.Boundary{
		Parts: parts{1: unsent, 2: stale, 3: attachedAgain, 4: unsent}, Unproven: outboxsql.RowSet{XID: 7}, Skipped: outboxsql.Skipped{Rows: 1},
	}

	want := since
	want.Parts = parts{1: {}, 2: stale, 3: attachedAgain, 4: unsent}
	if got := s.Apply(since); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}

	s.Examined.RewrittenBefore = 5
	if got := s.Apply(since); !reflect.DeepEqual(got, since) {
		t.Errorf("the rows that a rewrite may hide are settled: %+v", got)
	}

	s = outboxsql.Settlement{Examined: outboxsql.Boundary{Missing: outboxsql.MissingRows{IDs: []string{"missing"}}}}
	if !s.NoLongerMissing().IsZero() {
		t.Error("rows are no longer missing, although they are still unsent")
	}
}

func TestRequeuedRowsDisplaceNoListedRow(t *testing.T) {
	b := outboxsql.Boundary{Withheld: outboxsql.RowSet{XID: 1, IDs: []string{"b", "c"}}}
	for most, want := range map[int][]string{2: {"b", "c"}, 3: {"a", "b", "c"}} {
		if got := b.WithRequeued([]string{"a", "b"}, most).Withheld.IDs; !reflect.DeepEqual(got, want) {
			t.Errorf("with room for %d ids: got %v", most, got)
		}
	}
}
