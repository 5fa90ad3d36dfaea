package main

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/operate/explain"
	"github.com/tidegate-cdc/tidegate/internal/operate/render"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestExplanationIsPrintedAsTextAndAsJSON(t *testing.T) {
	at := time.Date(2026, 5, 1, 12, 0, 0, 0, time.UTC)
	stored := nats.Header{event.HeaderPosition: {"app/1-2-3"}, event.HeaderLate: {"parked"}}
	message := &event.Message{Subject: "x.a", Headers: []event.Header{{Name: "Nats-Msg-Id", Value: "app/t/1"}}, Body: []byte(strings.Repeat("ä", 3000))}
	for _, tt := range []struct {
		name       string
		x          explain.Explanation
		text, json []string
	}{
		{
			"published",
			explain.Explanation{
				InTable: true, State: explain.StatePublished, Message: message,
				Copies: []*publish.Message{{Stream: "S", Seq: 7, Subject: "x.b", Header: stored, At: at}},
			},
			[]string{
				"state    published\n", "stored   S sequence 7 at 2026-05-01T12:00:00Z, subject x.b, late: parked\n", "subject  x.a\n",
				"header   Nats-Msg-Id: app/t/1\n", "(6000 bytes: --full prints them all)",
			},
			[]string{`"sequence": 7`, `"late": "parked"`, `"subject": "x.a"`, `"parked": null`},
		},
		{
			"parked",
			explain.Explanation{
				InTable: true, State: "parked", Detail: "too \x1b[31m large", Refused: "column a: must not be null", Parked: &parking.Row{Queue: 3, State: parking.Parked, ParkedAt: at},
			},
			[]string{`PARKED  too \x1b[31m large` + "\n", "parked row  3, parked, since 2026-05-01T12:00:00Z\n", "Next: tidegate parked show 3\n", "message     none: column a: must not be null\n"},
			[]string{`"refused": "column a: must not be null"`, `"message": null`, `"stored": []`},
		},
		{
			"not in the table",
			explain.Explanation{State: explain.StateNowhere, Notes: []string{"there is no stream S"}},
			[]string{"NOT FOUND", "note   there is no stream S\n"},
			[]string{`"in_table": false`, `"state": "nowhere"`},
		},
		{
			"a binary body",
			explain.Explanation{InTable: true, Message: &event.Message{Body: []byte{0xff}}},
			[]string{`body     \xff` + "\n"},
			[]string{`"body": null`, `"body_base64": "/w=="`},
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var text, asJSON bytes.Buffer
			out, _, _ := screen.New(&text, &text)
			printExplained(out, &tt.x, shownBody)
			if err := printJSON(&asJSON, render.Explained(&tt.x)); err != nil || !json.Valid(asJSON.Bytes()) {
				t.Fatalf("%v: %s", err, asJSON.String())
			}
			wantAll(t, text.String(), tt.text)
			wantAll(t, asJSON.String(), tt.json)
		})
	}
}

func wantAll(t *testing.T, text string, all []string) {
	t.Helper()
	for _, want := range all {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
}
