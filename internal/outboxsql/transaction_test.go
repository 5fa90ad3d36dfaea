package outboxsql_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestAReadKeepsItsSnapshotAndTheFormsOfTheSlot(t *testing.T) {
	url, _ := openWithRows(t, "")
	conn := testkit.Connect(t, url)
	_, err := conn.Exec(t.Context(), `SET TimeZone = 'Asia/Tokyo'; SET DateStyle = 'German'; SET bytea_output = 'escape'; SET extra_float_digits = -3;
		SET IntervalStyle = 'iso_8601'`)
	must(t, err)

	tx, err := outboxsql.BeginRead(t.Context(), conn)
	must(t, err)
	testkit.Exec(t, url, "INSERT INTO outbox VALUES ('later')")

	const query = "SELECT concat_ws('|', count(*), to_timestamp(0), 'a'::bytea, pi(), interval '1 day', current_setting('row_security')) FROM outbox"
	const want = `0|1970-01-01 00:00:00+00|\x61|3.141592653589793|1 day|off`
	if got := (scene{t: t, tx: tx}).column(query); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
