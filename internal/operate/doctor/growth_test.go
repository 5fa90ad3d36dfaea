package doctor_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestOnlyALargeOldOutboxThatNothingCleansIsReported(t *testing.T) {
	const (
		columns = "DROP TABLE outbox; CREATE TABLE outbox (id bigint, aggregate_type text, aggregate_id text, event_type text, payload jsonb, created_at "
		ranges  = columns + "timestamptz) PARTITION BY RANGE (created_at); CREATE TABLE part PARTITION OF outbox "
		old     = "now() - n * interval '30s'"
	)
	pg, nats := testkit.SharedPostgres(t), testkit.NATS(t)
	database := pg.PlainDatabase(t)
	for name, c := range map[string]struct {
		before, created, after string
		small                  bool
		config                 map[string]any
		level                  doctor.Level // "": no finding
		seen, fix              string
	}{
		"old":          {created: old, level: doctor.Warn, seen: "38 days", fix: "retention.keep: 192h"},
		"millis":       {before: columns + "bigint)", created: "extract(epoch FROM " + old + ") * 1000", level: doctor.Warn, seen: "38 days", fix: "retention.keep: 192h"},
		"unmaintained": {created: old, config: map[string]any{"retention.keep": "192h"}, level: doctor.Warn, seen: "retention.keep is set", fix: "tidegate maintain"},
		"catchall":     {before: ranges + "DEFAULT", created: old, level: doctor.Warn, seen: "only grows", fix: "retention.keep: 192h"},
		"kept":         {created: old, config: map[string]any{"retention.keep": "1000h"}, level: doctor.OK, seen: "none is much older"},
		"small":        {created: old + " * 1000", small: true, level: doctor.OK, seen: "about 100 rows"},
		"young":        {created: "CASE WHEN n < 9000 THEN '-infinity' ELSE now() END", level: doctor.OK, seen: "none is much older"},
		"cleaned":      {created: old, after: "DELETE FROM outbox WHERE id < 5000", level: doctor.OK, seen: "being deleted"},
		"ranges":       {before: ranges + "FOR VALUES FROM (MINVALUE) TO (MAXVALUE)", created: old, level: doctor.OK, seen: "can be dropped"},
		"transient":    {created: old, config: map[string]any{"outboxes[0].rows": "deleted"}},
		"polled":       {created: old, config: map[string]any{"source.kind": "poll", "poll.published": "delete"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSetup(t, pg, nats, "growth_"+name, database)
			for key, value := range c.config {
				s.set(key, value)
			}
			rows := map[bool]string{false: "110000", true: "100"}[c.small]
			conn := testkit.Connect(t, s.url)
			if _, err := conn.Exec(t.Context(), c.before+`; INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, created_at) OVERRIDING SYSTEM VALUE
				SELECT n, 'boat', 'b', 'Moved', `+c.created+" FROM generate_series(1, "+rows+") n;"+c.after); err != nil {
				t.Fatal(err)
			}
			_ = conn.Close(t.Context()) // a session reports its statistics when it ends
			testkit.Eventually(t, 20*time.Second, func() bool {
				return testkit.Value[bool](t, s.url, "SELECT sum(n_tup_ins) > 0 FROM pg_stat_all_tables WHERE schemaname = current_schema()")
			}, "the statistics count the rows")
			s.exec("ANALYZE outbox")
			if c.config["source.kind"] != nil {
				delete(s.config, "slot")
			}
			all := s.runDoctor()
			if c.level == "" {
				if i := slices.IndexFunc(all, func(f doctor.Finding) bool { return f.Check == "growth" }); i >= 0 {
					t.Errorf("unexpected: %+v", all[i])
				}
				return
			}
			i := slices.IndexFunc(all, func(f doctor.Finding) bool { return f.Check == "growth" })
			if i < 0 || all[i].Level != c.level || !strings.Contains(all[i].Seen, c.seen) {
				t.Fatalf("want %s %q in %+v", c.level, c.seen, all[max(i, 0)])
			}
			if c.fix != "" {
				if !strings.Contains(all[i].Fix[0].Text, c.fix) {
					t.Errorf("want %q in %+v", c.fix, all[i].Fix)
				}
				s.apply(all[i].Fix[0])
				s.load() // the proposed value is valid
			}
		})
	}
}
