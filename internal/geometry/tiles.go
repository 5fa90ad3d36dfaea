package geometry

import (
	"math"
	"slices"
)

// Tile is a web map tile (web mercator, XYZ). At zoom Z the world has 2^Z columns X, counted from the west, and 2^Z rows Y,
// counted from the north.
type Tile struct{ Z, X, Y int }

// MaxZoom is the finest zoom of a Tile.
const MaxZoom = 24

// tileExtent is the width of a tile in the units of a buffer, as in ST_AsMVTGeom.
const tileExtent = 4096

// AppendTiles appends the tiles that contain a position of any of the boxes. Each box is a published bounding box: west, south,
// east, north, with west greater than east if it crosses the antimeridian. Positions beyond the edge of the map, at 85 degrees,
// belong to its outermost row.
//
// zooms must ascend. For each zoom at most limit tiles are appended. If a zoom needs more, the tiles of the next lower zoom that
// needs no more are used instead, and are appended only once. So the tiles of the highest appended zoom that is not above Z cover
// the boxes as seen at zoom Z. limit must be at least 1. The work is bounded by limit, not by the size of the boxes.
//
// A tile reaches beyond its edges by buffer 4096ths of its width, as a renderer cuts it.
func AppendTiles(dst []Tile, zooms []int, limit, buffer int, boxes ...[4]float64) []Tile {
	margin := 0.0
	if buffer > 0 {
		margin = float64(buffer+1) / tileExtent // a renderer rounds positions to its units
	}
	last := -1
	for _, z := range zooms {
		// The first zoom that fits becomes last, which ends this loop.
		for ; z > last; z-- {
			if tiles, ok := appendZoom(dst, z, limit, margin, boxes); ok {
				dst, last = tiles, z
			}
		}
	}
	return dst
}

// appendZoom appends the tiles of one zoom. It reports false if there are more than limit. The caller must then drop the result, and go on
// with its own dst.
func appendZoom(dst []Tile, z, limit int, margin float64, boxes [][4]float64) ([]Tile, bool) {
	all := make([]block, 0, 4)
	for _, box := range boxes {
		all = appendBlocks(all, z, margin, box)
	}
	start := len(dst)
	for i, b := range all {
		if b.size() > limit {
			return nil, false
		}
		for x := b.left; x <= b.right; x++ {
			for y := b.top; y <= b.bottom; y++ {
				if !anyHolds(all[:i], x, y) {
					dst = append(dst, Tile{Z: z, X: x, Y: y})
				}
			}
		}
	}
	return dst, len(dst)-start <= limit
}

// block is a rectangle of tiles, including its last column and row.
type block struct{ left, top, right, bottom int }

func (b block) size() int { return (b.right - b.left + 1) * (b.bottom - b.top + 1) }

func anyHolds(blocks []block, x, y int) bool {
	return slices.ContainsFunc(blocks, func(b block) bool { return b.left <= x && x <= b.right && b.top <= y && y <= b.bottom })
}

// appendBlocks appends the tiles of a box, as two blocks if it crosses the antimeridian. margin is in tiles.
func appendBlocks(dst []block, z int, margin float64, box [4]float64) []block {
	b := block{
		left: tileIndex(column(box[0]), z, -margin), top: tileIndex(row(box[3]), z, -margin),
		right: tileIndex(column(box[2]), z, margin), bottom: tileIndex(row(box[1]), z, margin),
	}
	if box[0] <= box[2] {
		return append(dst, b)
	}
	west, east := b, b
	west.right, east.left = 1<<z-1, 0
	return append(dst, west, east)
}

// column and row return a position as a share of the map's width and height.
func column(lon float64) float64 { return asWritten(lon)/360 + 0.5 }

func row(lat float64) float64 {
	sin := math.Sin(asWritten(lat) * math.Pi / 180)
	return 0.5 - math.Atanh(sin)/(2*math.Pi)
}

// asWritten returns an ordinate as AppendNumber writes it, so that a consumer computes the same tiles from the message.
func asWritten(v float64) float64 { return math.RoundToEven(v*scale) / scale }

// tileIndex returns the tile at a share of the map's width or height, moved by shift tiles. Positions beyond the map get the outermost tile.
func tileIndex(share float64, z int, shift float64) int {
	n := float64(int(1) << z)
	return int(min(max(math.Floor(share*n+shift), 0), n-1))
}
