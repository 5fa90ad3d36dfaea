package outbox_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/outbox"
)

// changeTables creates the application's tables. The table changes has one row for each version of an order and of a feature.
const changeTables = `CREATE TABLE orders (id int PRIMARY KEY, version int NOT NULL);
	CREATE TABLE changes (kind text, id int, version int, PRIMARY KEY (kind, id, version));
	INSERT INTO orders SELECT n, 0 FROM generate_series(0, 4) n;
	INSERT INTO features (id, version, geom) SELECT n, 0, ST_SetSRID(ST_MakePoint(n, 0), 4326) FROM generate_series(0, 4) n`

// checkEvents checks that both outboxes have exactly one event for each committed change. The events of an aggregate must be in the order of its
// changes, and a feature's previous place must be where the event before it left the feature.
func checkEvents(t *testing.T, url string) {
	t.Helper()
	const compare = `WITH events AS (
			SELECT 'order' AS kind, aggregate_id::int AS id, aggregate_version::int AS version, seq, true AS place_ok FROM outbox
			UNION ALL
			SELECT 'feature', feature_id, feature_version, seq, previous_place[3] = feature_version - 1 FROM feature_outbox),
		numbered AS (SELECT *, row_number() OVER (PARTITION BY kind, id ORDER BY seq) AS n FROM events)
		SELECT format('%s %s version %s: event %s, change %s', kind, id, version, e.n, c.id IS NOT NULL)
		  FROM numbered e FULL JOIN changes c USING (kind, id, version)
		 WHERE c.id IS NULL OR e.n IS DISTINCT FROM version OR NOT place_ok`
	for _, wrong := range testkit.Column[string](t, url, compare) {
		t.Error(wrong)
	}
}

// change writes a new version of order n, and of a feature that two orders share, each with its event. Its last step is end, which may fail or
// panic.
func change(ctx context.Context, tx any, n int, end func() error) error {
	row := func(query string, args ...any) interface{ Scan(...any) error } {
		if tx, ok := tx.(pgx.Tx); ok {
			return tx.QueryRow(ctx, query, args...)
		}
		return tx.(*sql.Tx).QueryRowContext(ctx, query, args...)
	}
	var version int64
	const changeOrder = `WITH changed AS (UPDATE orders SET version = version + 1 WHERE id = $1 RETURNING id, version)
		INSERT INTO changes SELECT 'order', id, version FROM changed RETURNING version`
	if err := row(changeOrder, n).Scan(&version); err != nil {
		return err
	}
	event := outbox.Event{AggregateType: "order", AggregateID: fmt.Sprint(n), Type: "OrderChanged", AggregateVersion: version, Payload: version}
	if err := outbox.Write(ctx, tx, event); err != nil {
		return err
	}
	return outbox.WriteFeature(ctx, tx, &outbox.Feature{ID: n / 2, Type: "moved"}, func() error {
		const move = `WITH changed AS (UPDATE features SET version = version + 1, geom = ST_Translate(geom, 0, 1) WHERE id = $1 RETURNING id, version)
			INSERT INTO changes SELECT 'feature', id, version FROM changed RETURNING version`
		return errors.Join(row(move, n/2).Scan(&version), end())
	})
}

var errApplication = errors.New("error of the application")

// TestEventsMatchCommittedChanges runs random transactions and savepoints. Some are committed, some are rolled back after an error or a panic.
func TestEventsMatchCommittedChanges(t *testing.T) {
	t.Parallel()
	url := database(t)
	testkit.Exec(t, url, changeTables)
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	rounds := testkit.Repeats(60, 400)
	var writers sync.WaitGroup
	for w := range uint64(4) {
		dice := rand.New(rand.NewPCG(seed, w))
		conn := testkit.Connect(t, url)
		db := stdlib.OpenDB(*conn.Config())
		defer db.Close()
		writers.Go(func() {
			for range rounds {
				n, end := dice.IntN(5), randomEnd(dice)
				err := catchPanic(func() error {
					if w%2 == 0 {
						return pgx.BeginFunc(t.Context(), conn, func(tx pgx.Tx) error { return nested(t.Context(), tx, n, randomEnd(dice), end) })
					}
					return viaSQL(t.Context(), db, func(tx *sql.Tx) error { return change(t.Context(), tx, n, end) })
				})
				if err != nil && !errors.Is(err, errApplication) {
					t.Errorf("writer %d: %v", w, err)
					return
				}
			}
		})
	}
	writers.Wait()
	checkEvents(t, url)
	if n := testkit.Value[int](t, url, "SELECT count(*)::int FROM changes"); n < rounds {
		t.Errorf("only %d changes were committed", n)
	}
}

// nested changes an aggregate three times, the second time in a savepoint. inner ends the savepoint, and end the transaction.
func nested(ctx context.Context, tx pgx.Tx, n int, inner, end func() error) error {
	if err := change(ctx, tx, n, succeed); err != nil {
		return err
	}
	err := catchPanic(func() error {
		return pgx.BeginFunc(ctx, tx, func(savepoint pgx.Tx) error { return change(ctx, savepoint, n, inner) })
	})
	if err != nil && !errors.Is(err, errApplication) {
		return err
	}
	return change(ctx, tx, n, end)
}

