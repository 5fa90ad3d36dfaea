package selfcheck

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgtype"
	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

func cutAt(n uint32) records.Cut {
	return records.Cut{Seq: 10 * uint64(n), XID: 100 * uint64(n), At: time.Unix(int64(n), 0)}
}

// thirdRound returns an outbox at its third cut, and the record of the rounds before, which have findings of every kind.
func thirdRound() (*outbox, records.Verified) {
	scope := records.VerifiedScope{Column: "seq", Stream: "OUTBOX"}
	o := &outbox{source: &source.Outbox{Table: &event.Table{}}, scope: scope, cut: cutAt(3), highest: "9"}
	return o, records.Verified{
		Scope: scope, After: "5", ReadFrom: 20, Earlier: cutAt(1), Last: cutAt(2), Found: 4, UpTo: cutAt(2).At,
		Missing: outboxsql.MissingRows{IDs: []string{"1"}}, Watched: records.Watched{IDs: []string{"2"}},
		Lost: records.Lost{Rows: 1}, Uncompared: records.Uncompared{Rows: 1},
	}
}

func TestWhereARoundGoesOn(t *testing.T) {
	const unchanged, anew = "after 5, from 20, cuts 10 and 20", "after 9, from 30, cuts 30 and 30"
	handedOver := func(from records.Cut) func(*outbox) {
		return func(o *outbox) { o.scope.Column, o.handover = "id", &handover{from: from, after: "7"} }
	}
	for name, c := range map[string]struct {
		edit func(*outbox)
		want string
	}{
		"nothing was stored":       {func(o *outbox) { o.cut.Seq = 20 }, unchanged},
		"no transaction has begun": {func(o *outbox) { o.cut.XID = 200 }, unchanged},
		"the filter is narrower":   {func(o *outbox) { o.source.Table.Only = map[string][]string{"type": {"order"}} }, unchanged},
		"an index is missing":      {func(o *outbox) { o.obstacle = records.VerifyNoIndex }, unchanged},
		"the column has NULLs":     {func(o *outbox) { o.obstacle = records.VerifyNulls }, anew},
		"the stream is another":    {func(o *outbox) { o.scope.Stream = "OTHER" }, anew},
		"the table is another":     {func(o *outbox) { o.scope.Keys.Relation++ }, anew},
		"a loss was accepted":      {func(o *outbox) { o.scope.Accepted++ }, anew},
		"the column is another":    {handedOver(cutAt(2)), "after 7, from 20, cuts 10 and 20"},
		"the handover is outdated": {handedOver(cutAt(1)), anew},
	} {
		o, was := thirdRound()
		c.edit(o)
		v := o.resume(was)
		if got := fmt.Sprintf("after %s, from %d, cuts %d and %d", v.After, v.ReadFrom, v.Earlier.Seq, v.Last.Seq); got != c.want {
			t.Errorf("%s: it goes on %s, want %s", name, got, c.want)
		}
		got := []any{v.Missing, v.Watched, v.Lost, v.Uncompared, v.Obstacle, v.Only}
		want := []any{was.Missing, was.Watched, was.Lost, was.Uncompared, o.obstacle, o.source.Table.Only}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: the record has %v, want %v", name, got, want)
		}
	}
}

func TestCutsMeanNothingInAnotherHistory(t *testing.T) {
	for _, other := range []records.VerifiedScope{{Stream: "OTHER"}, {Accepted: 1}, {Keys: outboxsql.KeyForm{Relation: 1}}} {
		if sameHistory(records.VerifiedScope{}, other) {
			t.Errorf("a record would go on in %+v", other)
		}
	}
}

func TestOnlyAWholeAndFlawlessRoundIsEvidence(t *testing.T) {
	for _, c := range []struct {
		done, flawed bool
		found        int64
		want         string
	}{
		{true, false, 2, "6 rows up to 3, cuts 20 and 30"},
		{true, false, 0, "4 rows up to 2, cuts 20 and 30"},
		{true, true, 2, "0 rows up to 2, cuts 20 and 30"},
		{false, false, 2, "4 rows up to 2, cuts 10 and 20"},
	} {
		o, was := thirdRound()
		o.done, o.flawed = c.done, c.flawed
		o.found = c.found
		v := o.advance(was, passResult{}, 1)
		if got := fmt.Sprintf("%d rows up to %d, cuts %d and %d", v.Found, v.UpTo.Unix(), v.Earlier.Seq, v.Last.Seq); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestRowsBeyondALimitAreNotForgotten(t *testing.T) {
	o, was := thirdRound()
	o.rows = rows{within: outboxsql.Range{Column: "seq", After: "5", UpTo: "7"}, seenAt: time.Unix(4, 0), tooMany: true}
	want := outboxsql.MissingRows{IDs: was.Missing.IDs, Ranges: []outboxsql.Range{o.rows.within}, SeenAt: o.rows.seenAt}
	if got := o.advance(was, passResult{missing: []string{"6", "7"}}, 2).Missing; !reflect.DeepEqual(got, want) {
		t.Errorf("the missing rows are %+v, want %+v", got, want)
	}
	if lapse := classifyUnmatched(&o.rows, was.Earlier, was.Last).lapse; lapse != records.VerifyInDoubt {
		t.Errorf("rows that were not read leave the lapse %q", lapse)
	}
}

func TestARowIsFoundOnceAndOnlyByItsOwnMessage(t *testing.T) {
	const odd = "a/b@c d"
	oddKey := string(event.AppendKey(nil, []byte(odd), event.Undated))
	wanted := &rows{unmatched: map[string]uint64{"1": 100, "2": 100, oddKey: 100}}
	s := search{byTable: map[string]*rows{"a": wanted, "b": {}}}
	s.Source, s.Name, s.Unfound = "app", idOf, map[string]map[string]uint64{"a": wanted.unmatched, "b": {}}
	for _, msgID := range []string{"app/a/1@5", "app/a/1@6", "app/b/2", "app/a/2" + event.LeftMark, "app/a/3"} {
		s.match(&publish.Message{Header: nats.Header{nats.MsgIdHdr: {msgID}}})
	}
	if got := classifyUnmatched(wanted, cutAt(1)).missing; len(wanted.foundAt) != 1 || !slices.Equal(got, []string{"2", odd}) {
		t.Errorf("%d rows are found, and %q are missing", len(wanted.foundAt), got)
	}
}

func TestMissingIDsAreDroppedOnlyIfNoRowCanHaveThem(t *testing.T) {
	for idType, want := range map[uint32][]string{pgtype.Int8OID: {"1"}, pgtype.UUIDOID: nil} {
		o, was := thirdRound()
		was.Scope.Keys.ID.Type, o.scope.Keys.ID.Type = pgtype.Int4OID, idType
		if got := o.resume(was).Missing.IDs; !slices.Equal(got, want) {
			t.Errorf("with ids of type %d, the rows %q are missing, want %q", idType, got, want)
		}
	}
}

func TestAPositionAfterTheLastCutStaysOnlyBetweenPasses(t *testing.T) {
	const atCut, later = "1970-01-01 00:00:02+00", "1970-01-01 00:00:09+00"
	for readFrom, want := range map[uint64]string{20: atCut, 25: later} {
		if got := notAhead(records.Verified{After: later, ReadFrom: readFrom, Last: cutAt(2)}); got != want {
			t.Errorf("from sequence %d, it goes on after %s, want %s", readFrom, got, want)
		}
	}
}
