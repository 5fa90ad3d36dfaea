package area

import (
	"strings"
	"testing"
)

func TestDottedPlaceholdersMustFollowTheCell(t *testing.T) {
	parsed, err := parseTemplate("geo.{column:a. b}.{h3}.v1.{event_type...}.z")
	if err != nil {
		t.Fatal(err)
	}
	if got := parsed.filter(0x8075fffffffffff, 1); got != "geo.*.58.*.v1.>" {
		t.Errorf("filter %s", got)
	}
	if _, err := parseTemplate("geo.{event_type...}.{h3}"); err == nil || !strings.Contains(err.Error(), "must follow {h3}") {
		t.Errorf("error %v", err)
	}
}
