// Package writers_test runs what applications do, in a database with our triggers and in one without. A history fails if:
//
//   - A statement fails, in either database.
//   - The two databases have different events of the application, or different rows in the captured tables.
//   - An aggregate's seq is not in the order of the commits.
//   - A row that has brought its own seq, as in a restore, has another one.
//   - The captured events, applied in order, do not give the rows of their table, and nothing reports a miss.
package writers_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// The seed decides whether the outbox is partitioned, whether row security is on, and in which form the data is dumped and restored.
func TestStatementsWorkAsWithoutOurTriggers(t *testing.T) {
	pg := testkit.Postgres(t, testkit.Conf("max_prepared_transactions", "20"))
	testkit.Exec(t, pg.URL("postgres"), "CREATE ROLE writer")
	program := testkit.Binary(t)
	if path := os.Getenv("PROGRAM"); path != "" {
		program = testkit.ProgramAt(t, path)
	}

	first := numberFromEnv(t, "SEED", 1)
	for n := range numberFromEnv(t, "SEEDS", testkit.Repeats(len(restoreForms), 8*len(restoreForms))) {
		seed := first + n
		t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
			t.Parallel()
			h := &history{
				t: t, pg: pg, program: program, random: rand.New(rand.NewPCG(uint64(seed), 0)),
				isPartitioned: seed%3 == 0, hasPolicies: seed%5 < 2,
			}
			h.begin()
			h.write(testkit.Repeats(6, 12))
			h.restore(restoreForms[seed%len(restoreForms)])
			h.write(2)
			for _, statement := range h.drawTruncations() {
				h.truncate(statement)
				h.write(1)
			}
		})
	}
}

func numberFromEnv(t testing.TB, name string, otherwise int) int {
	t.Helper()
	n, err := strconv.Atoi(cmp.Or(os.Getenv(name), strconv.Itoa(otherwise)))
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}
