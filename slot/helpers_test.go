package slot

import (
	"context"
	"errors"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const patience = 20 * time.Second

// newConfig creates a database with an outbox and a publication, but no slot.
func newConfig(t testing.TB, pg *testkit.PG) Config {
	t.Helper()
	return newConfigIn(t, pg.PlainDatabase(t))
}

func newConfigIn(t testing.TB, u string) Config {
	t.Helper()
	testkit.Exec(t, u, `CREATE TABLE outbox (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, payload text)`)
	name := "slot_" + testkit.Value[string](t, u, `SELECT current_database()`)
	c := Config{URL: u, Slot: name, Publication: "tidegate", Tables: []string{"public.outbox"}}
	if _, err := EnsurePublication(t.Context(), testkit.Connect(t, u), c.Publication, c.Tables, true); err != nil {
		t.Fatal(err)
	}
	return c
}

// newSlot is newConfig with a slot.
func newSlot(t testing.TB, pg *testkit.PG) Config {
	t.Helper()
	c := newConfig(t, pg)
	if _, err := CreateSlot(t.Context(), slotlock.None, c, false); err != nil {
		t.Fatal(err)
	}
	return c
}

// serverVersion returns the server's major version.
func serverVersion(t testing.TB, pg *testkit.PG) int {
	t.Helper()
	return testkit.Value[int](t, pg.URL("postgres"), `SELECT current_setting('server_version_num')::int / 10000`)
}

// withSetting sets one of the server's settings for replication connections only.
func withSetting(t testing.TB, c Config, setting string) Config {
	t.Helper()
	u, err := url.Parse(c.URL)
	if err != nil {
		t.Fatal(err)
	}
	q := u.Query()
	q.Set("options", "-c "+setting)
	u.RawQuery = strings.ReplaceAll(q.Encode(), "+", "%20")
	c.ReplicationURL = u.String()
	return c
}

func insert(t testing.TB, c Config, payloads ...string) {
	t.Helper()
	for _, p := range payloads {
		testkit.Exec(t, c.URL, `INSERT INTO outbox (payload) VALUES ($1)`, p)
	}
}

func confirmedFlush(t testing.TB, c Config) decoder.LSN {
	t.Helper()
	return lsnOf(t, c, `SELECT confirmed_flush_lsn::text FROM pg_replication_slots WHERE slot_name = '`+c.Slot+`'`)
}

func lsnOf(t testing.TB, c Config, query string) decoder.LSN {
	t.Helper()
	lsn, err := decoder.ParseLSN(testkit.Value[string](t, c.URL, query))
	if err != nil {
		t.Fatal(err)
	}
	return lsn
}

const currentLSN = `SELECT pg_current_wal_insert_lsn()::text`

// recorder is a Handler that records what it receives. If confirms is set, it confirms every commit at once.
type recorder struct {
	stream   *Stream
	confirms bool
	full     atomic.Bool

	mu       sync.Mutex
	rows     []string
	sizes    []int
	messages []string
	oversize []*TooLargeError
	commits  int
	// commitEnd is where the last transaction ends. Progress shows that only a moment after the handler has seen it.
	commitEnd decoder.LSN
}

func (rec *recorder) Handle(m *decoder.Message, _ decoder.LSN) error {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	switch m.Kind {
	case decoder.KindInsert:
		data := m.New[1].Data
		rec.rows = append(rec.rows, string(data[:min(len(data), 100)]))
		rec.sizes = append(rec.sizes, len(data))
	case decoder.KindLogical:
		rec.messages = append(rec.messages, string(m.Logical.Prefix)+"="+string(m.Logical.Content))
	case decoder.KindCommit:
		rec.commits++
		rec.commitEnd = m.Commit.EndLSN
		if rec.confirms {
			rec.stream.Confirm(m.Commit.EndLSN)
		}
	}
	return nil
}

func (rec *recorder) Idle(walEnd decoder.LSN) {
	if rec.confirms {
		rec.stream.Confirm(walEnd)
	}
}

func (rec *recorder) Full() bool { return rec.full.Load() }

func (rec *recorder) Flush() {}

func (rec *recorder) got() []string {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	return slices.Clone(rec.rows)
}

func (rec *recorder) lastCommitEnd() decoder.LSN {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	return rec.commitEnd
}

// oversizeRecorder is a recorder that also accepts oversized rows.
type oversizeRecorder struct{ *recorder }

func (rec oversizeRecorder) Oversize(e *TooLargeError) error {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	rec.oversize = append(rec.oversize, e)
	return nil
}

// runningStream is a Stream during Run.
type runningStream struct {
	*Stream
	cancel context.CancelFunc
	done   chan error
}

func connect(t testing.TB, c Config) *Stream {
	t.Helper()
	s, err := Connect(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

func startStream(t testing.TB, c Config) *Stream {
	t.Helper()
	s := connect(t, c)
	if _, err := s.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	return s
}

func launch(t testing.TB, s *Stream, h Handler) *runningStream {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	r := &runningStream{Stream: s, cancel: cancel, done: make(chan error, 1)}
	go func() { r.done <- s.Run(ctx, h) }()
	t.Cleanup(func() {
		cancel()
		s.Close()
	})
	return r
}

// startSession starts a session that passes its messages to rec.
func startSession(t testing.TB, c Config, rec *recorder) *runningStream {
	t.Helper()
	rec.stream = startStream(t, c)
	return launch(t, rec.stream, rec)
}

// wait waits for Run to return, and returns its error.
func (r *runningStream) wait(t testing.TB) error {
	t.Helper()
	select {
	case err := <-r.done:
		return err
	case <-time.After(testkit.Patience(patience)):
		t.Fatal("Run does not return")
		return nil
	}
}

// stop ends Run, and then closes the session cleanly.
func (r *runningStream) stop(t testing.TB) {
	t.Helper()
	r.cancel()
	if err := r.wait(t); !errors.Is(err, context.Canceled) {
		t.Fatalf("Run: %v", err)
	}
	if err := r.Finish(t.Context()); err != nil {
		t.Fatal(err)
	}
}

func awaitRows(t testing.TB, rec *recorder, n int) []string {
	t.Helper()
	testkit.Drain(t, patience, func() int { return n - len(rec.got()) }, "%d rows arrive", n)
	return rec.got()
}

// awaitCommits waits until rec has received n whole transactions, and returns the rows.
func awaitCommits(t testing.TB, rec *recorder, n int) []string {
	t.Helper()
	testkit.Eventually(t, patience, func() bool {
		rec.mu.Lock()
		defer rec.mu.Unlock()
		return rec.commits >= n
	}, "%d transactions arrive", n)
	return rec.got()
}

func wantRows(t testing.TB, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func replaceDatabase(t testing.TB, target, database string) string {
	t.Helper()
	u, err := url.Parse(target)
	if err != nil {
		t.Fatal(err)
	}
	u.Path = "/" + database
	return u.String()
}
