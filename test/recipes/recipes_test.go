// Package recipes_test follows the recipes of the manual and the examples' walk-throughs with real servers. The code, the commands and the
// configurations are those of the pages.
package recipes_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// page is a guide: the text below each heading.
type page map[string]string

// readPage reads a page by its path from the repository's root.
func readPage(t *testing.T, name string) page {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", name))
	if err != nil {
		t.Fatal(err)
	}
	p := page{}
	for _, section := range regexp.MustCompile(`(?m)^##+ `).Split(string(text), -1) {
		heading, rest, _ := strings.Cut(section, "\n")
		p[heading] = rest
	}
	return p
}

// block returns the first code block of a language below a heading.
func (p page) block(t *testing.T, heading, language string) string {
	t.Helper()
	_, text, found := strings.Cut(p[heading], "```"+language+"\n")
	text, _, closed := strings.Cut(text, "```")
	if !found || !closed {
		t.Fatalf("the guide has no %s below %q", language, heading)
	}
	return text
}

// statement matches one SQL statement, in which $$ quotes a body.
var statement = regexp.MustCompile(`(?s)(?:\$\$.*?\$\$|[^;$])*[^;$\s](?:\$\$.*?\$\$|[^;$])*`)

// run executes the SQL below a heading, as psql would: one statement after the other.
func (p page) run(t *testing.T, url, heading string) {
	t.Helper()
	conn := testkit.Connect(t, url)
	text := regexp.MustCompile(`(?m)--.*$`).ReplaceAllString(p.block(t, heading, "sql"), "")
	for _, sql := range statement.FindAllString(text, -1) {
		if _, err := conn.Exec(t.Context(), sql); err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
	}
}

// config returns the configuration below a heading, with the addresses of this test.
func (p page) config(t *testing.T, heading, postgres, nats string) string {
	t.Helper()
	text := p.block(t, heading, "yaml")
	for pattern, address := range map[string]string{`postgres://[^\s}]+`: postgres, `nats://[^\s}]+`: nats} {
		if !regexp.MustCompile(pattern).MatchString(text) {
			t.Fatalf("the configuration below %q has no %s", heading, pattern)
		}
		text = regexp.MustCompile(pattern).ReplaceAllLiteralString(text, strconv.Quote(address))
	}
	return text
}

// writers continuously change orders, each its own, and write an event about each change.
type writers struct {
	url   string
	event string          // SQL with an order and its version
	ctx   context.Context //nolint:containedctx // ends the goroutines, and is not passed on
	end   context.CancelFunc
	group sync.WaitGroup
	done  atomic.Int64
	errs  chan error
}

const (
	writerCount     = 4
	ordersPerWriter = 10
)

var errRolledBack = errors.New("rolled back on purpose")

func startWriters(t *testing.T, url, event string) *writers {
	t.Helper()
	w := &writers{url: url, event: event, errs: make(chan error, writerCount)}
	w.ctx, w.end = context.WithCancel(t.Context())
	for i := range writerCount {
		conn := testkit.Connect(t, url)
		w.group.Go(func() {
			for n := 0; w.ctx.Err() == nil; n++ {
				order := i*ordersPerWriter + n%ordersPerWriter
				err := pgx.BeginFunc(context.WithoutCancel(w.ctx), conn, func(tx pgx.Tx) error {
					if err := w.change(tx, order); err != nil || n%10 != 9 {
						return err
					}
					return errRolledBack
				})
				if err != nil && !errors.Is(err, errRolledBack) {
					w.errs <- err
					return
				}
				w.done.Add(1)
			}
		})
	}
	return w
}

// change writes to the order, and then its event.
func (w *writers) change(tx pgx.Tx, order int) error {
	ctx := context.WithoutCancel(w.ctx)
	var version int
	err := tx.QueryRow(ctx, `INSERT INTO orders (id, version) VALUES ($1, 1)
		ON CONFLICT (id) DO UPDATE SET version = orders.version + 1 RETURNING version`, order).Scan(&version)
	if err == nil && w.event != "" {
		_, err = tx.Exec(ctx, w.event, order, version)
	}
	return err
}

// awaitMore waits until n further transactions have ended.
func (w *writers) awaitMore(t *testing.T, n int64) {
	t.Helper()
	until := w.done.Load() + n
	testkit.Eventually(t, time.Minute, func() bool {
		select {
		case err := <-w.errs:
			t.Fatal(err)
		default:
		}
		return w.done.Load() >= until
	}, "the application writes")
}

func (w *writers) stop(t *testing.T) {
	t.Helper()
	w.end()
	w.group.Wait()
	select {
	case err := <-w.errs:
		t.Fatal(err)
	default:
	}
}

// openTransaction is a transaction that has changed an order and is not committed.
type openTransaction struct {
	w     *writers
	tx    pgx.Tx
	order int
}

func (w *writers) begin(t *testing.T, order int) openTransaction {
	t.Helper()
	tx, err := testkit.Connect(t, w.url).Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := tx.Exec(t.Context(), "INSERT INTO orders (id, version) VALUES ($1, 0)", order); err != nil {
		t.Fatal(err)
	}
	return openTransaction{w, tx, order}
}

// write writes an event.
func (o openTransaction) write(t *testing.T) {
	t.Helper()
	if err := o.w.change(o.tx, o.order); err != nil {
		t.Fatal(err)
	}
}

// commitOnceBlocking commits as soon as another session waits for a lock on the table.
func (o openTransaction) commitOnceBlocking(ctx context.Context, table string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for waiting := 0; waiting == 0; {
		err := o.tx.QueryRow(ctx, "SELECT count(*) FROM pg_locks WHERE NOT granted AND relation = $1::text::regclass", table).Scan(&waiting)
		if err != nil {
			return err
		}
	}
	return o.tx.Commit(ctx)
}

// eventID returns the id of an outbox row, which Debezium and tidegate put into different headers.
func eventID(header nats.Header) string {
	if id := header.Get("Tidegate-Id"); id != "" {
		return id
	}
	return header.Get("id")
}

// lastID returns the id of the last event on a subject, or "" if there is none.
func lastID(t *testing.T, js jetstream.JetStream, stream, subject string) string {
	t.Helper()
	s, err := js.Stream(t.Context(), stream)
	if err != nil {
		t.Fatal(err)
	}
	m, err := s.GetLastMsgForSubject(t.Context(), subject)
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return ""
	}
	if err != nil {
		t.Fatal(err)
	}
	return eventID(m.Header)
}

// messages waits for the first n messages of a stream. The test fails if there are more.
func messages(t *testing.T, js jetstream.JetStream, stream string, n int) (list []jetstream.Msg) {
	t.Helper()
	consumer, err := js.OrderedConsumer(t.Context(), stream, jetstream.OrderedConsumerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	reading, err := consumer.Messages()
	if err != nil {
		t.Fatal(err)
	}
	defer reading.Stop()
	for len(list) < n {
		m, err := reading.Next(jetstream.NextMaxWait(time.Minute))
		if err != nil {
			t.Fatalf("%d of %d messages: %v", len(list), n, err)
		}
		list = append(list, m)
	}
	s, err := js.Stream(t.Context(), stream)
	if err != nil {
		t.Fatal(err)
	}
	if stored := s.CachedInfo().State.LastSeq; stored != uint64(n) {
		t.Errorf("stream %s has %d messages, not %d", stream, stored, n)
	}
	return list
}
