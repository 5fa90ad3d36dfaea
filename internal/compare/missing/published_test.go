package missing_test

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestAChangeOfStreamOrKeysIsRecordedOnceAndKept(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	s := &setup{t: t, now: testkit.Connect(t, url)}
	testkit.Exec(t, url, `CREATE TABLE outbox AS SELECT n AS id, '' AS aggregate_type, '' AS aggregate_id, '' AS event_type, '' AS payload, `+
		createdAtSQL+` AS created_at FROM generate_series(1, 3) n`)
	table := s.openOutbox()
	next := func(was missing.PublishedAs, stream string) missing.PublishedAs {
		now, err := was.Next(t.Context(), s.now, table, stream)
		s.must(err)
		return now
	}
	first := next(missing.PublishedAs{}, "OUT")
	undated := first
	undated.Keys.Time = outboxsql.KeyColumn{}

	for name, c := range map[string]struct {
		got             missing.PublishedAs
		moved, otherIDs bool
		redated         time.Time
	}{
		"the first record":      {got: first},
		"another stream":        {got: next(first, "FAR"), moved: true},
		"other ids are allowed": {got: next(missing.PublishedAs{OtherIDs: true, RecordDeleted: true}, "OUT"), moved: true, otherIDs: true},
		"created_at is mapped":  {got: next(undated, "OUT"), otherIDs: true, redated: createdAt(3)},
	} {
		if c.got.Moved.IsZero() == c.moved || c.got.OtherIDs != c.otherIDs || !c.got.Redated.Equal(c.redated) {
			t.Errorf("%s: %+v", name, c.got)
		}
		c.got.Unrecorded = false
		if again := next(c.got, c.got.Stream); again != c.got {
			t.Errorf("%s: %+v becomes %+v", name, c.got, again)
		}
	}

	// If the newest time cannot be read, every existing row may have had another id.
	testkit.Exec(t, url, "CREATE ROLE without_privileges")
	defer testkit.Exec(t, url, "DROP ROLE without_privileges")
	_, err := s.now.Exec(t.Context(), "SET ROLE without_privileges")
	s.must(err)
	if got := next(undated, "OUT"); !got.OtherIDs || got.Redated.Before(time.Now().Add(14*time.Hour)) {
		t.Errorf("without the privilege to read: %+v", got)
	}
	_, err = s.now.Exec(t.Context(), "RESET ROLE; TRUNCATE outbox")
	s.must(err)

	// No row has had another id, unless the record says so.
	for _, had := range []bool{false, true} {
		undated.OtherIDs = had
		if got := next(undated, "OUT"); got.OtherIDs != had {
			t.Errorf("created_at is mapped in an empty table: %+v becomes %+v", undated, got)
		}
	}
}
