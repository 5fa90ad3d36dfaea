package doctor_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

func TestTableThatIsLikeTheOutboxesIsNamed(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"wal", "poll"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			name := "unlisted" + kind
			s := newTenants(t, name, kind, 2)
			want := func(level doctor.Level, end string) {
				t.Helper()
				all := slices.DeleteFunc(s.runDoctorWithin(pgsession.Long()), func(f doctor.Finding) bool { return f.Check != "unlisted" })
				if len(all) != 1 || all[0].Level != level || !strings.HasSuffix(all[0].Seen, end) {
					t.Errorf("the findings are %+v, want %s and %q", all, level, end)
				}
			}

			s.exec(`CREATE TABLE orders (id int);
				CREATE TABLE streamed (LIKE o0) PARTITION BY RANGE (id); CREATE TABLE part PARTITION OF streamed DEFAULT;
				CREATE PUBLICATION second FOR TABLE streamed WITH (publish = 'insert');
				CREATE TABLE polled (LIKE o0); CREATE INDEX polled_polling_idx ON polled (id);
				CREATE VIEW moved AS TABLE o0`)
			want(doctor.OK, "no other table is like the outboxes")

			s.exec("CREATE TABLE o2 (LIKE o0 INCLUDING ALL)")
			want(doctor.Warn, "it: "+name+".o2")

			s.exec("CREATE TABLE o3 (LIKE o0); CREATE TABLE o4 (LIKE o0); CREATE TABLE o5 (LIKE o0); CREATE TABLE o6 (LIKE o0)")
			want(doctor.Warn, name+".o4 and 2 more tables")

			s.config["outboxes"] = []any{map[string]any{"table": name + ".o0", "subject": name + ".{aggregate_id}"}}
			s.exec("CREATE SCHEMA staging; CREATE TABLE staging.o0 (LIKE o0)")
			want(doctor.OK, "it: staging.o0")

			s.exec("ALTER TABLE o0 ADD tenant text")
			want(doctor.OK, "it: staging.o0")
		})
	}
}
