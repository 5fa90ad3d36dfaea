package geometry

import (
	"encoding/json"
	"math"
	"reflect"
	"slices"
	"testing"
)

// tileRows returns the reference rows for tiles, and the bounding box of each: from Encode if it returns one, else from the row.
func tileRows(t *testing.T) (rows []map[string]json.RawMessage, boxes [][4]float64) {
	t.Helper()
	wkb := map[string]string{}
	for _, row := range readLines[referenceRow](t, "testdata/geometries.jsonl") {
		wkb[row.ID] = row.EWKB
	}
	rows = readLines[map[string]json.RawMessage](t, "testdata/tiles.jsonl")
	for _, row := range rows {
		var f Feature
		if err := Encode(&f, unhex(t, wkb[read[string](t, row["id"])]), Options{}); err != nil {
			t.Fatal(err)
		}
		box := f.BBox
		if !f.HasBBox {
			box = read[[4]float64](t, row["bbox"])
		}
		boxes = append(boxes, box)
	}
	return rows, boxes
}

func read[T any](t *testing.T, raw json.RawMessage) (v T) {
	t.Helper()
	if err := json.Unmarshal(raw, &v); err != nil {
		t.Fatal(err)
	}
	return v
}

func TestTilesMatchTheReference(t *testing.T) {
	listed, counted := 0, 0
	rows, boxes := tileRows(t)
	for i, row := range rows {
		for name, z := range map[string]int{"tiles_z8": 8, "tiles_z12": 12, "tiles_z14": 14} {
			if want, ok := row[name]; ok {
				listed++
				tiles := AppendTiles(nil, []int{z}, 64, 0, boxes[i])
				if got := triples(tiles); !reflect.DeepEqual(got, read[[][3]int](t, want)) {
					t.Errorf("%s of %s: %v, want %s", name, row["id"], got, want)
				}
			}
			if want, ok := row[name+"_count"]; ok {
				counted++
				checkTileCount(t, string(row["id"]), boxes[i], z, read[int](t, want))
			}
		}
	}
	if listed != 54 || counted != 21 {
		t.Errorf("%d lists and %d counts were compared", listed, counted)
	}
}

func triples(tiles []Tile) (all [][3]int) {
	for _, tile := range tiles {
		all = append(all, [3]int{tile.Z, tile.X, tile.Y})
	}
	return all
}

// checkTileCount checks that a box has want tiles, that a limit of want allows them, and that a limit of one less does not.
func checkTileCount(t *testing.T, id string, box [4]float64, z, want int) {
	t.Helper()
	got := 0
	for _, b := range appendBlocks(nil, z, 0, box) {
		got += b.size()
	}
	if got != want {
		t.Errorf("%s has %d tiles at zoom %d, want %d", id, got, z, want)
	}
	if want > 1e6 {
		return // too many to list
	}
	if all := AppendTiles(nil, []int{z}, want, 0, box); len(all) != want || all[0].Z != z {
		t.Errorf("%s: a limit of %d gives %d tiles", id, want, len(all))
	}
	if less := AppendTiles(nil, []int{z}, want-1, 0, box); len(less) >= want || less[0].Z != z-1 {
		t.Errorf("%s: a limit of %d gives %d tiles of zoom %d", id, want-1, len(less), less[0].Z)
	}
}

func TestTooManyTilesLowerTheZoom(t *testing.T) {
	world := [4]float64{-180, -90, 180, 90}
	town := [4]float64{13.3, 52.5, 13.5, 52.7} // 15 tiles at zoom 12, 160 at 14
	for _, c := range []struct {
		name  string
		zooms []int
		limit int
		box   [4]float64
		want  map[int]int // tiles by zoom
	}{
		{"the world, for two zooms that are reduced to the same one", []int{12, 14}, 64, world, map[int]int{3: 64}},
		{"the world in one tile, because zoom 1 has four", []int{0, 5, MaxZoom}, 3, world, map[int]int{0: 1}},
		{"reduced to a zoom between the two", []int{12, 14}, 64, town, map[int]int{12: 15, 13: 54}},
		{"reduced to the other zoom", []int{12, 14}, 20, town, map[int]int{12: 15}},
		{"all fit", []int{12, 14}, 160, town, map[int]int{12: 15, 14: 160}},
		{"no zoom levels", nil, 64, town, map[int]int{}},
		{"across the antimeridian, where both sides are one tile", []int{0}, 1, [4]float64{179, -17, -179, -16}, map[int]int{0: 1}},
		{"nearly around the world", []int{1, 2}, 8, [4]float64{10, -10, 5, 10}, map[int]int{1: 4, 2: 8}},
		{"beyond the northern edge of the map", []int{10}, 1, [4]float64{13, 86, 13, 90}, map[int]int{10: 1}},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := map[int]int{}
			tiles := AppendTiles(nil, c.zooms, c.limit, 0, c.box)
			for _, tile := range tiles {
				got[tile.Z]++
			}
			if !reflect.DeepEqual(got, c.want) {
				t.Errorf("tiles by zoom %v, want %v", got, c.want)
			}
			checkDistinct(t, tiles)
		})
	}
}

