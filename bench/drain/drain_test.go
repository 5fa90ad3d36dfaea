package main

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// TestMain lets the test binary also run as the benchmark's child processes.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == childArg {
		main()
		return
	}
	os.Exit(m.Run())
}

// drain runs the benchmark once, and checks that it removes its temporary files.
func drain(t *testing.T, args ...string) (r report) {
	t.Helper()
	temp := t.TempDir()
	if err := os.Chmod(temp, 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("TMPDIR", temp)
	var out bytes.Buffer
	if err := run(append(args, "-rows", "20000", "-rounds", "1", "-json"), nil, &out, t.Output()); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(out.Bytes(), &r); err != nil {
		t.Fatal(err)
	}
	if left, err := filepath.Glob(filepath.Join(temp, "tidegate-*")); err != nil || len(left) > 0 {
		t.Errorf("temporary files were not removed: %v (%v)", left, err)
	}
	return r
}

// The benchmark fails unless the stream has exactly one message for each change and copied row.
func TestTablesAreMeasured(t *testing.T) {
	testkit.Long(t)
	var out bytes.Buffer
	for what, want := range map[string]string{"-changes": "triggers", "-copy": "p99 of the events"} {
		err := run([]string{what, "-sync", "-distance", "1ms", "-rows", "1000", "-aggregates", "100", "-rounds", "1"}, nil, &out, t.Output())
		if err != nil || !bytes.Contains(out.Bytes(), []byte(want)) {
			t.Fatalf("%v:\n%s", err, &out)
		}
	}
}

// The benchmark fails unless the stream has exactly one message for each row, from before and after the stop.
func TestResumeIsMeasured(t *testing.T) {
	testkit.Long(t)
	var out bytes.Buffer
	err := run([]string{"-resume", "-distance", "1ms", "-rows", "1000", "-rounds", "1", "-also", "same="}, nil, &out, t.Output())
	if err != nil || !bytes.Contains(out.Bytes(), []byte("slot to first row")) || !bytes.Contains(out.Bytes(), []byte("tidegate / same")) {
		t.Fatalf("%v:\n%s", err, &out)
	}
}

func TestCostsAreCounted(t *testing.T) {
	testkit.Long(t)
	var out bytes.Buffer
	err := run([]string{"-cost", "-rows", "100", "-duration", "2s"}, nil, &out, t.Output())
	if err != nil || !strings.Contains(out.String(), "polling") {
		t.Fatalf("%v:\n%s", err, &out)
	}
}

// The benchmark fails unless the stream has exactly one message for each row.
func TestOutboxesAreCounted(t *testing.T) {
	testkit.Long(t)
	var out bytes.Buffer
	err := run([]string{"-outboxes", "3", "-duration", "2s"}, nil, &out, t.Output())
	if text := out.String(); err != nil || !strings.Contains(text, stepIdle) || strings.Contains(text, "exit") || strings.Contains(text, " 0 / ") {
		t.Fatalf("%v:\n%s", err, &out)
	}
}

// The benchmarks fail unless every effect is there once and in order.
func TestConsumersAreMeasured(t *testing.T) {
	testkit.Long(t)
	var out bytes.Buffer
	err := run([]string{"-inbox", "-effect", "-rows", "100000", "-rounds", "1", "-duration", "1s"}, nil, &out, t.Output())
	if err != nil || !bytes.Contains(out.Bytes(), []byte("3 instances")) || !bytes.Contains(out.Bytes(), []byte("p99")) {
		t.Fatalf("%v:\n%s", err, &out)
	}
}

func TestLostRepeatedAndReorderedEffectsAreFound(t *testing.T) {
	stream := histories{"a": {"1", "2", "3"}}
	if err := stream.beginWith(histories{"a": {"1", "2"}}); err != nil {
		t.Error(err)
	}
	for _, applied := range []histories{{"a": {"1", "3"}}, {"a": {"2", "1"}}, {"a": {"1", "2", "3", "3"}}, {"b": {"1"}}} {
		if stream.beginWith(applied) == nil {
			t.Errorf("%v was accepted", applied)
		}
	}
}

// wantContenders checks that each shape has one round of each of its contenders.
func wantContenders(t *testing.T, r report, want ...[]string) {
	t.Helper()
	if len(r.Shapes) != len(want) {
		t.Fatalf("measured %d shapes, want %d", len(r.Shapes), len(want))
	}
	for i, s := range r.Shapes {
		for j, name := range want[i] {
			if c := s.Contenders[j]; c.Name != name || len(c.Rounds) != 1 || c.Rounds[0].RowsPerSec <= 0 || c.Rounds[0].CPU < 0 {
				t.Errorf("shape %s, contender %d: %+v, want one round of %s", s.Shape, j, c, name)
			}
		}
	}
}

func TestEveryContenderDrainsTheWholeBacklog(t *testing.T) {
	testkit.Long(t)
	contenders := []string{nameBridge, namePaths, nameRecvlogical, nameRaw}
	r := drain(t, "-shapes", "S,B,G,W")
	wantContenders(t, r, contenders, contenders, []string{nameBridge, nameRaw, nameLookups}, []string{nameBridge, nameRaw},
		[]string{nameBridge + pollingSuffix, nameLoop})
	for _, s := range r.Shapes {
		for _, c := range s.Contenders {
			want := r.Rows
			if c.Name == nameLoop {
				want = loopRows
			}
			if got := c.Rounds[0].Rows; got != want {
				t.Errorf("shape %s: %s drained %d rows, want %d", s.Shape, c.Name, got, want)
			}
		}
	}
}

func TestClusterRunStopsAtTheTimeLimit(t *testing.T) {
	testkit.Long(t)
	r := drain(t, "-cluster", "-limit", "1ns", "-shapes", "B", "-vary", "aggregates=100", "-vary", "tables=3")
	contenders := []string{nameBridge, nameRaw, nameOneByOne}
	wantContenders(t, r, contenders, contenders)
	for _, s := range r.Shapes {
		if rows := s.Contenders[0].Rounds[0].Rows; rows <= 0 || rows >= r.Rows {
			t.Errorf("%s: counted %d rows, want a part of %d", s.Shape, rows, r.Rows)
		}
	}
}

func TestEachVariedValueHasItsOwnBacklog(t *testing.T) {
	o, err := parse([]string{"-shapes", "B", "-vary", "aggregates=1,10", "-vary", "payload=500000"}, t.Output())
	if err != nil {
		t.Fatal(err)
	}
	var got []size
	for _, s := range o.shapes {
		got = append(got, s.size)
	}
	want := []size{
		{rows: 500_000, aggregates: 1, payload: 316, tables: 1},
		{rows: 500_000, aggregates: 10, payload: 316, tables: 1},
		{rows: 536, aggregates: 10_000, payload: 500_000, tables: 1}, // 256 MiB in all
	}
	if !slices.Equal(got, want) {
		t.Errorf("sizes = %+v, want %+v", got, want)
	}
}

func TestRatioComparesTurnsOfTheSameRound(t *testing.T) {
	of := result{Name: "a", Rounds: []figures{{RowsPerSec: 10}, {RowsPerSec: 30}, {RowsPerSec: 60}}}
	to := result{Name: "b", Rounds: []figures{{RowsPerSec: 10}, {RowsPerSec: 60}, {RowsPerSec: 30}}}
	if got, want := compare(of, to), (ratio{Of: "a", To: "b", Min: 0.5, Median: 1, Max: 2}); got != want {
		t.Errorf("compare = %+v, want %+v", got, want)
	}
}

func TestInvalidOptionsAreRefused(t *testing.T) {
	for _, args := range [][]string{
		{"-rows", "0"},
		{"-shapes", "X"},
		{"-payload", "10"},
		{"-also", "name"},
		{"surplus"},
		{"-only", "tidegate,unknown"},
		{"-only", nameRaw},
		{"-rates", "0"},
		{"-outboxes", "1,0"},
		{"-kinds", "slot"},
		{"-duration", "0"},
		{"-tables", "0"},
		{"-vary", "colour=1"},
		{"-vary", "aggregates"},
		{"-vary", "payload=100,10"},
	} {
		if _, err := parse(args, t.Output()); err == nil {
			t.Errorf("%v was accepted", args)
		}
	}
}
