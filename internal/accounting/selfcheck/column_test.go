package selfcheck_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

const (
	// oldRows are rows that another relay has published long ago. The bridge has passed over them.
	oldRows = `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, created_at) SELECT 'hidden', 'old', 'Made', now() - interval '90 days'
		FROM generate_series(1, 5); UPDATE outbox SET aggregate_type = 'order' WHERE aggregate_type = 'hidden';`
	addIdentity = `ALTER TABLE outbox ADD seq bigint NOT NULL DEFAULT 0; ALTER TABLE outbox ALTER seq DROP DEFAULT;
		ALTER TABLE outbox ALTER seq ADD GENERATED ALWAYS AS IDENTITY; CREATE INDEX ON outbox (seq);`
	addNullable = `CREATE SEQUENCE numbers; ALTER TABLE outbox ADD seq bigint; ALTER TABLE outbox ALTER seq SET DEFAULT nextval('numbers');
		CREATE INDEX ON outbox (seq);`
)

func TestAChangeOfTheOrderColumnHidesNoLossAndInventsNone(t *testing.T) {
	t.Parallel()
	lose := loseSQL(1)
	// These rows sort before all others by created_at.
	loseBehind := strings.Replace(lose, "SET aggregate_type", "SET created_at = created_at - interval '20 s', aggregate_type", 1)
	enlarge := "ALTER TABLE outbox SET (fillfactor = 10);" + insertSQL("other", strings.Repeat("x", 900), 2100)
	const dropIndexes = `DO $$ DECLARE i regclass; BEGIN FOR i IN SELECT indexrelid FROM pg_index WHERE indrelid = 'outbox'::regclass AND NOT indisprimary
		LOOP EXECUTE 'DROP INDEX ' || i; END LOOP; END $$;`
	for name, rounds := range map[string][]string{
		"an identity is added":               {lose + addIdentity + loseBehind, loseBehind},
		"its zeros are replaced":             {addIdentity, "UPDATE outbox SET seq = DEFAULT WHERE aggregate_id = 'old'", "UPDATE outbox SET seq = DEFAULT WHERE seq = 0", lose},
		"a large table gets its first index": {dropIndexes + enlarge, "", addIdentity + lose},
		"a column is filled afterwards":      {addNullable + lose, lose + "UPDATE outbox SET seq = DEFAULT WHERE seq IS NULL", loseBehind},
		"a column is added with values":      {lose + "ALTER TABLE outbox ADD seq bigserial;" + lose, loseBehind},
		"the clock follows a fast one": {
			"ALTER TABLE outbox ALTER created_at SET DEFAULT now() + interval '50 s';" + insertSQL("order", "a", 1),
			"ALTER TABLE outbox ALTER created_at SET DEFAULT clock_timestamp();" + lose, lose,
		},
		"a sequence is no longer cached": {
			"ALTER TABLE outbox ADD n bigint GENERATED ALWAYS AS IDENTITY (CACHE 20); CREATE INDEX ON outbox (n);" + insertSQL("order", "a", 1),
			"ALTER TABLE outbox ALTER n SET CACHE 1;" + loseBehind,
		},
	} {
		t.Run(name, func(t *testing.T) {
			if name == "a large table gets its first index" || name == "a column is added with values" { // other cases add columns too
				testkit.Long(t)
			}
			t.Parallel()
			c := start(t, "ALTER TABLE outbox DROP seq")
			c.exec(oldRows + insertSQL("order", "a", 1))
			c.AwaitConfirmed(t, timeout)
			c.round.Begin(t.Context(), nil)
			for _, sql := range rounds {
				c.exec(sql)
				c.wantMissing(c.verify(), c.lost())
			}
		})
	}
}

func TestAColumnWithNullsIsNoEvidence(t *testing.T) {
	t.Parallel()
	c := start(t, "ALTER TABLE outbox DROP seq, ALTER created_at DROP NOT NULL")
	c.exec(oldRows + "UPDATE outbox SET created_at = NULL")
	if got := c.verify().Obstacle; got != records.VerifyNulls {
		t.Errorf("the obstacle is %q", got)
	}
	c.exec("UPDATE outbox SET created_at = now()")
	c.wantMissing(c.verify(), nil)
	c.exec(loseSQL(1))
	c.wantMissing(c.verify(), c.lost())
}

func TestALargeTableIsVerifiedByAPartialIndex(t *testing.T) {
	t.Parallel()
	c := start(t, "ALTER TABLE outbox DROP CONSTRAINT outbox_seq_key, SET (fillfactor = 10); CREATE INDEX ON outbox (seq) WHERE published_at IS NULL")
	marked := strings.Replace(c.Config, "only:", "published: published_at, only:", 1)
	var err error
	c.round.Source, err = source.New(inprocess.Load(t, marked, nil), c.round.Source.Log)
	c.must(err)
	c.exec(insertSQL("other", strings.Repeat("x", 900), 2100) + "UPDATE outbox SET published_at = now()")
	for range 2 {
		c.exec(insertSQL("order", "a", 2) + loseSQL(1))
		record := c.verify()
		c.wantMissing(record, c.lost())
		if record.Scope.Where == "" {
			t.Fatalf("the record is %+v, want the index's condition", record)
		}
	}
}
