// Package area converts an area of the Earth into subject filters for a NATS consumer.
//
// The subject of a feature contains the H3 cell of its routing point, {h3} in the subject template. A Cover is a list of filters
// that do not overlap. Together they match
//
//   - every feature whose routing point lies in the area or on its edge, and
//   - otherwise only features whose routing point lies within Margin of the area.
//
// Area.Holds tells which of them are in the area.
//
// The filters also match "left" messages: one for each event that moves a feature out of a cell, if its previous cell is known.
//
// A feature whose outbox row supplies a cell is followed by that cell. A feature without a position is not in any area.
//
// Positions are in degrees, longitude first. A line between two positions is straight in degrees, as in RFC 7946.
package area

import (
	"errors"
	"fmt"
	"math"
)

// Area is an area of the Earth, made of surfaces, lines and points. It is immutable and safe for concurrent use.
type Area struct{ shapes []shape }

// Box returns the area between two longitudes and two latitudes. If west is greater than east, it crosses the antimeridian.
func Box(west, south, east, north float64) (*Area, error) {
	for _, p := range []position{{west, south}, {east, north}} {
		if err := p.check(); err != nil {
			return nil, fmt.Errorf("read bounding box: %w", err)
		}
	}
	switch {
	case south > north:
		return nil, fmt.Errorf("read bounding box: south %v is above north %v: the order is west, south, east, north", south, north)
	case west > east:
		east += 360
	}
	if east-west > 360 {
		return nil, errors.New("read bounding box: it is wider than the world")
	}
	s := shape{filled: true}
	s.line(position{west, south}, position{east, south})
	s.line(position{west, north}, position{east, north})
	if east-west < 360 { // a box around the world has no western and eastern edge
		s.line(position{west, south}, position{west, north})
		s.line(position{east, south}, position{east, north})
	}
	return &Area{shapes: []shape{s}}, nil
}

// position is a position in degrees.
type position struct{ lon, lat float64 }

// maxLon is the largest absolute longitude that is accepted: one turn beyond 180.
const maxLon = 180 + 360

func (p position) check() error {
	switch {
	case !(math.Abs(p.lon) <= maxLon):
		return fmt.Errorf("%v is no longitude: positions are degrees (EPSG:4326), longitude first", p.lon)
	case !(math.Abs(p.lat) <= 90):
		return fmt.Errorf("%v is no latitude: positions are degrees (EPSG:4326), longitude first", p.lat)
	default:
		return nil
	}
}
