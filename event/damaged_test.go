package event

import "testing"

func TestWhenATableLooksDamaged(t *testing.T) {
	for _, c := range []struct {
		name           string
		found, lacking int
		sparse, want   bool
	}{
		{name: "a table with none of the optional columns never had them", lacking: 4},
		{name: "one usual name among several absent ones is chance", found: 1, lacking: 2},
		{name: "a table with two usual names has lost the others", found: 2, lacking: 2, want: true},
		{name: "a table that lacks just one has lost it", found: 1, lacking: 1, want: true},
		{name: "a sparse table may lack just one", found: 1, lacking: 1, sparse: true},
		{name: "two usual names count in a sparse table too", found: 2, lacking: 1, sparse: true, want: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := looksDamaged(c.found, c.lacking, c.sparse); got != c.want {
				t.Errorf("got %t, want %t", got, c.want)
			}
		})
	}
}
