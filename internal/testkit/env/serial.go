package env

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// SerialIDs gives the outbox a serial id instead of a uuid. A trigger copies every inserted row to the table committed,
// where it stays even if it is deleted from the outbox.
const SerialIDs = `
DROP TABLE outbox;
CREATE TABLE outbox (id bigserial PRIMARY KEY, aggregate_type text NOT NULL, aggregate_id text NOT NULL, event_type text NOT NULL,
	payload jsonb, created_at timestamptz NOT NULL DEFAULT now());
CREATE TABLE committed (seq bigserial PRIMARY KEY, id bigint, aggregate_type text, aggregate_id text, created_at timestamptz);
CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
	INSERT INTO committed (id, aggregate_type, aggregate_id, created_at) VALUES (NEW.id, NEW.aggregate_type, NEW.aggregate_id, NEW.created_at);
	RETURN NULL; END $$;
CREATE TRIGGER keep AFTER INSERT ON outbox FOR EACH ROW EXECUTE FUNCTION keep();`

// SerialOutbox describes the outbox of SerialIDs.
var SerialOutbox = audit.Table{
	Source: Source, Name: "public.outbox", From: "public.committed", ID: "id", CreatedAt: "created_at",
	AggregateType: "aggregate_type", AggregateID: "aggregate_id", OrderBy: "seq",
}

// InsertAgain deletes the newest rows of the outbox of SerialIDs and inserts new ones with the same ids.
func (s *System) InsertAgain(t testing.TB, rows int) {
	t.Helper()
	ids := testkit.Value[[]int64](t, s.URL, "SELECT coalesce(array_agg(id), '{}') FROM (SELECT id FROM outbox ORDER BY id DESC LIMIT $1) s", rows)
	testkit.Exec(t, s.URL, "DELETE FROM outbox WHERE id = ANY ($1)", ids)
	testkit.Exec(t, s.URL, "INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload) SELECT id, 'again', id % 5, 'again', '{}' FROM unnest($1::bigint[]) id", ids)
}
