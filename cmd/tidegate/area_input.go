package main

import (
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"

	"github.com/twpayne/go-geom/encoding/geojson"
	"github.com/twpayne/go-geom/encoding/wkt"

	"github.com/tidegate-cdc/tidegate/area"
	"github.com/tidegate-cdc/tidegate/internal/config"
)

// Limits of an area's file.
const (
	maxAreaFile = 32 << 20
	maxWKTDepth = 32 + 3 // parentheses: of collections, and of a MULTIPOLYGON in them
	// The parser of WKT needs memory for every position and part before package area can count them, so WKT has lower limits.
	maxWKTPositions = 1_000_000
	maxWKTParts     = 250_000 // a part is a list in parentheses, or EMPTY
	// areaMemory is the size near which the garbage collector keeps the heap. The largest area leaves more garbage than that.
	areaMemory = 180 << 20
)

var (
	wktStart = regexp.MustCompile(`(?i)^\s*(?:SRID=(\d+);\s*)?((?:MULTI)?(?:POINT|LINESTRING|POLYGON)|GEOMETRYCOLLECTION)[\sZM]*(?:\(|EMPTY)`)
	// extent matches a box as ST_Extent prints it.
	extent = regexp.MustCompile(`(?i)^\s*BOX\s*\(([^\s,]+) ([^\s,]+), ?([^\s,]+) ([^\s,]+)\)\s*$`)
)

func readBox(text string) (*area.Area, error) {
	box, err := boxNumbers(text)
	if err != nil {
		return nil, err
	}
	return area.Box(box[0], box[1], box[2], box[3])
}

// boxNumbers returns west, south, east and north. It also takes them in brackets, or as ST_Extent prints them. readBox checks their range.
func boxNumbers(text string) ([]float64, error) {
	if wktStart.MatchString(text) {
		return nil, fmt.Errorf("--bbox %.30q: want 4 numbers, got WKT, which --geojson reads from a file or from standard input", text)
	}
	parts := strings.Split(strings.Trim(extent.ReplaceAllString(text, "$1,$2,$3,$4"), "[]() "), ",")
	if len(parts) != 4 {
		return nil, fmt.Errorf("--bbox %q: want 4 numbers, got %d", text, len(parts))
	}
	var box [4]float64
	for i, part := range parts {
		v, err := strconv.ParseFloat(strings.TrimSpace(part), 64)
		if err != nil {
			return nil, fmt.Errorf("--bbox %q: %q is not a number", text, part)
		}
		box[i] = v
	}
	return box[:], nil
}

// readArea reads GeoJSON or WKT from a file, or from stdin if the name is -.
func readArea(name string, stdin io.Reader) (a *area.Area, err error) {
	var text []byte
	if name == "-" {
		text, err = config.ReadText(stdin, maxAreaFile)
	} else {
		text, err = config.ReadFile(name, maxAreaFile)
	}
	switch {
	case err != nil && (wktStart.MatchString(name) || strings.HasPrefix(name, "{")):
		return nil, fmt.Errorf("--geojson %.30q: want the name of a file, not the GeoJSON or WKT itself; - is standard input", name)
	case err != nil:
		return nil, fmt.Errorf("read GeoJSON: %w", err)
	case wktStart.Match(text):
		if text, err = fromWKT(string(text)); err != nil {
			return nil, fmt.Errorf("read WKT: %w", err)
		}
	}
	return area.GeoJSON(text)
}

// fromWKT converts WKT, or the EWKT of PostGIS, to GeoJSON. text must match wktStart.
func fromWKT(text string) ([]byte, error) {
	if srid := wktStart.FindStringSubmatch(text)[1]; srid != "" {
		if srid != "4326" {
			return nil, fmt.Errorf("SRID %s: want degrees (EPSG:4326); convert it with ST_Transform(geom, 4326)", srid)
		}
		_, text, _ = strings.Cut(text, ";")
	}
	parts := strings.Count(text, "(") + strings.Count(strings.ToUpper(text), "EMPTY")
	if strings.Count(text, ",") >= maxWKTPositions || parts > maxWKTParts {
		return nil, fmt.Errorf("it has more than the limit of %d positions, or of %d lists in parentheses: "+
			"give it as GeoJSON, which has higher limits, or simplify it, as with ST_SimplifyPreserveTopology", maxWKTPositions, maxWKTParts)
	}
	depth := 0
	for _, r := range text {
		switch r {
		case '(':
			depth++
		case ')':
			depth--
		}
		if depth > maxWKTDepth {
			return nil, fmt.Errorf("it is nested deeper than the limit of %d parentheses", maxWKTDepth)
		}
	}
	g, err := wkt.Unmarshal(strings.TrimSpace(text))
	if err != nil {
		return nil, err
	}
	return geojson.Marshal(g)
}