func checkDistinct(t *testing.T, tiles []Tile) {
	t.Helper()
	seen := map[Tile]bool{}
	for _, tile := range tiles {
		if seen[tile] || tile.X < 0 || tile.Y < 0 || max(tile.X, tile.Y) >= 1<<tile.Z {
			t.Errorf("tile %v", tile)
		}
		seen[tile] = true
	}
}

// TestTilesOfTwoBoxesAreTheirUnion is about features that moved. They change the map at both places.
func TestTilesOfTwoBoxesAreTheirUnion(t *testing.T) {
	paris, berlin := [4]float64{2.35, 48.85, 2.35, 48.85}, [4]float64{13.405, 52.525, 13.405, 52.525}
	got := triples(AppendTiles(nil, []int{14}, 64, 0, paris, berlin))
	if want := [][3]int{{14, 8298, 5637}, {14, 8802, 5372}}; !reflect.DeepEqual(got, want) {
		t.Errorf("tiles %v, want %v", got, want)
	}
	square := [4]float64{13.4, 52.52, 13.41, 52.53} // 4 tiles, one of them berlin's
	tiles := AppendTiles(nil, []int{14}, 4, 0, berlin, square)
	if checkDistinct(t, tiles); len(tiles) != 4 {
		t.Errorf("tiles %v: want the 4 of the square", tiles)
	}
	if tiles := AppendTiles(nil, []int{14}, 4, 0, paris, square); tiles[0].Z >= 14 || len(tiles) > 4 {
		t.Errorf("tiles %v: want a lower zoom for 5", tiles)
	}
}

// FuzzTiles checks that there are never more tiles than limit, and that they contain the corners of the box.
func FuzzTiles(f *testing.F) {
	f.Add(179.0, -17.0, -179.0, -16.0, 14, 64)
	f.Add(-180.0, -90.0, 180.0, 90.0, 24, 1)
	f.Fuzz(func(t *testing.T, west, south, east, north float64, zoom, limit int) {
		box := [4]float64{west, south, east, north}
		for i, v := range box {
			if !(math.Abs(v) <= []float64{180, 90}[i%2]) {
				return
			}
		}
		zoom, limit = zoom&31%(MaxZoom+1), 1+limit&255
		if south > north {
			box[1], box[3] = north, south
		}
		tiles := AppendTiles(nil, []int{zoom}, limit, 0, box)
		if checkDistinct(t, tiles); len(tiles) == 0 || len(tiles) > limit {
			t.Fatalf("%d tiles of %d", len(tiles), limit)
		}
		z := tiles[0].Z
		northWest := Tile{z, tileIndex(column(west), z, 0), tileIndex(row(box[3]), z, 0)}
		southEast := Tile{z, tileIndex(column(east), z, 0), tileIndex(row(box[1]), z, 0)}
		for _, corner := range []Tile{northWest, southEast} {
			if !slices.Contains(tiles, corner) {
				t.Errorf("%v of %v is not in %v", corner, box, tiles)
			}
		}
	})
}

// Points lie on both sides of the buffer of each edge and corner of one tile.
func TestABufferAddsTheNeighboursThatReachAPoint(t *testing.T) {
	const zoom, x, y, buffer = 10, 550, 335, 64
	neighbourAt := map[float64]int{60: -1, 70: 0, 4096 - 70: 0, 4096 - 60: 1}
	for right, dx := range neighbourAt {
		for down, dy := range neighbourAt {
			lng := (x+right/4096)/(1<<zoom)*360 - 180
			lat := math.Atan(math.Sinh(math.Pi*(1-2*(y+down/4096)/(1<<zoom)))) * 180 / math.Pi
			got, want := map[Tile]bool{}, map[Tile]bool{}
			for _, tile := range AppendTiles(nil, []int{zoom}, 4, buffer, [4]float64{lng, lat, lng, lat}) {
				got[tile] = true
			}
			for _, tile := range []Tile{{zoom, x, y}, {zoom, x + dx, y}, {zoom, x, y + dy}, {zoom, x + dx, y + dy}} {
				want[tile] = true
			}
			if !reflect.DeepEqual(got, want) {
				t.Errorf("at %v, %v: got %v, want %v", right, down, got, want)
			}
		}
	}
}
