package detect_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// The states in which a made-up relay leaves its rows. Each is the id of one row, and ten more that of another.
const (
	sent = iota + 1
	givenUp
	fresh
	retried // it has failed once, and is pending
	notDue
)

// oldRelay is a made-up outbox, and what its relay means by the columns.
type oldRelay struct {
	columns []string                  // their definitions
	values  map[int]map[string]string // by state: SQL for the columns that differ from their defaults
	pending []string                  // the terms of the relay's query
	isSent  string                    // the condition of a row that it has sent; "": it deletes them
	before  string                    // SQL to run first
}

func (r *oldRelay) set(column, value string, states ...int) {
	for _, state := range states {
		if r.values[state] != nil {
			r.values[state][column] = value
		}
	}
}

func pick[T any](rng *rand.Rand, values ...T) T { return values[rng.IntN(len(values))] }

func makeUpRelay(rng *rand.Rand) *oldRelay {
	r := &oldRelay{values: map[int]map[string]string{sent: {}, givenUp: {}, fresh: {}, retried: {}, notDue: {}}}
	style := pick(rng, "time", "flag", "word", "word", "number", "number", "deletes")
	if style == "word" || style == "number" {
		r.addStatus(rng, style)
	} else {
		r.addMark(rng, style)
	}
	if rng.IntN(2) == 0 {
		errors := pick(rng, "last_error text", "error_count int NOT NULL DEFAULT 0", "retries int NOT NULL DEFAULT 0")
		r.columns = append(r.columns, errors)
		r.set(strings.Fields(errors)[0], "'1'", retried, givenUp)
	}
	if rng.IntN(3) == 0 {
		due := pick(rng, "available_at", "send_after", "scheduled_for", "not_before", "run_at")
		r.columns = append(r.columns, due+pick(rng, " timestamptz", " timestamp NOT NULL DEFAULT now()"))
		r.set(due, "now() + interval '7 days'", notDue)
	} else {
		delete(r.values, notDue)
	}
	if rng.IntN(3) == 0 { // a lock, which a stopped relay may have left
		r.columns = append(r.columns, "locked_at timestamptz")
		r.set("locked_at", "now()", retried)
		r.pending = append(r.pending, pick(rng, "true", "locked_at IS NULL"))
	}
	if r.isSent == "" {
		delete(r.values, sent)
	}
	return r
}

func (r *oldRelay) addMark(rng *rand.Rand, style string) {
	switch name := pick(rng, "processed", "sent", "published", "gesendet"); style {
	case "time":
		r.columns, r.pending, r.isSent = []string{name + "_at timestamptz"}, []string{name + "_at IS NULL"}, name+"_at IS NOT NULL"
		r.set(name+"_at", "now()", sent)
	case "flag":
		r.columns, r.pending, r.isSent = []string{name + " boolean NOT NULL DEFAULT false"}, []string{pick(rng, "NOT "+name, name+" = false")}, name
		r.set(name, "true", sent)
	}
	switch name := pick(rng, "", "dead_at", "abandoned_at", "failed_at", "discarded", "attempts"); {
	case name == "":
		delete(r.values, givenUp)
	case name == "attempts":
		r.columns, r.pending = append(r.columns, "attempts int NOT NULL DEFAULT 0"), append(r.pending, "attempts < 5")
		r.set(name, "1", retried, sent)
		r.set(name, "5", givenUp)
	case strings.HasSuffix(name, "_at"):
		r.columns, r.pending = append(r.columns, name+" timestamptz"), append(r.pending, name+" IS NULL")
		r.set(name, "now()", givenUp)
	default:
		r.columns, r.pending = append(r.columns, name+" boolean DEFAULT false"), append(r.pending, name+" IS NOT TRUE")
		r.set(name, "true", givenUp)
	}
}