func succeed() error { return nil }

// randomEnd returns a function that succeeds, fails or panics.
func randomEnd(dice *rand.Rand) func() error {
	switch dice.IntN(4) {
	case 0:
		return func() error { return errApplication }
	case 1:
		return func() error { panic(errApplication) }
	}
	return succeed
}

// catchPanic runs fn and returns its error, or the error with which it panics. Web servers recover from a panic in the same way.
func catchPanic(fn func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = p.(error)
		}
	}()
	return fn()
}

func viaSQL(ctx context.Context, db *sql.DB, fn func(tx *sql.Tx) error) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := fn(tx); err != nil {
		return err
	}
	return tx.Commit()
}

// terminator is a pgx tracer that counts statement boundaries: before and after each statement. At boundary number at, it terminates the
// session.
type terminator struct {
	admin *pgx.Conn
	at, n int
	err   error // of the termination
}

func (k *terminator) TraceQueryStart(ctx context.Context, conn *pgx.Conn, _ pgx.TraceQueryStartData) context.Context {
	k.count(conn)
	return ctx
}

func (k *terminator) TraceQueryEnd(_ context.Context, conn *pgx.Conn, _ pgx.TraceQueryEndData) {
	k.count(conn)
}

func (k *terminator) count(conn *pgx.Conn) {
	if k.n++; k.n == k.at {
		ctx, pid := context.Background(), conn.PgConn().PID()
		_, k.err = k.admin.Exec(ctx, "SELECT pg_terminate_backend($1)", pid)
		for alive := true; alive && k.err == nil; {
			k.err = k.admin.QueryRow(ctx, "SELECT EXISTS (SELECT FROM pg_stat_activity WHERE pid = $1)", pid).Scan(&alive)
		}
	}
}

func TestEventsMatchChangesAfterASessionIsTerminated(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	url := database(t)
	testkit.Exec(t, url, changeTables)
	for _, driver := range []string{"pgx", "database/sql"} {
		k := &terminator{admin: testkit.Connect(t, url)}
		for k.at = 1; k.n >= k.at-1; k.at++ {
			k.n = 0
			config, err := pgx.ParseConfig(url)
			if err != nil {
				t.Fatal(err)
			}
			config.Tracer = k
			if driver == "pgx" {
				var conn *pgx.Conn
				if conn, err = pgx.ConnectConfig(t.Context(), config); err != nil {
					t.Fatal(err)
				}
				err = pgx.BeginFunc(t.Context(), conn, func(tx pgx.Tx) error { return change(t.Context(), tx, 1, succeed) })
				conn.Close(t.Context())
			} else {
				db := stdlib.OpenDB(*config)
				err = viaSQL(t.Context(), db, func(tx *sql.Tx) error { return change(t.Context(), tx, 1, succeed) })
				db.Close()
			}
			if k.err != nil {
				t.Fatal(k.err)
			}
			if (err == nil) != (k.n <= k.at) {
				t.Errorf("%s, terminated at statement boundary %d of %d: %v", driver, k.at, k.n, err)
			}
			checkEvents(t, url)
		}
		t.Logf("%s: terminated at each of %d statement boundaries", driver, k.at-2)
	}
}

// writerURL is set in the processes that TestEventsMatchChangesAfterAProcessIsKilled starts. They write events until they are killed.
const writerURL = "OUTBOX_TEST_WRITER_URL"

func TestMain(m *testing.M) {
	if url := os.Getenv(writerURL); url != "" {
		fmt.Println(writeForever(url))
		return
	}
	testkit.Main(m)
}

func writeForever(url string) error {
	failed := make(chan error)
	for n := range 4 {
		go func() {
			ctx := context.Background()
			conn, err := pgx.Connect(ctx, url)
			for err == nil {
				err = pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error { return change(ctx, tx, n, succeed) })
			}
			failed <- err
		}()
	}
	return <-failed
}

func TestEventsMatchChangesAfterAProcessIsKilled(t *testing.T) {
	t.Parallel()
	url := database(t)
	testkit.Exec(t, url, changeTables)
	rounds := testkit.Repeats(3, 20)
	for round := range rounds {
		cmd := exec.Command(os.Args[0])
		cmd.Env = append(os.Environ(), writerURL+"="+url)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		before := testkit.Value[int](t, url, "SELECT count(*)::int FROM changes")
		testkit.Eventually(t, time.Minute, func() bool {
			return testkit.Value[int](t, url, "SELECT count(*)::int FROM changes") > before+20
		}, "the process has written more than 20 changes")
		if err := cmd.Process.Kill(); err != nil {
			t.Errorf("round %d: %v", round, err)
		}
		cmd.Wait()
		testkit.Eventually(t, time.Minute, func() bool {
			return testkit.Value[int](t, url, "SELECT count(*)::int FROM pg_stat_activity WHERE state <> 'idle' AND datname = current_database() AND pid <> pg_backend_pid()") == 0
		}, "the server has ended the sessions")
		checkEvents(t, url)
	}
}
