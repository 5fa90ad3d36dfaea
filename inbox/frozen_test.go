package inbox_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// The server gets the renewal of the lease, but neither its COMMIT nor the end of the connection.
func TestStandbyTakesOverFromAnInstanceThatFreezesBeforeACommit(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	proxy, proxied := testkit.ProxyURL(t, e.url)
	stop := start(t, e.consumerOn(t, inbox.Pgx(e.pool(t, proxied+unprepared), record), inbox.Config{}))
	e.publish(t, message("a", 1))
	e.waitApplied(t, "a", 1)

	renewal := proxy.CutCommit(testkit.CommitLate, "UPDATE tidegate_inbox.reader SET stream")
	t.Cleanup(renewal.Release)
	testkit.Eventually(t, time.Minute, renewal.Happened, "a renewal is not committed")
	stop()

	start(t, e.consumer(t, inbox.Config{}, record))
	e.publish(t, message("a", 2))
	e.waitApplied(t, "a", 1, 2)
}

// recordWrites adds triggers that record each write to the inbox's tables at its commit, and whether its transaction had no idle timeout.
const recordWrites = `
	CREATE TABLE written (what text, unlimited bool);
	CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
		INSERT INTO written VALUES (TG_OP || ' ' || TG_TABLE_NAME, current_setting('idle_in_transaction_session_timeout') = '0');
		RETURN NULL;
	END $$;
	DO $$ DECLARE name text; BEGIN
		FOR name IN SELECT tablename FROM pg_tables WHERE schemaname = 'tidegate_inbox' LOOP
			EXECUTE format('CREATE CONSTRAINT TRIGGER note AFTER INSERT OR UPDATE OR DELETE ON tidegate_inbox.%I
				INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION note()', name);
		END LOOP;
	END $$`

func TestNoWriteKeepsItsLocksForAFrozenInstance(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	testkit.Exec(t, e.url, "INSERT INTO tidegate_inbox.processed VALUES ('billing', 'old', now() - interval '9 days')")
	testkit.Exec(t, e.url, recordWrites)
	c := e.consumer(t, inbox.Config{KeepIDs: time.Hour}, func(ctx context.Context, tx pgx.Tx, event *inbox.Event) error {
		if event.Version == 1 {
			return errors.New("it fails")
		}
		return record(ctx, tx, event)
	})
	start(t, c)

	e.publish(t, message("a", 1), message("a", 2))
	e.waitTrue(t, "SELECT count(*) = 2 AND max(attempts) > 1 FROM tidegate_inbox.parked")
	if n, err := c.Retry(t.Context()); n != 1 || err != nil {
		t.Fatalf("%d events are retried: %v", n, err)
	}
	failed := testkit.Value[int64](t, e.url, "SELECT min(id) FROM tidegate_inbox.parked")
	if n, err := c.Discard(t.Context(), failed); n != 1 || err != nil {
		t.Fatalf("%d events are discarded: %v", n, err)
	}
	e.waitApplied(t, "a", 2)
	e.waitTrue(t, "SELECT count(*) = 0 FROM tidegate_inbox.processed WHERE msg_id = 'old'")

	e.wantIdleTimeouts(t, "INSERT reader", "UPDATE reader", "INSERT active", "INSERT processed", "DELETE processed", "INSERT parked", "UPDATE parked", "DELETE parked")
}

func TestNoWriteOfABatchKeepsItsLocksForAFrozenInstance(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	testkit.Exec(t, e.url, recordWrites)
	failFirstOfA := func(_ context.Context, events []*inbox.Event, err error) error {
		if events[0].AggregateID == "a" && events[0].Version == 1 {
			return errors.New("it fails")
		}
		return err
	}
	c := e.consumerOn(t, storeOf(t, "pgx batch", e.pool(t, e.url), failFirstOfA), inbox.Config{Attempts: 1})

	drain(t, c, versions(4, "a", "b")...)

	e.waitApplied(t, "b", 1, 2, 3, 4)
	e.waitTrue(t, "SELECT count(*) = 4 FROM tidegate_inbox.parked")
	e.wantIdleTimeouts(t, "INSERT processed", "INSERT parked")
}

// wantIdleTimeouts checks that recordWrites has seen at least the given writes, and none without an idle timeout.
func (e *env) wantIdleTimeouts(t *testing.T, writes ...string) {
	t.Helper()
	written := testkit.Column[string](t, e.url, "SELECT DISTINCT what FROM written")
	for _, want := range writes {
		if !slices.Contains(written, want) {
			t.Errorf("the writes %q lack %s", written, want)
		}
	}
	if unlimited := testkit.Column[string](t, e.url, "SELECT DISTINCT what FROM written WHERE unlimited"); len(unlimited) > 0 {
		t.Errorf("these writes have no idle timeout: %q", unlimited)
	}
}
