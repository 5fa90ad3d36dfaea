package event_test

import (
	"math"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
)

func TestDeprecatedFunctionsReadMessageIDsOfBothFormats(t *testing.T) {
	for _, c := range []struct {
		rest, id string
		left     bool
	}{
		{"7", "7", false},
		{"7;left", "7", true},
		{"7;left", "7;left", false},
		{"7;left;left", "7;left", true},
		{"7@123;left", "7", true},
		{"a/b" + event.RunMark + "r;left", "a/b", true},
	} {
		msgID := "s/a%2Fb/" + c.rest
		if source, table, id, ok := event.SplitMsgID(msgID); !ok || source != "s" || table != "a/b" || id != c.rest {
			t.Errorf("%s is %q, %q, %q, %v", msgID, source, table, id, ok)
		}
		if event.IsLeft(msgID, c.id) != c.left {
			t.Errorf("%s of row %s: want left %v", msgID, c.id, c.left)
		}
	}
	if _, _, _, ok := event.SplitMsgID("s/t"); ok {
		t.Error("an id of two parts was split")
	}
	for _, run := range []string{"", "r"} {
		got, want := event.AppendRun([]byte("s/t/7"), run), event.AppendMsgID(nil, "s", "t", []byte("7"), run)
		if string(got) != string(want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestDeprecatedBeforeCrossesTransactions(t *testing.T) {
	p := event.Position{Commit: 5, Index: 1}.Before()
	if p != (event.Position{Commit: 5}) || p.Before() != (event.Position{Commit: 4, Index: math.MaxUint32}) {
		t.Errorf("got %s, then %s", p, p.Before())
	}
}

func TestDeprecatedUnannouncedChangeKeepsItsKey(t *testing.T) {
	row := event.Position{Timeline: 1, Commit: 7, Index: 5}
	ev := event.Event{Position: row.Unannounced(3), CommittedAt: time.Unix(1e9, 0)}
	if row.IsUnannounced() || !ev.Position.IsUnannounced() {
		t.Errorf("row at %s, change at %s", row, ev.Position)
	}
	b := (&event.Table{Name: "app.outbox", Kind: event.KindFeature, Collection: "roads"}).Unannounced()
	b.FillUnannounced(&ev, []byte("4471"), []byte("changed"), nil)
	_, values := ev.Row()
	var again event.Event
	if err := b.Fill(&again, values); err != nil {
		t.Fatal(err)
	}
	const want = "00000001-0000000000000007-80000003"
	if string(ev.Key) != want || string(again.Key) != want || string(again.AggregateID) != "4471" {
		t.Errorf("key %s; from its values, key %s of feature %s", ev.Key, again.Key, again.AggregateID)
	}
}
