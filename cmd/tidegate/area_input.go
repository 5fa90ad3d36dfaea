package main

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"

	"github.com/tidegate-cdc/tidegate/area"
	"github.com/tidegate-cdc/tidegate/internal/config"
)

// maxAreaFile is the size of the largest file with an area. Package area limits what is in it.
const maxAreaFile = 32 << 20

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
		return fromWKT(text)
	}
	return area.GeoJSON(text)
}

// fromWKT reads WKT, or the EWKT of PostGIS. text must match wktStart.
func fromWKT(text []byte) (*area.Area, error) {
	if srid := wktStart.FindSubmatch(text)[1]; len(srid) > 0 {
		if string(srid) != "4326" {
			return nil, fmt.Errorf("read WKT: SRID %.30s: want degrees (EPSG:4326); convert it with ST_Transform(geom, 4326)", srid)
		}
		_, text, _ = bytes.Cut(text, []byte(";"))
	}
	return area.WKT(text)
}