func (r *oldRelay) addStatus(rng *rand.Rand, style string) {
	name := pick(rng, "status", "state")
	typ, v := "text", pick(rng, [3]string{"pending", "sent", "failed"}, [3]string{"NEW", "COMPLETED", "DEAD"}, [3]string{"offen", "fertig", "kaputt"}, [3]string{"P", "S", "F"})
	if style == "number" {
		typ, v = "smallint", pick(rng, [3]string{"0", "1", "2"}, [3]string{"0", "2", "1"}, [3]string{"1", "2", "3"}, [3]string{"0", "3", "9"})
	}
	allowed := []string{"'" + v[0] + "'", "'" + v[2] + "'"}
	if rng.IntN(5) > 0 {
		allowed, r.isSent = append(allowed, "'"+v[1]+"'"), name+" = '"+v[1]+"'"
	}
	slices.Sort(allowed)
	check := ""
	switch rng.IntN(3) {
	case 0:
		check = " CHECK (" + name + " IN (" + strings.Join(allowed, ", ") + "))"
	case 1:
		if style == "word" {
			typ, r.before = "progress", "CREATE TYPE progress AS ENUM ("+strings.Join(allowed, ", ")+");"
		}
	}
	r.columns, r.pending = []string{name + " " + typ + " NOT NULL" + pick(rng, "", " DEFAULT '"+v[0]+"'") + check}, []string{name + " = '" + v[0] + "'"}
	r.set(name, "'"+v[0]+"'", fresh, retried, notDue)
	r.set(name, "'"+v[1]+"'", sent)
	r.set(name, "'"+v[2]+"'", givenUp)
	switch n := rng.IntN(3); {
	case n == 0 && r.isSent != "":
		r.columns = append(r.columns, "sent_at timestamptz")
		r.set("sent_at", "now()", sent)
	case n == 1 && r.isSent != "": // the time of the last attempt
		r.columns = append(r.columns, "processed_at timestamptz")
		r.set("processed_at", "now()", sent, retried, givenUp)
	}
}

func (r *oldRelay) create(indexed bool) string {
	sql := r.before + "CREATE TABLE outbox (" + strings.Join(append([]string{"id bigserial PRIMARY KEY, event_type text NOT NULL DEFAULT 'Paid', payload jsonb"}, r.columns...), ", ") + ");"
	if indexed && len(r.pending) > 0 {
		sql += "CREATE INDEX ON outbox (id) WHERE " + strings.Join(r.pending, " AND ") + ";"
	}
	return sql
}

func (r *oldRelay) insert(offset int, states ...int) (sql string) {
	for _, state := range states {
		if r.values[state] != nil {
			names, values := "id", fmt.Sprint(state+offset)
			for name, value := range r.values[state] {
				names, values = names+", "+name, values+", "+value
			}
			sql += "INSERT INTO outbox (" + names + ") VALUES (" + values + ");"
		}
	}
	return sql
}

// judge returns what the configuration for a find does differently from the old relay, or "".
func (r *oldRelay) judge(t *testing.T, conn *pgx.Conn, f detect.Find, polls bool) string {
	t.Helper()
	cfg, _, err := config.Load(config.Options{Text: draftText(t, []detect.Find{f}, polls), Environ: []string{"TIDEGATE_POSTGRES_URL=postgres://localhost/app"}})
	if err != nil {
		return err.Error()
	}
	tx, err := conn.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(t.Context())
	opened, err := outboxsql.Open(t.Context(), tx, source.SpecOf(cfg, &cfg.Outboxes[0]))
	if err != nil {
		return err.Error()
	}
	states := func(where string) (ids []int) {
		if err := tx.QueryRow(t.Context(), "SELECT ARRAY(SELECT DISTINCT id % 10 FROM outbox AS t WHERE "+where+" ORDER BY 1)", pgx.QueryExecModeExec).Scan(&ids); err != nil {
			t.Fatal(err)
		}
		return ids
	}
	want, due := []int{fresh, retried}, outboxsql.And(opened.Unpublished(), opened.Times().IsDue())
	if !polls && r.values[notDue] != nil { // init asks about that
		want = append(want, notDue)
	}
	if got := states(due); !slices.Equal(got, want) {
		return fmt.Sprintf("publishes the rows in the states %v, want %v", got, want)
	}
	if !polls {
		return ""
	}
	if _, err := tx.Exec(t.Context(), opened.Finish()+" WHERE "+due); err != nil {
		return err.Error()
	}
	left, marked := states(fmt.Sprintf("id %% 10 IN (%d, %d)", fresh, retried)), []int(nil)
	if r.isSent != "" {
		marked = states(fmt.Sprintf("id %% 10 <> %d AND %s", sent, r.isSent))
	}
	if r.isSent == "" && len(left) > 0 || r.isSent != "" && !slices.Equal(marked, want) {
		return fmt.Sprintf("polling does not leave the rows as the relay does: %s", opened.Finish())
	}
	return ""
}

