package state

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// The slots are those of this database and the physical ones, because other tests may share the server.
// Sequences are left out: a transaction that is rolled back advances them too.
const catalogSQL = `
WITH spaces AS (SELECT oid, nspname, nspacl FROM pg_namespace WHERE nspname !~ '^pg_' AND nspname <> 'information_schema'),
relations AS (SELECT c.oid, c.relname, c.relkind, c.relacl, c.relreplident, s.nspname
	FROM pg_class c JOIN spaces s ON s.oid = c.relnamespace)
SELECT format('slot %s %s restarts at %s, confirmed %s', slot_name, plugin, restart_lsn, confirmed_flush_lsn)
	FROM pg_replication_slots WHERE database IS NULL OR database = current_database()
UNION ALL SELECT format('publication %s', to_jsonb(p)) FROM pg_publication p
UNION ALL SELECT format('published %s', to_jsonb(p)) FROM pg_publication_tables p
UNION ALL SELECT format('schema %s %s', nspname, nspacl) FROM spaces
UNION ALL SELECT format('relation %s.%s %s kind %s identity %s %s (%s)', nspname, relname, oid, relkind, relreplident, relacl,
	(SELECT string_agg(attname || ' ' || format_type(atttypid, atttypmod), ', ' ORDER BY attnum)
		FROM pg_attribute WHERE attrelid = r.oid AND attnum > 0 AND NOT attisdropped)) FROM relations r
UNION ALL SELECT format('function %s %s %s', p.oid::regprocedure, md5(p.prosrc), p.proacl)
	FROM pg_proc p JOIN spaces s ON s.oid = p.pronamespace
UNION ALL SELECT format('trigger %s on %s %s', tgname, tgrelid::regclass, tgenabled) FROM pg_trigger WHERE NOT tgisinternal`

// rowQueriesSQL returns a query for each table, which counts and hashes its rows.
const rowQueriesSQL = `
SELECT format($$SELECT %L || count(*) || ' ' || md5(coalesce(string_agg(hash, '' ORDER BY hash), ''))
	FROM (SELECT md5(ROW(t.*)::text) AS hash FROM ONLY %I.%I t) hashes$$, format('rows of %s.%s: ', schemaname, tablename), schemaname, tablename)
FROM pg_tables WHERE schemaname !~ '^pg_' AND schemaname <> 'information_schema'`

func ofPostgres(t testing.TB, url string) []string {
	t.Helper()
	url += "&jit=off" // compiling catalogSQL takes far longer than running it
	lines := testkit.Column[string](t, url, catalogSQL)
	for _, query := range testkit.Column[string](t, url, rowQueriesSQL) {
		lines = append(lines, testkit.Value[string](t, url, query))
	}
	return lines
}
