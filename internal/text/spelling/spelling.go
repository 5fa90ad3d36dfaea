// Package spelling compares words, for suggestions after a typo.
package spelling

// Distance returns the number of insertions, deletions, replacements and swaps of adjacent bytes between a and b.
func Distance(a, b string) int { return distance(a, b, 1) }

// DistanceWithoutSwaps returns the number of insertions, deletions and replacements between a and b. A swap is two of them.
func DistanceWithoutSwaps(a, b string) int { return distance(a, b, 2) }

func distance(a, b string, swapCost int) int {
	d := make([][]int, len(a)+1) // between the first i bytes of a and the first j bytes of b
	for i := range d {
		d[i] = make([]int, len(b)+1)
		for j := range d[i] {
			switch {
			case i == 0 || j == 0:
				d[i][j] = i + j
			case a[i-1] == b[j-1]:
				d[i][j] = d[i-1][j-1]
			default:
				d[i][j] = 1 + min(d[i-1][j], d[i][j-1], d[i-1][j-1])
			}
			if i < 2 || j < 2 {
				continue
			}
			isSwap := a[i-1] == b[j-2] && a[i-2] == b[j-1]
			if isSwap {
				d[i][j] = min(d[i][j], d[i-2][j-2]+swapCost)
			}
		}
	}
	return d[len(a)][len(b)]
}
