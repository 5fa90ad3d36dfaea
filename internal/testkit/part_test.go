package testkit_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestEachSubtestIsInOnePart(t *testing.T) {
	for setting, want := range map[string]string{"": "abcde", "1/3": "ad", "2/3": "be", "3/3": "c"} {
		t.Setenv("PART", setting)
		part, ran := testkit.PartOf(t), ""
		for name := range strings.SplitSeq("abcde", "") {
			part.Run(name, func(*testing.T) { ran += name })
		}
		if ran != want {
			t.Errorf("PART=%s runs %q, want %q", setting, ran, want)
		}
	}
}
