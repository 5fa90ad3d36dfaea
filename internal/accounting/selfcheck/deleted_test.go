package selfcheck_test

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// A tenant leaves after the round has read its rows, and before it searches the stream.
func TestARowThatIsDeletedWithItsMessageIsNotMissing(t *testing.T) {
	t.Parallel()
	c := start(t, "")
	c.exec(insertSQL("order", "stays", 1) + insertSQL("order", "purged", 1) + insertSQL("order", "leaves", 3))
	want := testkit.Column[string](t, c.URL, "SELECT id::text FROM outbox WHERE aggregate_id = 'purged'")
	c.AwaitConfirmed(t, timeout)
	env.Stop(t, c.bridge)
	c.confirmAfter([]func(){func() {
		c.exec("DELETE FROM outbox WHERE aggregate_id = 'leaves'")
		for _, subject := range []string{"outbox.order.leaves", "outbox.order.purged"} {
			c.must(c.stream().Purge(t.Context(), jetstream.WithPurgeSubject(subject)))
		}
	}})
	c.wantMissing(c.verify(), want)
}

func TestADeletedRowIsMissingIfNoMessageWasDeleted(t *testing.T) {
	t.Parallel()
	c := start(t, "")
	c.exec(insertSQL("order", "stays", 1) + loseSQL(2))
	want := c.lost()
	c.AwaitConfirmed(t, timeout)
	env.Stop(t, c.bridge)
	c.confirmAfter([]func(){func() { c.exec("DELETE FROM outbox WHERE aggregate_id = 'lost'") }})
	c.wantMissing(c.verify(), want)
}