func draftText(t *testing.T, finds []detect.Find, polls bool) string {
	t.Helper()
	var text strings.Builder
	if err := accepted(detect.Draft(finds, nil, polls)).Write(&text); err != nil {
		t.Fatal(err)
	}
	return text.String()
}

// TestMadeUpRelaysAreFollowedOrAskedAbout lets init see all rows of a made-up outbox, only the sent ones, or none. Without a question,
// its file must select and mark the rows as the relay does.
func TestMadeUpRelaysAreFollowedOrAskedAbout(t *testing.T) {
	t.Parallel()
	conn := testkit.Connect(t, testkit.SharedPostgres(t).PlainDatabase(t))
	relays := testkit.Repeats(40, 150)
	decided, answerable, asked := 0, 0, 0
	for seed := range uint64(relays) {
		rng := rand.New(rand.NewPCG(seed, 39))
		r := makeUpRelay(rng)
		all := []int{sent, givenUp, fresh, retried, notDue}
		seen := pick(rng, all, all, []int{sent}, nil)
		indexed := rng.IntN(3) == 0
		if !indexed && len(seen) < len(all) && slices.Contains(r.pending, "attempts < 5") { // nothing can show a limit that no row has reached
			delete(r.values, givenUp)
		}
		sql := r.create(indexed) + r.insert(0, seen...)
		finds, _ := search(t, conn, "DROP TABLE IF EXISTS outbox; DROP TYPE IF EXISTS progress;"+sql)
		if _, err := conn.Exec(t.Context(), r.insert(10, all...)); err != nil || len(finds) != 1 {
			t.Fatalf("seed %d: %d outboxes, %v: %s", seed, len(finds), err, sql)
		}
		for _, polls := range []bool{false, true} {
			f := finds[0].For(polls)
			wrong := r.judge(t, conn, f, polls)
			switch {
			case len(f.Questions) == 0 && wrong != "":
				t.Errorf("seed %d, polling %t: %s\n%s\n%s", seed, polls, wrong, sql, config.InlineYAML(f.Keys))
			case len(f.Questions) == 0:
				decided++
			case !strings.Contains(wrong, "is a question"):
				t.Errorf("seed %d: a file with a question is not refused for it: %s", seed, wrong)
			default:
				if asked++; slices.ContainsFunc(answered(f), func(f detect.Find) bool { return r.judge(t, conn, f, polls) == "" }) {
					answerable++
				}
			}
		}
	}
	t.Logf("%d decided, %d asked, and for %d of those the right answer is offered", decided, asked, answerable)
	if decided < relays || 2*answerable < asked {
		t.Error("too many questions, or too few with the right answer")
	}
}

// answered returns the find with every combination of answers.
func answered(f detect.Find) (all []detect.Find) {
	if len(f.Questions) == 0 {
		return []detect.Find{f}
	}
	for _, a := range f.Questions[0].Answers {
		next := f
		next.Keys = maps.Clone(f.Keys)
		next.Answer(a)
		all = append(all, answered(next)...)
	}
	return all
}
