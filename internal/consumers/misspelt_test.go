package consumers

import (
	"slices"
	"testing"
)

func TestWhenAFilterNearlyMatches(t *testing.T) {
	for _, c := range []struct{ filter, subject, want string }{
		{"outbox.order.*", "outbox.Order.1", "outbox.Order.*"},
		{"Outbox.orders.>", "outbox.Order.1.placed", "outbox.Order.>"},
		{"outbox.order_item.*", "outbox.OrderItem.1", "outbox.OrderItem.*"},
		{"outbox.odrer.*", "outbox.order.1", "outbox.order.*"},
		{"outbox.companies.*", "outbox.company.1", "outbox.company.*"},
		{"outbox.order.*", "outbox.Order.1.placed", ""},
		{"outbox.order.>", "outbox.Order", ""},
		{"outbox.order.10001", "outbox.order.10002", ""},
		{"geo.871f1d489ffffff.>", "geo.871f1d48bffffff.1", ""},
		{"outbox.cart.*", "outbox.card.1", ""},
		{"outbox.locked.*", "outbox.unlocked.1", ""},
		{"outbox.e.*", "outbox.es.1", ""},
		{"outbox._.*", "outbox.-.1", ""},
	} {
		got := ""
		if nearlyMatches(c.filter, c.subject) {
			got = withWildcards(c.subject, c.filter)
		}
		if got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestVariantsOfAFilterHaveClassNamesAndPlurals(t *testing.T) {
	want := []string{"*.OrderItem.7", "*.ORDER_ITEM.7", "*.order_items.7"}
	if got := variantsOf("*.order_item.7"); !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}
