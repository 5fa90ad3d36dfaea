package selfcheck_test

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// startShared returns a bridge whose stream also takes the subjects of others.
func startShared(t *testing.T) *checked {
	c := start(t, "")
	shared := c.stream().CachedInfo().Config
	shared.Subjects = append(shared.Subjects, "foreign.>")
	_, err := c.JS.UpdateStream(t.Context(), shared)
	c.must(err)
	return c
}

func (c *checked) storeForeign(messages int) {
	for n := range messages {
		if n%1000 == 999 || n == messages-1 {
			_, err := c.JS.Publish(c.t.Context(), "foreign.a", nil)
			c.must(err)
		} else {
			c.must(c.JS.Conn().Publish("foreign.a", nil))
		}
	}
}

func TestARoundDoesNotReadTheMessagesOfOthers(t *testing.T) {
	t.Parallel()
	for name, foreign := range map[string]int{"few": 4000, "many": 200_000} {
		t.Run(name, func(t *testing.T) {
			if name == "many" {
				testkit.Long(t)
			}
			t.Parallel()
			c := startShared(t)
			for row := range 10 {
				c.storeForeign(foreign / 10)
				c.exec(insertSQL("order", "a", 1))
				want := uint64((row + 1) * (foreign/10 + 1))
				testkit.Eventually(t, timeout, func() bool { return c.stream().CachedInfo().State.Msgs == want }, "the row is stored")
			}
			c.AwaitConfirmed(t, timeout)
			spy := c.NATS.Connect(t)
			all, err := spy.SubscribeSync(">") // it also gets what a consumer delivers
			c.must(err)
			c.must(spy.Flush())
			record := c.verify()
			c.must(spy.Flush())
			messages, _, err := all.Pending()
			c.must(err)
			t.Logf("%d messages passed through NATS, beside %d stored ones", messages, c.stream().CachedInfo().State.Msgs)
			if record.Found != 10 || messages < 10 || messages >= 1000 {
				t.Errorf("%d rows were found with %d messages, want 10 with fewer than 1,000", record.Found, messages)
			}
		})
	}
}

func TestOnlyAllSubjectsShowThatARowIsMissingOrRemoved(t *testing.T) {
	t.Parallel()
	c := startShared(t)
	verify := func(sql string, then func()) records.Verified {
		c.storeForeign(300)
		c.exec(sql)
		c.AwaitConfirmed(t, timeout)
		then()
		return c.verify()
	}

	record := verify(loseSQL(1), func() { // its message has a subject that the outbox does not use
		_, err := c.JS.Publish(t.Context(), "foreign.b", nil, jetstream.WithMsgID(env.Source+"/public.outbox/"+c.lost()[0]))
		c.must(err)
	})
	if record.Found != 1 {
		t.Fatalf("the record is %+v, want a found row", record)
	}
	c.exec("DELETE FROM outbox WHERE aggregate_id = 'lost'")

	record = verify(insertSQL("order", "superseded", 2), func() {
		c.changeStream(func(limits *jetstream.StreamConfig) { limits.MaxMsgsPerSubject = 1 })
	})
	c.changeStream(func(limits *jetstream.StreamConfig) { limits.MaxMsgsPerSubject = -1 })
	c.wantMissing(record, nil)
	if record.Lapse != records.VerifyRemoved {
		t.Fatalf("the record is %+v, want removed messages", record)
	}

	record = verify(loseSQL(1)+insertSQL("order", "a", 1), func() {})
	c.wantMissing(record, c.lost())
}
