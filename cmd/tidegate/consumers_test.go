package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
)

func TestHealthyConsumersNeedNoNextStep(t *testing.T) {
	for name, tc := range map[string]struct {
		report   consumers.Report
		wantNext bool
	}{
		"a healthy consumer": {consumers.Report{Level: consumers.OK, Consumers: []*consumers.Consumer{{Level: consumers.OK}}}, false},
		"no consumer":        {consumers.Report{Level: consumers.Unknown}, true},
	} {
		var text bytes.Buffer
		out, _, _ := screen.New(&text, &text)
		printConsumers(out, &tc.report, nil)
		if strings.Contains(text.String(), "Next:") != tc.wantNext {
			t.Errorf("%s: want a next step: %v, got:\n%s", name, tc.wantNext, &text)
		}
		if strings.Contains(text.String(), "--inbox-url") != tc.wantNext {
			t.Errorf("%s: want the caveat about other databases: %v, got:\n%s", name, tc.wantNext, &text)
		}
	}
}
