package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/operate/accept"
)

func TestAcceptPrintsFindingsAndListsAllEventsOnRequest(t *testing.T) {
	plan := &history.Plan{Source: "app", From: "0/5100", Findings: []history.Finding{{What: "timeline 1 ended", Lost: "25 events"}}}
	for n := range 25 {
		plan.Events = append(plan.Events, history.Event{Stream: "S", Seq: uint64(n + 1), Subject: "x.a", MsgID: fmt.Sprint("app/t/", n+1)})
	}
	for _, tc := range []struct {
		list, asJSON, accepted bool
		want                   []string
		events                 int
	}{
		{want: []string{"found: timeline 1 ended", "lost: 25 events", "25 events in the streams", "and 5 more"}, events: 20},
		{list: true, events: 25},
		{accepted: true, want: []string{"tidegate run resumes from LSN 0/5100"}, events: 20},
		{asJSON: true, want: []string{`"continues_from": "0/5100"`, `"accepted": false`, `"lost": "25 events"`, `"given_up": "25 events"`}, events: 25},
	} {
		var out bytes.Buffer
		yes := false
		err := printAcceptance(&out, &accept.Acceptance{Plan: plan}, acceptFlags{&yes, &tc.list, &tc.asJSON}, tc.accepted)
		if err != nil {
			t.Fatal(err)
		}
		text := out.String()
		for _, s := range tc.want {
			if !strings.Contains(text, s) {
				t.Errorf("%+v: no %q in\n%s", tc, s, text)
			}
		}
		if n := strings.Count(text, "app/t/"); n != tc.events {
			t.Errorf("%+v: %d events in\n%s", tc, n, text)
		}
		if tc.asJSON && !json.Valid(out.Bytes()) {
			t.Errorf("invalid JSON: %s", text)
		}
	}
}
