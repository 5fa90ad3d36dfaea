package geometry

import "strconv"

// MaxResolution is the finest resolution of H3.
const MaxResolution = 15

// AppendCell appends a cell in the form that ParseCell reads.
func AppendCell(dst []byte, cell uint64) []byte { return strconv.AppendUint(dst, cell, 16) }

// Resolution returns the resolution of a cell.
func Resolution(cell uint64) int { return int(cell >> 52 & 15) }

// AppendCellTokens appends a cell as subject tokens: its base cell and one digit for each resolution. There are always res+1
// tokens, so a prefix of them names an area. A finer cell is truncated to its parent, and a coarser one is padded with x. Cell 0
// means no cell, and all its tokens are x. The bit layout is described in the H3 documentation, "H3Index Bit Layout".
func AppendCellTokens(dst []byte, cell uint64, res int) []byte {
	own := Resolution(cell)
	if cell == 0 {
		own = -1
		dst = append(dst, 'x')
	} else {
		dst = strconv.AppendUint(dst, cell>>45&127, 10)
	}
	for r := 1; r <= res; r++ {
		digit := byte('x')
		if r <= own {
			digit = '0' + byte(cell>>(3*(MaxResolution-r))&7)
		}
		dst = append(dst, '.', digit)
	}
	return dst
}
