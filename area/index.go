//go:build cgo

package area

import (
	"math"
)

// index compares boxes with an area, and looks only at the shapes and edges near each. It is not safe for concurrent use.
type index struct {
	shapes []shape
	all    *node           // of the shapes
	edges  map[int32]*node // of each shape that has more than a leaf holds
	// steps is how many more nodes, shapes and edges may be looked at. Once it is negative, the results of relate mean nothing.
	steps int64
}

func newIndex(shapes []shape, steps int64) *index {
	x := &index{shapes: shapes, edges: map[int32]*node{}, steps: steps}
	x.all = newTree(len(shapes), func(i int32) box { return shapes[i].bounds })
	for i, s := range shapes {
		if len(s.edges) > leafSize {
			x.edges[int32(i)] = newTree(len(s.edges), func(i int32) box { return s.edges[i].bounds() })
		}
	}
	return x
}

// relate compares b with the area. If several shapes contain b only together, the result is partly.
func (x *index) relate(b box) relation {
	best := apart
	matters := func(bounds box) bool {
		switch best {
		case apart:
			return bounds.meets(b)
		case partly: // only a shape that contains b changes the result
			return bounds.south <= b.south && b.north <= bounds.north && bounds.meets(b)
		default:
			return false
		}
	}
	x.search(x.all, matters, func(i int32) {
		if s := &x.shapes[i]; matters(s.bounds) {
			best = max(best, s.relateBy(b, func(here box) (bool, bool) { return x.scan(i, here) }))
		}
	})
	return best
}

// scan is shape.scan for the shape with this number.
func (x *index) scan(i int32, b box) (touches, odd bool) {
	s := &x.shapes[i]
	x.steps--
	if x.steps < 0 {
		return true, false // which ends the shifts of relateBy
	}
	if len(s.edges) <= leafSize {
		x.steps -= int64(len(s.edges))
		return s.scan(b)
	}

	corner := position{b.west, b.south}
	matters := func(bounds box) bool {
		if touches || bounds.north < b.south {
			return false
		}
		if bounds.south > b.north {
			return s.filled && bounds.west <= corner.lon && corner.lon < bounds.east
		}
		return bounds.west <= b.east && b.west <= bounds.east
	}
	x.search(x.edges[i], matters, func(j int32) {
		touches = touches || s.edges[j].touches(b)
		if s.filled && s.edges[j].above(corner) {
			odd = !odd
		}
	})
	return touches, odd
}

// search visits the items of each leaf below n whose bounds matter.
func (x *index) search(n *node, matters func(box) bool, visit func(int32)) {
	x.steps--
	if x.steps < 0 || !matters(n.bounds) {
		return
	}
	if n.low != nil {
		x.search(n.low, matters, visit)
		x.search(n.high, matters, visit)
		return
	}
	x.steps -= int64(len(n.items))
	for _, i := range n.items {
		visit(i)
	}
}

// node is a part of a tree of boxes. It has either two halves or items.
type node struct {
	bounds    box
	low, high *node
	items     []int32
}

const (
	leafSize = 32
	// maxSplits is how many levels of a tree are divided by place. Further levels are divided by count, which bounds the depth.
	maxSplits = 24
)

// newTree returns the tree of the items 0 to count-1.
func newTree(count int, boundsOf func(int32) box) *node {
	items := make([]int32, count)
	for i := range items {
		items[i] = int32(i)
	}
	return newNode(items, boundsOf, maxSplits)
}

// newNode reorders items, and returns their tree.
func newNode(items []int32, boundsOf func(int32) box, splits int) *node {
	n := &node{bounds: box{math.Inf(1), math.Inf(1), math.Inf(-1), math.Inf(-1)}}
	for _, i := range items {
		n.bounds = n.bounds.with(boundsOf(i))
	}
	if len(items) <= leafSize {
		n.items = items
		return n
	}

	low := 0
	for at, i := range items {
		if splits > 0 && n.bounds.hasInLowHalf(boundsOf(i)) {
			items[low], items[at] = i, items[low]
			low++
		}
	}
	if min(low, len(items)-low) < leafSize/4 { // small leaves take more memory than their items
		low = len(items) / 2
	}
	n.low = newNode(items[:low], boundsOf, splits-1)
	n.high = newNode(items[low:], boundsOf, splits-1)
	return n
}

// hasInLowHalf reports whether the centre of c lies in the western half of a wide b, or in the southern half of a tall one.
func (b box) hasInLowHalf(c box) bool {
	if b.east-b.west > b.north-b.south {
		return c.west+c.east < b.west+b.east
	}
	return c.south+c.north < b.south+b.north
}

// meets reports whether b overlaps c, or c shifted by a multiple of 360 degrees.
func (b box) meets(c box) bool {
	if c.south > b.north || c.north < b.south {
		return false
	}
	turn := math.Ceil((b.west - c.east) / 360)
	return c.west+turn*360 <= b.east
}
