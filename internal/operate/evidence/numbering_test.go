package evidence_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/operate/evidence"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// scheme returns the numbers that a transaction gives to its events. last is the aggregate's last number.
type scheme func(random *rand.Rand, last, events int) []int

func counting(from, events int) (numbers []int) {
	for i := range events {
		numbers = append(numbers, from+i)
	}
	return numbers
}

func repeating(number, events int) (numbers []int) {
	for range events {
		numbers = append(numbers, number)
	}
	return numbers
}

var versions = map[string]scheme{
	"one for each event":       func(_ *rand.Rand, last, events int) []int { return counting(last+1, events) },
	"one for each transaction": func(_ *rand.Rand, last, events int) []int { return repeating(last+1, events) },
	"with gaps and stays":      func(r *rand.Rand, last, events int) []int { return repeating(last+r.IntN(3), events) },
	"created again at times": func(r *rand.Rand, last, events int) []int {
		if r.IntN(60) == 0 {
			last = 0
		}
		return counting(last+1, events)
	},
}

var others = map[string]scheme{
	"within the transaction": func(_ *rand.Rand, _, events int) []int { return counting(0, events) },
	"constant":               func(_ *rand.Rand, _, events int) []int { return repeating(1, events) },
	"of the payload's type":  func(r *rand.Rand, _, events int) []int { return repeating(1+r.IntN(3), events) },
}

// TestOnlyNumbersThatAreNoVersionAreDoubted draws histories for each scheme. The table may have a counter, times may be coarse or out of
// order, and a relay may have updated the rows in any order.
func TestOnlyNumbersThatAreNoVersionAreDoubted(t *testing.T) {
	conn := testkit.Connect(t, testkit.SharedPostgres(t).PlainDatabase(t))
	for isVersion, schemes := range map[bool]map[string]scheme{true: versions, false: others} {
		for name, numbers := range schemes {
			for seed := range uint64(8) {
				writeHistory(t, conn, seed, numbers)
				table, err := evidence.Open(t.Context(), conn, "public.outbox")
				if err != nil {
					t.Fatal(err)
				}

				n, err := table.Numbering(t.Context(), "number", evidence.Aggregate{ID: "boat", Created: "created_at"})
				if err != nil || (n.Doubt() == "") != isVersion {
					t.Errorf("%s, seed %d: %+v, %q, %v", name, seed, n, n.Doubt(), err)
				}
			}
		}
	}
}

// writeHistory creates the outbox anew. The three bits of seed choose its kind.
func writeHistory(t *testing.T, conn *pgx.Conn, seed uint64, numbers scheme) {
	t.Helper()
	random := rand.New(rand.NewPCG(seed, 0))
	id := []string{"bigserial", "uuid DEFAULT gen_random_uuid()"}[seed&1]
	precision := []int{6, 0}[seed>>1&1]
	statements := []string{
		"SET synchronous_commit = off; DROP TABLE IF EXISTS outbox",
		fmt.Sprintf("CREATE TABLE outbox (id %s PRIMARY KEY, boat int, number int, created_at timestamp(%d), sent boolean)", id, precision),
	}

	last := map[int]int{}
	for i := range 60 {
		boat := random.IntN(6)
		began := 0.3*float64(i) - 0.8*random.Float64() // it may have begun before the one that had the lock first
		var rows []string
		for _, last[boat] = range numbers(random, last[boat], 1+random.IntN(3)) {
			rows = append(rows, fmt.Sprintf("(%d, %d, timestamp '2026-01-15' + interval '%f s')", boat, last[boat], began))
		}
		statements = append(statements, "INSERT INTO outbox (boat, number, created_at) VALUES "+strings.Join(rows, ", "))
	}
	for range 5 * (seed >> 2) {
		statements = append(statements, fmt.Sprintf("UPDATE outbox SET sent = true WHERE (boat + number) %% 5 = %d", random.IntN(5)))
	}

	if _, err := conn.Exec(t.Context(), "BEGIN; "+strings.Join(statements, "; COMMIT; BEGIN; ")+"; COMMIT"); err != nil {
		t.Fatal(err)
	}
}
