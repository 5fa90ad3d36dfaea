package maintain

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestAProofHoldsOnlyBelowItsHorizonAndOnItsServer(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, "CREATE TABLE t (id int)")
	xid := testkit.Value[int64](t, url, "INSERT INTO t VALUES (1) RETURNING pg_current_xact_id()::text::bigint")
	started := testkit.Value[string](t, url, "SELECT pg_postmaster_start_time()::text")

	for want, p := range map[string]*proof{
		"published": proofBelow(xid+1, started),
		"":          proofBelow(xid, started),
		"missing":   proofBelow(xid+1, "2020-01-01 00:00:00+00"),
	} {
		query := "SELECT concat(CASE WHEN " + p.published + " THEN 'published' END, CASE WHEN " + p.missing + " THEN 'missing' END) FROM t"
		if got := testkit.Value[string](t, url, query); got != want {
			t.Errorf("%+v: the row is %q, want %q", p, got, want)
		}
	}
}
