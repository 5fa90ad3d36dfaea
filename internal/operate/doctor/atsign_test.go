package doctor

import (
	"slices"
	"testing"
)

func TestServersThatCutSubjectsAreKnown(t *testing.T) {
	for version, want := range map[[3]int]bool{
		{2, 9, 25}: true, {2, 10, 27}: true, {2, 10, 28}: false, {2, 11, 0}: true, {2, 11, 1}: true, {2, 11, 2}: false, {2, 12, 0}: false,
	} {
		olderThan := func(major, minor, patch int) bool { return slices.Compare(version[:], []int{major, minor, patch}) < 0 }
		if got := cutsSubjects(olderThan); got != want {
			t.Errorf("%v: got %t, want %t", version, got, want)
		}
	}
}
