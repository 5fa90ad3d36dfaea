package records_test

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

func TestEachListedRowIsLostOnce(t *testing.T) {
	ids := strings.Fields("a b c d e f g h i j k l")
	v := records.Verified{Missing: outboxsql.MissingRows{IDs: ids[:8], Ranges: []outboxsql.Range{{}}}, Watched: records.Watched{IDs: ids[4:]}}
	v = v.WithDeleted(ids[:6])
	v.Missing.Ranges = nil
	v = v.WithDeleted(ids[:11]).WithDeleted([]string{"unlisted"})
	if want := (records.Lost{Rows: 11, More: true, IDs: ids[:10]}); !reflect.DeepEqual(v.Lost, want) {
		t.Errorf("lost %+v, want %+v", v.Lost, want)
	}
	if !v.Missing.IsZero() || !slices.Equal(v.Watched.IDs, []string{"l"}) {
		t.Errorf("the record still lists %v and %v", v.Missing.IDs, v.Watched.IDs)
	}
}

func TestLossesBeyondTheDismissedOnesStay(t *testing.T) {
	s := newScene(t, withSlot)
	s.put(verifiedKey, `{"lost":{"rows":15,"ids":["a","b"]},"missing":{"ids":["c"]},"watched":{"ids":["d"]}}`)
	s.must(s.DismissLost(t.Context(), "public.outbox", 12))
	s.must(s.Settle(t.Context(), s.outbox, outboxsql.Settlement{}))
	v, err := s.ReadVerified(t.Context(), "public.outbox")
	s.must(err)
	if v.Lost.IsZero() || v.Lost.Rows != 3 || len(v.Missing.IDs)+len(v.Watched.IDs) != 2 {
		t.Errorf("the record is %+v", v)
	}
}
