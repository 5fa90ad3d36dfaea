package doctor_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestMaintainWorksAfterTheFixOfDoctor(t *testing.T) {
	const (
		table = `DROP TABLE outbox; CREATE TABLE outbox (id uuid NOT NULL DEFAULT gen_random_uuid(), aggregate_type text, aggregate_id text, event_type text,
			payload text, created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz)`
		index = "; CREATE INDEX ON outbox (created_at)"
		part  = index + "; CREATE TABLE part PARTITION OF outbox FOR VALUES "
		large = `; ALTER TABLE outbox ALTER payload SET STORAGE PLAIN;
			INSERT INTO outbox (payload, published_at) SELECT repeat('x', 7000), now() FROM generate_series(1, 2100)`
	)
	pg, nats := testkit.SharedPostgres(t), testkit.NATS(t)
	for name, c := range map[string]struct{ sql, seen string }{
		"index":  {index + " WHERE published_at IS NULL" + large, "no index"},
		"role":   {index, "may not delete"},
		"policy": {index + "; ALTER TABLE outbox ENABLE ROW LEVEL SECURITY", "row security may hide rows"},
		"hash":   {" PARTITION BY HASH (id)" + part + "WITH (MODULUS 1, REMAINDER 0)", "its partitions"},
		"range":  {" PARTITION BY RANGE (created_at)" + part + "FROM ('2019-12-01') TO ('2020-02-01')", "its partitions"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSetup(t, pg, nats, "keep_"+name, pg.PlainDatabase(t))
			s.exec(table + c.sql + "; INSERT INTO outbox (created_at, published_at) VALUES ('2020-01-01', now())")
			s.set("source.kind", "poll")
			s.set("outboxes[0].order_by", "created_at")
			s.set("retention.keep", "192h")
			env.RecordPolled(t, s.load())
			role := s.useRole("")
			s.exec("GRANT SELECT ON outbox TO " + role + "; ALTER ROLE " + role + " BYPASSRLS")
			if name != "role" {
				s.exec(strings.ReplaceAll("CREATE ROLE {r} LOGIN; GRANT USAGE ON SCHEMA app TO {r}; GRANT SELECT, DELETE ON outbox TO {r}", "{r}", role+"_maintain"))
			}
			defer s.admin("DROP OWNED BY " + role + "_maintain; DROP ROLE " + role + "_maintain")

			call := testkit.Call{Args: []string{"maintain", "--postgres-url", s.url + "&user=" + role + "_maintain"}, Config: s.text()}
			if code, out := testkit.Binary(t).Run(t, time.Minute, call); code == 0 {
				t.Fatalf("maintain needs no fix:\n%s", out)
			} else if strings.Contains(out, "BYPASSRLS") != (name == "policy") {
				t.Errorf("maintain prints the wrong hint:\n%s", out)
			}
			for _, step := range s.find(s.runDoctor(), expected{check: "growth", level: doctor.Warn, seen: c.seen}).Fix {
				s.apply(step)
			}

			code, out := testkit.Binary(t).Run(t, time.Minute, call)
			if code != 0 || testkit.Value[bool](t, s.url, "SELECT EXISTS (SELECT FROM outbox WHERE created_at < '2021-01-01')") {
				t.Errorf("maintain has ended with %d, or has left the old row:\n%s", code, out)
			}
			for _, f := range s.runDoctor() {
				if f.Check == "growth" && f.Level != doctor.OK {
					t.Errorf("doctor still says: %s", f.Seen)
				}
			}
		})
	}
}

func TestOtherObstaclesOfMaintainAreReported(t *testing.T) {
	checkFixes(t, testkit.SharedPostgres(t), testkit.NATS(t), "keep", true, []fixCase{
		{name: "no created_at", do: func(s *setup) {
			s.set("retention.keep", "192h")
			s.set("outboxes[0].columns.created_at", "")
			s.exec("ALTER TABLE outbox DROP created_at")
		}, want: expected{check: "growth", level: doctor.Warn, seen: "created_at"}},
		{name: "foreign key", do: func(s *setup) {
			s.set("retention.keep", "192h")
			s.exec("CREATE TABLE attempts (event bigint CONSTRAINT of_event REFERENCES outbox)")
		}, want: expected{check: "growth", level: doctor.Warn, seen: "of_event", byHand: func(s *setup) {
			s.exec("ALTER TABLE attempts DROP CONSTRAINT of_event, ADD FOREIGN KEY (event) REFERENCES outbox ON DELETE SET NULL")
		}}},
	})
}
