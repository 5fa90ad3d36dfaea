package slot

import (
	"maps"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// Settings of the role, the database or the server must neither change the values that are read, nor end a session that waits.
func TestRoleSettingsDoNotAffectConnections(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	version := serverVersion(t, pg)
	c := asRole(t, newConfig(t, pg), "REPLICATION")
	want := map[string]string{}
	for _, s := range []struct {
		since            int
		name, role, ours string
	}{
		{0, "DateStyle", "German", "ISO, MDY"},
		{0, "IntervalStyle", "sql_standard", "postgres"},
		{0, "TimeZone", "Asia/Tokyo", "UTC"},
		{0, "extra_float_digits", "-15", "3"},
		{0, "bytea_output", "escape", "hex"},
		{0, "array_nulls", "off", "on"},
		{0, "client_encoding", "LATIN1", "UTF8"},
		{0, "client_min_messages", "error", "notice"},
		{0, "row_security", "on", "off"},
		{0, "default_transaction_isolation", "serializable", "read committed"},
		{0, "default_transaction_read_only", "on", "off"},
		{0, "statement_timeout", "10s", "0"},
		{0, "lock_timeout", "1ms", "0"},
		{0, "idle_in_transaction_session_timeout", "10s", "0"},
		{14, "idle_session_timeout", "10s", "0"},
		{17, "transaction_timeout", "10s", "0"},
	} {
		if s.since <= version {
			testkit.Exec(t, replaceRole(t, c.URL, "postgres"), "ALTER ROLE role_"+c.Slot+" SET "+s.name+" = '"+s.role+"'")
			want[s.name] = s.ours
		}
	}
	sql, err := ConnectSQL(t.Context(), c, "test")
	if err != nil {
		t.Fatal(err)
	}
	defer pgsession.Close(sql)
	for kind, pg := range map[string]*pgconn.PgConn{"SQL": sql.PgConn(), "replication": connect(t, c).pg} {
		got := map[string]string{}
		for name := range want {
			row, err := oneRow(t.Context(), pg, "SHOW "+name)
			if err != nil {
				t.Fatal(err)
			}
			got[name] = row[0]
		}
		if !maps.Equal(got, want) {
			t.Errorf("the %s connection has %v, want %v", kind, got, want)
		}
	}
}

// PostgreSQL cannot convert this character to UTF-8, and cannot skip the row. Only encodings with one byte for each character are
// converted without it.
func TestCharacterWithoutUTF8EquivalentIsRefusedWithAHint(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	c := newConfigIn(t, pg.EncodedDatabase(t, "EUC_JP"))
	if _, err := CreateSlot(t.Context(), slotlock.None, c, false); err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, c.URL, `INSERT INTO outbox (payload) VALUES (E'\xa9\xa1')`)
	s := connect(t, c)
	_, err := s.Start(t.Context())
	if err == nil {
		err = s.Run(t.Context(), &recorder{})
	}
	wantRefused(t, err, "22P05", "tidegate recover")
}
