package main

import (
	"strings"
	"testing"
)

func TestOnlyFailedAndUnfinishedTestsArePrinted(t *testing.T) {
	const events = `{"Action":"build-output","Output":"a compiler's message\n"}
{"Action":"run","Package":"p","Test":"TestGood"}
{"Action":"output","Package":"p","Test":"TestGood","Output":"noise\n"}
{"Action":"pass","Package":"p","Test":"TestGood/a/b","Elapsed":2}
{"Action":"pass","Package":"p","Test":"TestGood/c","Elapsed":3}
{"Action":"pass","Package":"p","Test":"TestGood"}
{"Action":"output","Package":"p","Test":"TestBad","Output":"why\n"}
{"Action":"fail","Package":"p","Test":"TestBad","Elapsed":1}
{"Action":"output","Package":"p","Test":"TestHung","Output":"panic: test timed out\n"}
{"Action":"output","Package":"q","Output":"PASS\n"}
{"Action":"output","Package":"q","Output":"ok q\n"}
{"Action":"pass","Package":"q"}
{"Action":"output","Package":"p","Output":"FAIL p\n"}
{"Action":"fail","Package":"p"}
`
	var out, times strings.Builder
	if err := report(strings.NewReader(events), &out, &times, false); err != nil {
		t.Fatal(err)
	}
	if want := "a compiler's message\nok q\n=== NAME  TestBad\nwhy\n=== NAME  TestHung\npanic: test timed out\nFAIL p\n"; out.String() != want {
		t.Errorf("printed %q, want %q", &out, want)
	}
	if want := "   5.0 s  p  TestGood\n   1.0 s  p  TestBad\n"; times.String() != want {
		t.Errorf("times %q, want %q", &times, want)
	}
}

func TestTheReasonOfAFailureIsRepeatedAfterLongLogs(t *testing.T) {
	line := func(text string) string {
		return `{"Action":"output","Package":"p","Test":"TestBad","Output":"` + text + `\n"}` + "\n"
	}
	events := line("before") + line("  a_test.go:1: why") + strings.Repeat(line("log"), 100) + `{"Action":"fail","Package":"p"}`
	var out, times strings.Builder
	err := report(strings.NewReader(events), &out, &times, false)
	want := strings.Repeat("log\n", 100) + "TestBad has said:\n  a_test.go:1: why\n" + strings.Repeat("log\n", 9)
	if err != nil || !strings.HasSuffix(out.String(), want) {
		t.Errorf("printed %q: %v", &out, err)
	}
}
