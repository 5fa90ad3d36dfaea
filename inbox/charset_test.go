package inbox_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/natstest"
)

func encodedEnv(t *testing.T, encoding, client string) *env {
	t.Helper()
	url := testkit.SharedPostgres(t).EncodedDatabase(t, encoding)
	testkit.Exec(t, url, `DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET client_encoding = `+client+`', current_database()); END $$`)
	return newEnvIn(t, url, natstest.Start(t, nil), jetstream.StreamConfig{})
}

// Every event is parked, and must come back as it was published: once, in order, and not past its table's marker.
func TestAnyTextIsParkedAndAppliedInAnyEncoding(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	for i, encodings := range []string{
		"LATIN1 UTF8", "WIN1252 UTF8", "LATIN1 DEFAULT", "WIN1252 DEFAULT", "SQL_ASCII UTF8", "SQL_ASCII DEFAULT", "EUC_JP DEFAULT", "UTF8 DEFAULT",
	} {
		t.Run(encodings, func(t *testing.T) {
			t.Parallel()
			encoding, client, _ := strings.Cut(encodings, " ")
			if encoding == "LATIN1" || encodings == "SQL_ASCII UTF8" {
				testkit.Long(t)
			}
			e := encodedEnv(t, encoding, client)
			published, aggregates := map[string]*nats.Msg{}, []string{"Łódź", "Żódź", "%C5%81%C3%B3d%C5%BA-", "Fähre", "€", "a\u2028", "F\xe4hre", "F\xf6hre"}
			publish := func(m *nats.Msg) {
				id := strings.Replace(m.Header.Get(nats.MsgIdHdr), "public.outbox", "public.łodzie", 1)
				m.Header.Set(nats.MsgIdHdr, id)
				m.Header.Set("Note", "Łódź \x00 \xff \u2029 \\u2028 100%")
				published[id] = m
				e.publish(t, m)
			}
			for version := 1; version <= 3; version++ {
				for _, aggregate := range aggregates {
					publish(message(aggregate, version))
				}
			}
			marker := message("marker", 1)
			marker.Header.Set("Tidegate-Marker", "truncated")
			publish(marker)
			// An earlier release has applied this one.
			if _, err := e.pool(t, e.url).Exec(t.Context(), "INSERT INTO tidegate_inbox.processed VALUES ('billing', $1)", "app/public.outbox/Fähre-9"); err != nil {
				t.Fatal(err)
			}
			e.publish(t, message("Fähre", 9))

			var works atomic.Bool
			handle := func(ctx context.Context, tx pgx.Tx, ev *inbox.Event) error {
				m := published[ev.ID]
				if m == nil || ev.Subject != m.Subject || !reflect.DeepEqual(ev.Header["Note"], m.Header["Note"]) || len(ev.Header) != len(m.Header) {
					t.Errorf("the handler gets %q on %q with %q", ev.ID, ev.Subject, ev.Header)
				}
				if !works.Load() && ev.Marker == "" {
					return errors.New("no berth in Łódź \u2028")
				}
				_, err := tx.Exec(ctx, "INSERT INTO effect (aggregate, version) VALUES ($1, $2)", fmt.Sprintf("%+q", ev.AggregateID), ev.Version)
				return err
			}
			store := inbox.Pgx(e.pool(t, e.url), handle)
			if i%2 == 1 {
				store = inbox.PgxBatch(e.pool(t, e.url), func(ctx context.Context, tx pgx.Tx, events []*inbox.Event) (err error) {
					for _, ev := range events {
						err = errors.Join(err, handle(ctx, tx, ev))
					}
					return err
				})
			}
			cfg := inbox.Config{Attempts: 2, DiscardStale: true, Partitions: i % 3, Subjects: []string{"outbox.order.*", "outbox.Łódź"}}
			c := e.consumerOn(t, store, cfg)
			stop := start(t, c)
			testkit.Eventually(t, 20*time.Second, func() bool {
				return testkit.Value[bool](t, e.url, fmt.Sprintf("SELECT count(*) = %d AND sum(attempts) = %d FROM tidegate_inbox.parked", len(published), 2*len(aggregates)))
			}, "all events are parked or wait")
			stop()

			works.Store(true)
			testkit.Exec(t, e.url, "UPDATE tidegate_inbox.reader SET seq = 0, seen = 0, stored = 0") // everything comes again
			c = e.consumerOn(t, store, cfg)
			c.SetExpiry(time.Minute) // after a lost lease, it would count the duplicates again
			if n, err := c.Retry(t.Context()); n != len(aggregates) || err != nil {
				t.Fatalf("retried %d events: %v", n, err)
			}
			start(t, c)
			testkit.Eventually(t, 20*time.Second, func() bool {
				return e.effects(t) == len(published) && c.Stats().Duplicates == uint64(len(published)+1)
			}, "all events are applied once")
			got := testkit.Column[string](t, e.url, "SELECT string_agg(version::text, '' ORDER BY n) FROM effect GROUP BY aggregate ORDER BY max(n)")
			if want := strings.Repeat("123 ", len(aggregates)) + "1"; strings.Join(got, " ") != want {
				t.Errorf("versions %q, want %s", got, want)
			}
		})
	}
}

func TestNameOutsideTheEncodingIsRefused(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Patience(time.Minute))
	defer cancel()
	err := encodedEnv(t, "LATIN1", "UTF8").consumer(t, inbox.Config{Name: "Łódź"}, record).Run(ctx)
	if err == nil || !strings.Contains(err.Error(), "Config.Name") {
		t.Errorf("got %v", err)
	}
}
