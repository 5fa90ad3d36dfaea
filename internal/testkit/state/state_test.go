package state_test

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/state"
)

func TestMain(m *testing.M) { testkit.Main(m) }

func TestEveryKindOfChangeIsSeen(t *testing.T) {
	url, js := testkit.SharedPostgres(t).PlainDatabase(t), testkit.NATS(t).JetStream(t)
	sql := func(text string) func() { return func() { testkit.Exec(t, url, text) } }
	put := func() {
		bucket, err := js.CreateOrUpdateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b"})
		if err == nil {
			_, err = bucket.PutString(t.Context(), "k", "v")
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	consume := func() {
		if _, err := js.CreateConsumer(t.Context(), "KV_b", jetstream.ConsumerConfig{Durable: "c"}); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		change func()
		want   string
	}{
		{sql("CREATE SCHEMA s"), "+ schema s"},
		{sql("CREATE TABLE s.t AS SELECT 1 AS t"), "+ relation s.t"},
		{sql("UPDATE s.t SET t = 2"), "+ rows of s.t: 1 "},
		{sql("CREATE FUNCTION s.f() RETURNS int LANGUAGE sql AS 'SELECT 1'"), "+ function s.f()"},
		{sql("CREATE PUBLICATION p"), "+ publication"},
		{sql("ALTER PUBLICATION p ADD TABLE s.t"), "+ published"},
		{sql("SELECT pg_create_logical_replication_slot('seen', 'pgoutput')"), "+ slot seen"},
		{sql("GRANT SELECT ON s.t TO PUBLIC"), "+ relation s.t"},
		{sql("SELECT pg_replication_slot_advance('seen', pg_current_wal_insert_lsn())"), "- slot seen"},
		{sql("ALTER TABLE s.t REPLICA IDENTITY FULL"), "identity f"},
		{sql("CREATE TRIGGER g BEFORE UPDATE ON s.t FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger()"), "+ trigger g on s.t"},
		{sql("DELETE FROM s.t"), "+ rows of s.t: 0 "},
		{put, "+ stream KV_b"},
		{put, "- key $KV.b.k revision 1"},
		{put, "+ stream KV_b has 1 messages, sequences 3 to 3"},
		{consume, "+ consumer c of KV_b"},
	} {
		before := state.Of(t, url, js)
		if diff := state.Diff(before, state.Of(t, url, js)); diff != "" {
			t.Fatalf("nothing was changed, but the difference is:\n%s", diff)
		}
		c.change()
		if diff := state.Diff(before, state.Of(t, url, js)); !strings.Contains(diff, c.want) {
			t.Errorf("the difference lacks %q:\n%s", c.want, diff)
		}
	}
}
