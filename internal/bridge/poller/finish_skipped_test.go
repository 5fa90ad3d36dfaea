package poller

import (
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

func TestAMarkThatIsSkippedWithoutAnErrorIsRefused(t *testing.T) {
	t.Parallel()
	trigger := func(on, body string) string {
		return "CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN " + body + "; END';" +
			"CREATE TRIGGER g BEFORE " + on + " ON outbox FOR EACH ROW EXECUTE FUNCTION f()"
	}
	const deletes = "poll: {published: delete}"
	for name, c := range map[string]struct {
		setup, poll string
		refused     bool
	}{
		"a trigger returns NULL":       {setup: trigger("UPDATE", "RETURN NULL"), refused: true},
		"a trigger returns OLD":        {setup: trigger("UPDATE", "RETURN OLD"), refused: true},
		"a trigger skips one row":      {setup: trigger("UPDATE", "IF OLD.seq = 2 THEN RETURN OLD; END IF; RETURN NEW"), refused: true},
		"a trigger skips the deletion": {setup: trigger("DELETE", "RETURN NULL"), poll: deletes, refused: true},
		"a rule does nothing":          {setup: "CREATE RULE r AS ON UPDATE TO outbox DO INSTEAD NOTHING", refused: true},

		"a trigger sets other columns":  {setup: trigger("UPDATE", "NEW.due = now(); NEW.payload = NULL; RETURN NEW")},
		"a trigger removes the row":     {setup: trigger("UPDATE", "DELETE FROM public.outbox WHERE seq = OLD.seq; RETURN NULL")},
		"a trigger allows the deletion": {setup: trigger("DELETE", "RETURN OLD"), poll: deletes},
		"a rule protects the payload":   {setup: "CREATE RULE r AS ON UPDATE TO outbox WHERE NEW.payload <> OLD.payload DO INSTEAD NOTHING"},
		"a rule notifies":               {setup: "CREATE RULE r AS ON UPDATE TO outbox DO ALSO NOTIFY marked"},
		"the mark moves the row to another partition": {setup: `ALTER TABLE outbox RENAME TO plain;
			CREATE TABLE outbox (LIKE plain INCLUDING DEFAULTS) PARTITION BY LIST ((published_at IS NULL));
			CREATE TABLE pending PARTITION OF outbox FOR VALUES IN (true); CREATE TABLE done PARTITION OF outbox DEFAULT`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newStepped(t)
			s.settings = c.poll
			s.exec(c.setup)
			p := s.open(bySequence)
			for range 2 { // the second batch knows what the first has found out about the table
				s.insert("a", 1)
				s.insert("a", 1)
				p.tables[0].floor.reset()
				_, _, err := p.chores.poll(t.Context(), p.tables[0])
				if isRefusedMark(err) != c.refused || !c.refused && (err != nil || len(s.pending()) > 0) {
					t.Fatalf("the batch ends with %v, and leaves the rows %v pending", err, s.pending())
				}
				s.must(p.db.rollback(t.Context()))
			}
			s.wantStored(map[string][]int{"a": {1, 2, 3, 4}})
		})
	}
}

func TestOnlyAnotherServersFailureStaysWithOneOutbox(t *testing.T) {
	for name, c := range map[string]struct {
		err  pgconn.PgError
		want bool
	}{
		"a foreign server is unreachable": {pgconn.PgError{SeverityUnlocalized: "ERROR", Code: "08001"}, true},
		"a foreign server is read-only":   {pgconn.PgError{SeverityUnlocalized: "ERROR", Code: "25006", Where: "remote SQL command"}, true},
		"this server is read-only":        {pgconn.PgError{SeverityUnlocalized: "ERROR", Code: "25006"}, false},
		"this server stops":               {pgconn.PgError{SeverityUnlocalized: "FATAL", Code: "57P01", Where: "a function"}, false},
		"a pooler has no server":          {pgconn.PgError{SeverityUnlocalized: "ERROR", Code: "08P01"}, false},
	} {
		if got := concernsOneOutbox(&c.err); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
