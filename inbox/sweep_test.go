package inbox_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go"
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

func TestLargeMessagesOfOtherSubjectsAreNotDownloaded(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	const own = 2500
	for name, test := range map[string]struct{ size, every, maxPayload int }{
		"many of 10 kB":           {10_000, 1, 1 << 20},
		"some of 100 kB":          {100_000, 10, 1 << 20},
		"few of 900 kB":           {900_000, 100, 1 << 20},
		"too large for leaf node": {40_000, 100, 32 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			hosted := testkit.StartHostedNATS(t, testkit.NATSMaxPayload(test.maxPayload))
			e := &env{url: testkit.SharedPostgres(t).PlainDatabase(t), js: hosted.Hub.JetStream(t)}
			testkit.Exec(t, e.url, inbox.Schema)
			e.createStream(t, jetstream.StreamConfig{MaxBytes: 50 << 20})
			var want []int64
			for n := 1; n <= own; n++ {
				m := message("a", n)
				m.Subject = fmt.Sprint("outbox.order.", n)
				e.publish(t, m)
				want = append(want, int64(n))
				if n%test.every == 0 {
					e.publish(t, &nats.Msg{Subject: "outbox.scan.1", Data: make([]byte, test.size)})
				}
			}

			e.js = hosted.JetStream(t)
			var got collector
			store := inbox.PgxBatch(e.pool(t, e.url), func(ctx context.Context, tx pgx.Tx, events []*inbox.Event) error {
				for _, event := range events {
					_ = got.handle(ctx, tx, event) // never fails
				}
				return nil
			})
			c := e.consumerOn(t, store, inbox.Config{Subjects: []string{"outbox.order.*", "outbox.invoice.*"}})
			c.SetExpiry(time.Hour)
			start(t, c)
			got.wait(t, want...)
			if received := e.js.Conn().Stats().InBytes; received > 4<<20 {
				t.Errorf("the inbox has received %d bytes, of which its own messages have less than 1 MB", received)
			}
			if strings.Contains(hosted.Leaf.Log(), "Leafnode connection closed") {
				t.Error("the leaf node has closed its link")
			}
		})
	}
}
