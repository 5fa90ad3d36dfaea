package doctor_test

import (
	"errors"
	"fmt"
	"go/scanner"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// TestAdviceLeavesTheWritesOfDrawnOutboxesWorking runs the SQL that doctor prints for drawn outboxes, also that of alternatives.
// PostgreSQL decides what works: each write that it took before must work afterwards, unless the caution names that effect.
func TestAdviceLeavesTheWritesOfDrawnOutboxesWorking(t *testing.T) {
	pg, nats := testkit.SharedPostgres(t), testkit.NATS(t)
	databases := map[bool]string{false: pg.PlainDatabase(t), true: pg.PlainDatabase(t)} // by allPublished
	testkit.Exec(t, databases[true], "CREATE PUBLICATION everything FOR ALL TABLES")
	for _, database := range databases {
		testkit.Exec(t, database, "CREATE TYPE few AS ENUM ('1'); CREATE DOMAIN aggregate AS few")
	}

	seeds := testkit.Repeats(32, 240)
	ran := make([][]string, seeds+1)
	var started atomic.Int64
	t.Run("seed", func(t *testing.T) {
		for seed := range seeds {
			t.Run(strconv.Itoa(seed), func(t *testing.T) {
				t.Parallel()
				started.Add(1)
				o := drawOutbox(seed)
				ran[seed] = newTrial(newSetup(t, pg, nats, "drawn"+strconv.Itoa(seed), databases[o.allPublished]), o).followAll()
			})
		}
	})
	if started.Load() < int64(seeds) { // -run has chosen some
		return
	}
	ran[seeds] = featureTrial(newSetup(t, pg, nats, "drawnplace", pg.Database(t))).followAll()

	for _, b := range statementBuilders(t) {
		if !slices.ContainsFunc(slices.Concat(ran...), b.builds.MatchString) {
			t.Errorf("no drawn outbox has led to the statement of %s: %s", b.place, b.builds)
		}
	}
}

// featureTrial has an outbox of features that does not say where they were.
func featureTrial(s *setup) *trial {
	s.exec("CREATE TABLE features (id bigint PRIMARY KEY, version int, geom geometry)")
	s.set("outboxes[0].kind", "feature")
	s.set("outboxes[0].feature", map[string]any{"table": s.get("source.name") + ".features"})
	s.set("outboxes[0].subject", s.get("source.name")+".{collection}.{h3}")
	return newTrial(s, drawnOutbox{layout: "time", nulls: true, columns: [][2]string{
		{"id", "bigserial"},
		{"feature_id", "int DEFAULT 1"},
		{"feature_version", "int DEFAULT 2"},
		{"event_type", "text DEFAULT 'removed'"},
		{"routing_key", "text NOT NULL DEFAULT '871f1d489ffffff'"},
		{"schema_version", "text"},
		{"payload", "jsonb"},
		{"created_at", "timestamptz DEFAULT now()"},
	}})
}

// trial is a set-up with a drawn outbox.
type trial struct {
	*setup
	outbox      drawnOutbox
	owner       *pgx.Conn
	application string // its role
}

func newTrial(s *setup, o drawnOutbox) *trial {
	t := &trial{setup: s, outbox: o, owner: testkit.Connect(s, s.url), application: "app_" + s.get("source.name")}
	s.Logf("%+v", o)
	s.exec("CREATE ROLE " + t.application + "; GRANT USAGE ON SCHEMA app TO " + t.application)
	s.Cleanup(func() {
		s.admin("DROP OWNED BY " + t.application + "; DROP ROLE " + t.application)
	})

	if o.ungranted {
		s.useRole("REPLICATION")
	}
	if o.polls {
		s.set("source.kind", "poll")
	}
	if !o.has("created_at") {
		s.set("outboxes[0].columns.created_at", "")
	}
	if o.due {
		s.set("outboxes[0].due", "due_at")
	}
	t.reset()
	if err := t.write()["an insert"]; err != nil {
		t.Fatalf("the drawn outbox takes no row: %v", err)
	}
	return t
}

// reset creates the outbox anew.
func (t *trial) reset() {
	t.must("DROP TABLE IF EXISTS outbox, history CASCADE; DROP FUNCTION IF EXISTS keep;" + t.outbox.createSQL(t.application))
	t.must(t.outbox.fillSQL())
}

func (t *trial) must(sql string) {
	t.Helper()
	if _, err := t.owner.Exec(t.Context(), sql); err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
}

// write tries the application's inserts, and what a bridge or a relay does with published rows. It returns the result of each, and commits nothing.
func (t *trial) write() map[string]error {
	writes := map[string]string{"a mark": "UPDATE outbox SET published_at = now() WHERE published_at IS NULL", "a delete": "DELETE FROM outbox"}
	for name, insert := range t.outbox.inserts() {
		writes[name] = "SET LOCAL ROLE " + t.application + "; " + insert
	}

	t.must("DISCARD PLANS") // a trigger's old plan would hide the effect of a statement, until another test creates a schema
	results := map[string]error{}
	for name, sql := range writes {
		_, results[name] = t.owner.Exec(t.Context(), "BEGIN; "+sql)
		t.must("ROLLBACK")
	}
	return results
}

// followAll runs doctor, and then its statements about the outbox, which it returns. Those of one check run in their order. The first of a
// check, and each alternative, starts from the drawn outbox.
func (t *trial) followAll() (ran []string) {
	aboutOutbox := regexp.MustCompile(t.get("source.name") + `"?\."?(outbox|part|rest|orders)`)
	check := ""
	for _, finding := range t.runDoctor() {
		hasSQL := slices.ContainsFunc(finding.Fix, func(step doctor.Step) bool { return step.Kind == doctor.SQL })
		if finding.Check == "table" && finding.Level == doctor.Fail && !hasSQL { // the later fixes are for the table after this manual one
			t.Logf("%s: %+v", finding.Seen, finding.Fix)
			return ran
		}
		for _, step := range finding.Fix {
			sql := step.Statement()
			if !aboutOutbox.MatchString(sql) {
				continue
			}
			if finding.Check != check || step.Kind != doctor.SQL {
				t.reset()
			}
			if finding.Check == "table" { // the later fixes, such as a publication, need this one
				t.outbox.unlogged = false
			}
			check = finding.Check
			t.follow(finding, sql)
			ran = append(ran, sql)
		}
	}
	return ran
}

// follow runs one statement of a finding, and compares the writes before and after it.
func (t *trial) follow(finding doctor.Finding, sql string) {
	before := t.write()
	if _, err := t.owner.Exec(t.Context(), sql); err != nil {
		isAnnounced := t.outbox.repeats && pgerr.Code(err) == "23505" && strings.Contains(finding.Caution, "fails if a row breaks")
		if !isAnnounced {
			t.Errorf("the fix of %s fails: %s: %v", finding.Check, sql, err)
		}
		return
	}

	for name, err := range t.write() {
		if err != nil && before[name] == nil && !t.isAnnounced(name, err, finding.Caution) {
			t.Errorf("%s fails after %s: %v\ncaution: %s", name, sql, err, finding.Caution)
		}
	}
}

// isAnnounced reports whether a caution names the reason for which a write has failed. No caution excuses an effect that the definition of the
// outbox itself shows, such as a column that takes NULL.
func (t *trial) isAnnounced(write string, err error, caution string) bool {
	says := func(words string) bool { return strings.Contains(caution, words) }
	switch pgerr.Code(err) {
	case "23505": // unique_violation
		return write == repeatedID && says("writes that break it will fail")
	case "23502": // not_null_violation
		if refusal, _ := errors.AsType[*pgconn.PgError](err); refusal.TableName == "history" {
			return says("trigger needs a value")
		}
		return write == intoLeaf && t.outbox.layout != "plain" && says("directly into a partition or child table")
	case "23514": // check_violation
		return t.outbox.check == "part" && (says("compares it with another time") || says("needs a value"))
	case "42601": // syntax_error: more values than columns
		return t.outbox.history && says("passes on whole rows")
	case "55000": // object_not_in_prerequisite_state
		return t.outbox.allPublished && says("need a replica identity")
	}
	return false
}

// builder is a text in the source that is a part of a statement.
type builder struct {
	place  string
	builds *regexp.Regexp
}

var (
	// changesTable matches what changes a table, its indexes or its sequence.
	changesTable = regexp.MustCompile(`\bADD [A-Za-z]|\b(SET|DROP) (DEFAULT|NOT NULL|LOGGED)|\bCACHE \d|^CREATE (UNIQUE |INDEX|TRIGGER)`)
	// notAboutOutbox matches the statements about publications and feature tables. Each has a fixCase.
	notAboutOutbox = regexp.MustCompile(`ALTER PUBLICATION|^features\.go`)
	verb           = regexp.MustCompile(`%(\[\d])?[sd]`)
)

// statementBuilders returns the places from which doctor has its statements that change an outbox.
func statementBuilders(t *testing.T) (all []builder) {
	var files []string
	for _, pattern := range []string{"*.go", "../capability/*.go", "../../outboxsql/*.go", "../../bridge/polled/*.go", "../../../slot/storage.go"} {
		matches, _ := filepath.Glob(pattern)
		if len(matches) == 0 {
			t.Fatalf("no file matches %s", pattern)
		}
		files = append(files, matches...)
	}

	for _, file := range slices.DeleteFunc(files, func(file string) bool { return strings.HasSuffix(file, "_test.go") }) {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		positions := token.NewFileSet().AddFile(file, -1, len(source))
		var s scanner.Scanner
		s.Init(positions, source, nil, 0)
		for at, kind, literal := s.Scan(); kind != token.EOF; at, kind, literal = s.Scan() {
			text, _ := strconv.Unquote(literal)
			if changesTable.MatchString(text) && !notAboutOutbox.MatchString(file+": "+text) {
				pattern := strings.ReplaceAll(regexp.QuoteMeta(verb.ReplaceAllString(text, "\x00")), "\x00", ".*")
				all = append(all, builder{fmt.Sprintf("%s:%d", file, positions.Line(at)), regexp.MustCompile(pattern)})
			}
		}
	}
	return all
}
