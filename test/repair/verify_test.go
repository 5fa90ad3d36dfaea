package repair_test

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// rowsEnv is the environment variable with the number of rows to verify. make verify-large sets two million.
const rowsEnv = "VERIFY_ROWS"

// The limits for verify do not depend on the number of rows.
const (
	maxMemory = 200 << 20
	maxTime   = 2 * time.Minute
)

// faultsPerKind is how many faults of each kind are planted: more than verify prints without --list.
const faultsPerKind = 25

func TestVerifyFindsEveryPlantedFaultInBoundedTimeAndMemory(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	rows := 5_000
	if text := os.Getenv(rowsEnv); text != "" {
		var err error
		if rows, err = strconv.Atoi(text); err != nil {
			t.Fatal(err)
		}
	}
	s := env.New(t, env.Options{})
	s.Start(t)
	const batch = 100_000
	for from := 1; from <= rows; from += batch {
		testkit.Exec(t, s.URL, fmt.Sprintf(`INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
			SELECT 'order', n %% %d, 'e', jsonb_build_object('n', n) FROM generate_series(%d, %d) n`, rows/40, from, min(from+batch-1, rows)))
	}
	s.AwaitAll(t, 10*time.Minute)
	testkit.Exec(t, s.URL, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('order', 'last', 'e')") // the bridge would notice the loss of the last message
	s.AwaitAll(t, time.Minute)
	planted := plant(t, s)

	began := time.Now()
	verify := s.Program.Start(t, testkit.Call{Args: []string{"verify", "--list"}, Config: s.Config})
	peak := peakMemory(verify)
	code, took, out := verify.Wait(t, time.Second), time.Since(began), verify.Log()
	t.Logf("%d rows verified in %.1f s, with %d MiB at most", rows, took.Seconds(), peak>>20)
	want := fmt.Sprintf("%[1]d rows are missing from their stream. %[1]d messages have no row. %[1]d rows are stored twice. %[1]d messages are out of order.", faultsPerKind)
	if code != 3 || !strings.Contains(out, want) {
		t.Errorf("verify exited with code %d, want 3 and %q:\n%s", code, want, out)
	}
	if got := findingsIn(out); !slices.Equal(got, planted) {
		t.Errorf("verify reports\n%s\nbut these were planted:\n%s", strings.Join(got, "\n"), strings.Join(planted, "\n"))
	}
	// A pipe gets a line of progress every ten seconds.
	if took > 20*time.Second && !regexp.MustCompile(`(?m)^\[\w+\] (reading|comparing|checking)`).MatchString(out) {
		t.Errorf("verify has printed no progress in %v", took)
	}
	if peak == 0 || peak > maxMemory || took > maxTime {
		t.Errorf("verify took %v and %d MiB, limits are %v and %d MiB", took, peak>>20, maxTime, maxMemory>>20)
	}
}

// plant deletes messages from the stream, adds some that have no row, and stores some twice and some in the wrong order. It
// returns what verify must report, sorted.
func plant(t *testing.T, s *env.System) (planted []string) {
	t.Helper()
	for n := range faultsPerKind {
		missing := deleteNewest(t, s, 4*n)
		extra := newest(t, s, 4*n+1)
		extra.Header.Set(event.HeaderID, fmt.Sprintf("00000000-0000-4000-8000-%012d", n))
		extra.Header.Set(event.HeaderMsgID, env.Source+"/public.outbox/"+extra.Header.Get(event.HeaderID))
		doubled := newest(t, s, 4*n+2)
		later, earlier := deleteNewest(t, s, 4*n+3), deleteNewest(t, s, 4*n+3)
		for _, m := range []*nats.Msg{extra, doubled, later, earlier} {
			store(t, s, m)
		}
		for kind, m := range map[string]*nats.Msg{"missing": missing, "extra": extra, "duplicated": doubled, "out of order": earlier} {
			planted = append(planted, kind+": public.outbox:"+m.Header.Get(event.HeaderID))
		}
	}
	slices.Sort(planted)
	return planted
}

// newest returns the newest message of an order, ready to be published again.
func newest(t *testing.T, s *env.System, order int) *nats.Msg {
	t.Helper()
	m, _ := newestMessage(t, s, order)
	return m
}

// deleteNewest returns the newest message of an order, and deletes it from the stream.
func deleteNewest(t *testing.T, s *env.System, order int) *nats.Msg {
	t.Helper()
	m, seq := newestMessage(t, s, order)
	stream, err := s.JS.Stream(t.Context(), env.Stream)
	if err == nil {
		err = stream.DeleteMsg(t.Context(), seq)
	}
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func newestMessage(t *testing.T, s *env.System, order int) (*nats.Msg, uint64) {
	t.Helper()
	stream, err := s.JS.Stream(t.Context(), env.Stream)
	if err != nil {
		t.Fatal(err)
	}
	m, err := stream.GetLastMsgForSubject(t.Context(), fmt.Sprint("outbox.order.", order))
	if err != nil {
		t.Fatal(err)
	}
	maps.DeleteFunc(m.Header, func(name string, _ []string) bool { return strings.HasPrefix(name, "Nats-Batch-") })
	return &nats.Msg{Subject: m.Subject, Header: m.Header, Data: m.Data}, m.Sequence
}

// store publishes a message until it is stored: the duplicate window may still contain its id.
func store(t *testing.T, s *env.System, m *nats.Msg) {
	t.Helper()
	testkit.Eventually(t, time.Minute, func() bool {
		ack, err := s.JS.PublishMsg(t.Context(), m)
		if err != nil {
			t.Fatal(err)
		}
		return !ack.Duplicate
	}, "%s is stored", m.Header.Get(event.HeaderMsgID))
}

// findingsIn returns the findings that verify printed, sorted. Each consists of kind and row id.
func findingsIn(out string) (findings []string) {
	for line := range strings.Lines(out) {
		finding, _, _ := strings.Cut(strings.TrimSpace(line), ",")
		if strings.Contains(finding, ": public.outbox:") {
			findings = append(findings, finding)
		}
	}
	slices.Sort(findings)
	return findings
}

// peakMemory waits until a process has ended, and returns its peak memory in bytes.
func peakMemory(p *testkit.Process) (peak int64) {
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-p.Done():
			return peak
		case <-tick.C:
		}
		if now, err := testkit.PeakMemoryOf(p.PID()); err == nil {
			peak = max(peak, now)
		}
	}
}

func TestASelectionWithoutARowIsNotCalledStored(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{Mode: env.Mark})
	s.Start(t)
	testkit.Exec(t, s.URL, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', '1', 'e', '{}')")
	for _, command := range []string{"verify --aggregate Order/1", "verify --until 7d", "replay --redeliver --aggregate Order/1"} {
		if out := run(t, s, 0, strings.Fields(command)...); !strings.Contains(out, "No row matches the selection") {
			t.Errorf("%s prints:\n%s", command, out)
		}
	}
}
