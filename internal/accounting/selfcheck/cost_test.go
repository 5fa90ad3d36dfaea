package selfcheck_test

import (
	"encoding/json"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/slot"
)

// cost runs a round, and returns how many blocks of the outbox it has read, and how many messages its readers have asked for at most.
func (c *checked) cost() (blocks, messages uint64) {
	t := c.t
	c.AwaitConfirmed(t, timeout)
	spy := c.NATS.Connect(t)
	readers, err := spy.SubscribeSync("$JS.API.CONSUMER.CREATE." + env.Stream + ".>")
	c.must(err)
	c.must(spy.Flush())
	before := c.blocks()
	c.verify()
	blocks = c.blocks() - before
	c.must(spy.Flush())
	created, _, _ := readers.Pending()
	for range created {
		m, err := readers.NextMsg(timeout)
		c.must(err)
		var request struct{ Config jetstream.ConsumerConfig }
		c.must(json.Unmarshal(m.Data, &request))
		messages += c.stream().CachedInfo().State.LastSeq + 1 - request.Config.OptStartSeq
	}
	return blocks, messages
}

// blocks returns how many blocks the statements of rounds have read so far that select rows of the outbox.
func (c *checked) blocks() uint64 {
	return testkit.Value[uint64](c.t, c.URL, `SELECT coalesce(sum(shared_blks_hit + shared_blks_read), 0)::bigint FROM pg_stat_statements
		WHERE userid = 'checker'::regrole AND query LIKE '%"outbox" AS t%'`)
}

func TestTheCostFollowsTheNewRows(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	c := start(t, "CREATE EXTENSION pg_stat_statements; CREATE ROLE checker SUPERUSER", testkit.Conf("shared_preload_libraries", "pg_stat_statements"))
	var err error
	c.round.SQL.Close(t.Context())
	c.round.SQL, err = slot.ConnectSQL(t.Context(), slot.Config{URL: c.URL}, "selfcheck")
	c.must(err)
	_, err = c.round.SQL.Exec(t.Context(), "SET ROLE checker")
	c.must(err)
	const fresh = 1000
	after := func(oldRows int) (blocks, messages uint64) {
		c.exec(insertSQL("order", "old", oldRows))
		c.AwaitConfirmed(t, timeout)
		c.round.Begin(t.Context(), nil)
		c.exec(insertSQL("order", "new", fresh))
		return c.cost()
	}
	blocks, messages := after(1000)
	tenfoldBlocks, tenfoldMessages := after(17_000)
	t.Logf("2,000 rows: %d blocks, %d messages; 20,000 rows: %d blocks, %d messages", blocks, messages, tenfoldBlocks, tenfoldMessages)
	if blocks == 0 || 2*tenfoldBlocks > 3*blocks || messages != fresh || tenfoldMessages != fresh {
		t.Error("the cost depends on the old rows")
	}
	_, err = c.JS.Publish(t.Context(), "outbox.of.another", nil)
	c.must(err)
	if _, messages := c.cost(); messages > 0 {
		t.Errorf("an idle source reads %d messages", messages)
	}
}
