package inbox_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestBacklogOfSeveralSubjects(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	own := []string{"outbox.order.%d", "outbox.invoice.%d", "outbox.invoice.%d.line"}
	others := []string{"outbox.order.%d.line", "outbox.orders.%d", "outbox.%d"}
	for name, test := range map[string]struct {
		messages int
		selected func(n int) bool
		filters  int
	}{
		"half":          {2400, func(n int) bool { return n%2 == 0 }, 0},
		"few":           {12000, func(n int) bool { return n%11 == 0 }, 2},
		"a long hiatus": {5000, func(n int) bool { return n < 500 || n > 3500 }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := newEnv(t, jetstream.StreamConfig{MaxConsumers: 1})
			var want []int64
			for n := 1; n <= test.messages; n++ {
				m := message("a", n)
				m.Subject = fmt.Sprintf(others[n%3], n)
				if test.selected(n) {
					m.Subject = fmt.Sprintf(own[n%3], n)
					want = append(want, int64(n))
				}
				if _, err := e.js.PublishMsg(t.Context(), m); err != nil {
					t.Fatal(err)
				}
			}
			stream, err := e.js.Stream(t.Context(), "OUTBOX")
			if err != nil {
				t.Fatal(err)
			}
			awaitFilters := func(n int) {
				testkit.Eventually(t, time.Minute, func() bool {
					var filters []int
					for info := range stream.ListConsumers(t.Context()).Info() {
						filters = append(filters, len(info.Config.FilterSubjects))
					}
					return slices.Equal(filters, []int{n})
				}, "the reader has %d filters", n)
			}

			var got collector
			held, release := context.WithCancel(t.Context())
			defer release()
			store := inbox.PgxBatch(e.pool(t, e.url), func(ctx context.Context, tx pgx.Tx, events []*inbox.Event) error {
				<-held.Done()
				for _, event := range events {
					_ = got.handle(ctx, tx, event) // never fails
				}
				return nil
			})
			c := e.consumerOn(t, store, inbox.Config{Subjects: []string{"outbox.order.*", "outbox.invoice.>"}, Workers: 1})
			c.SetExpiry(time.Hour)
			start(t, c)
			testkit.Eventually(t, time.Minute, func() bool { return c.Stats().Lag == uint64(len(want)) }, "Lag counts only the consumer's subjects")
			awaitFilters(test.filters)
			release()
			got.wait(t, want...)
			awaitFilters(2)
			if stats := c.Stats(); stats.Missed != 0 || stats.Duplicates != 0 {
				t.Errorf("got %+v, want nothing missed or read twice", stats)
			}
		})
	}
}
