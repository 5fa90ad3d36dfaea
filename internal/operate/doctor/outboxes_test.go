package doctor_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// newTenants returns a set-up with the outboxes name.o0, name.o1 and so on, which have a row each.
func newTenants(t *testing.T, name, kind string, count int) *setup {
	pg := testkit.SharedPostgres(t)
	s := newSetup(t, pg, testkit.NATS(t), name, pg.PlainDatabase(t))

	sql := "ALTER TABLE outbox ADD published_at timestamptz; INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('a', '1', 'e');"
	var outboxes []any
	for i := range count {
		sql += fmt.Sprintf("CREATE TABLE o%d (LIKE outbox INCLUDING ALL); INSERT INTO o%[1]d OVERRIDING SYSTEM VALUE TABLE outbox;", i)
		outboxes = append(outboxes, map[string]any{"table": fmt.Sprint(name, ".o", i), "subject": fmt.Sprint(name, ".o", i, ".{aggregate_id}")})
	}
	s.exec(sql + "DROP TABLE outbox; CREATE PUBLICATION tidegate FOR ALL TABLES WITH (publish = 'insert')")
	s.config["outboxes"] = outboxes
	s.set("source.kind", kind)
	s.set("slot.snapshot", "publish")
	return s
}

func (s *setup) runDoctorWithin(limits pgsession.Waits) []doctor.Finding {
	s.Helper()
	all, err := doctor.Run(s.Context(), s.load().With(limits), s.option)
	if err != nil {
		s.Fatal(err)
	}
	return all
}

// about returns the findings about one object, as text.
func about(all []doctor.Finding, object string) (lines []string) {
	for _, f := range all {
		if f.Object == object && f.Check != "growth" { // its sizes change
			lines = append(lines, fmt.Sprint(f.Check, " ", f.Level, " ", f.Seen))
		}
	}
	return lines
}

func TestBrokenOutboxesSpoilNoOther(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"wal", "poll"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			name := "spoil" + kind
			const count = 20 // enough for a second connection
			s := newTenants(t, name, kind, count)
			limits := pgsession.Waits{Lock: testkit.Patience(300 * time.Millisecond), Answer: time.Minute}
			healthy := s.runDoctorWithin(limits)

			s.exec("DROP TABLE o0; ALTER TABLE o1 DROP id")
			s.openTransaction("LOCK TABLE o2, o3")
			all := s.runDoctorWithin(limits)

			for i := 4; i < count; i++ {
				table := fmt.Sprint(name, ".o", i)
				if got, want := about(all, table), about(healthy, table); len(want) < 5 || !slices.Equal(got, want) {
					t.Errorf("%s has the findings\n%q, want\n%q", table, got, want)
				}
			}

			timedOut := map[string]bool{}
			for _, f := range all {
				if !f.TimedOut {
					continue
				}
				timedOut[f.Object] = true
				if !strings.Contains(f.Seen, f.Object+" is locked by pid") {
					t.Errorf("the lock is not named: %+v", f)
				}
			}
			if !timedOut[name+".o2"] || !timedOut[name+".o3"] || len(timedOut) != 2 {
				t.Errorf("these have timed out: %v", timedOut)
			}
		})
	}
}

// repeatsQuery is a part of the first statement of the check evidence.
const repeatsQuery = "count(v) - count(DISTINCT v)"

func TestLostAnswerCostsOneFindingAndBlamesNoLock(t *testing.T) {
	t.Parallel()
	s := newTenants(t, "lostanswer", "poll", 2)
	proxy, through := testkit.ProxyURL(t, s.url)
	s.set("postgres.url", through)
	hold := proxy.HoldAnswer(func(request []byte) bool { return bytes.Contains(request, []byte(repeatsQuery)) })
	defer hold.Release()

	all := s.runDoctorWithin(pgsession.Waits{Lock: time.Second, Answer: testkit.Patience(2 * time.Second)})
	lost := slices.DeleteFunc(slices.Clone(all), func(f doctor.Finding) bool { return !f.TimedOut })
	if len(lost) != 1 || lost[0].Check != "evidence" || lost[0].Object != "lostanswer.o0" || strings.Contains(fmt.Sprint(lost[0].Seen, lost[0].Fix), "lock") {
		t.Errorf("these have timed out: %+v", lost)
	}
	for _, f := range all {
		if f.Level == doctor.Unknown && !f.TimedOut && f.Check != "stream-puback" {
			t.Errorf("not checked on the new connection: %+v", f)
		}
	}
}

func TestServerThatFallsSilentIsWaitedForOnlyOnceMore(t *testing.T) {
	t.Parallel()
	s := newTenants(t, "fallssilent", "poll", 5)
	proxy, through := testkit.ProxyURL(t, s.url)
	s.set("postgres.url", through+"&connect_timeout=1")
	proxy.BeforeSending(func(request []byte) {
		if bytes.Contains(request, []byte(repeatsQuery)) {
			proxy.Swallow()
		}
	})

	all := s.runDoctorWithin(pgsession.Waits{Lock: time.Second, Answer: testkit.Patience(time.Second)})
	var timedOut []string
	for _, f := range all {
		if f.TimedOut {
			timedOut = append(timedOut, f.Check)
		}
		if f.Check == "subjects" && !strings.HasPrefix(f.Seen, "not checked: no connection") || f.Level == doctor.Fail {
			t.Errorf("unexpected: %+v", f)
		}
	}
	if want := []string{"evidence", "postgres-connection"}; !slices.Equal(slices.Compact(timedOut), want) {
		t.Errorf("%q have timed out, want %q", timedOut, want)
	}
}
