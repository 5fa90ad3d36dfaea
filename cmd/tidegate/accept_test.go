package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/operate/accept"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
)

func TestAcceptPrintsFindingsAndListsAllEventsOnRequest(t *testing.T) {
	plan := &history.Plan{Source: "app", From: "0/5100", Findings: []history.Finding{{What: "timeline 1 ended", Lost: "25 events"}}}
	for n := range 25 {
		plan.Events = append(plan.Events, history.Event{Stream: "S", Seq: uint64(n + 1), Subject: "x.a", MsgID: fmt.Sprint("app/t/", n+1)})
	}
	for _, tc := range []struct {
		list, accepted bool
		want           []string
		events         int
	}{
		{want: []string{"found: timeline 1 ended", "lost: 25 events", "25 events in the streams", "and 5 more"}, events: 20},
		{list: true, events: 25},
		{accepted: true, want: []string{"Accepted the loss", "Next: tidegate recover --yes"}, events: 20},
	} {
		var out bytes.Buffer
		screen, _, _ := screen.New(&out, &out)
		printAcceptance(screen, &accept.Acceptance{Plan: plan}, tc.list, tc.accepted)
		text := out.String()
		for _, s := range tc.want {
			if !strings.Contains(text, s) {
				t.Errorf("%+v: no %q in\n%s", tc, s, text)
			}
		}
		if n := strings.Count(text, "app/t/"); n != tc.events {
			t.Errorf("%+v: %d events in\n%s", tc, n, text)
		}
	}
	var out bytes.Buffer
	cmd, no := &cobra.Command{}, false
	cmd.SetOut(&out)
	s := &settings{json: true}
	s.out, _, _ = screen.New(io.Discard, io.Discard)
	if err := acceptPlan(cmd, s, &accept.Acceptance{Plan: plan}, acceptFlags{&no, &no}); exitcode.Code(err) != exitcode.Found || !json.Valid(out.Bytes()) {
		t.Errorf("%v: %s", err, &out)
	}
	wantAll(t, out.String(), []string{`"continues_from": "0/5100"`, `"accepted": false`, `"lost": "25 events"`, "app/t/24"})
}
