package router

import (
	"bytes"
	"cmp"
	"fmt"
	"strconv"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
)

// locate determines the routing key and the cell of ev. If neither the row nor the geometry provides them, the previous
// ones apply: for a deleted feature they are the last that is known. It sets r.key, r.cell and r.before, which Left and PreviousKey still
// read after Fill.
func (r *Route) locate(ev *event.Event, g *geometry.Feature) {
	r.key = r.key[:0]
	r.cell = 0
	if r.config.Table.Changes {
		r.locateChange(ev, g)
		return
	}
	if r.config.Table.Kind != event.KindFeature {
		return
	}
	r.locateNow(ev, g)
	r.locateBefore(ev, g)
	if r.cell == 0 {
		r.cell = r.before.cell
	}
	if len(r.key) == 0 {
		r.key = append(r.key, r.before.key...)
	}
	r.locateByDecimalKeys(ev)

	// A follower of any area may have the feature.
	if isGone := g != nil && g.Status == geometry.StatusMissing; isGone && r.cell == 0 {
		r.cell = everywhere
	}
}

// locateNow determines where the feature is. The row's key takes precedence. If that key is a cell, it is also the
// feature's cell. The geometry's point provides what is missing. It expects r.key and r.cell to be empty, and leaves them so if they are
// unknown. g may be nil.
func (r *Route) locateNow(ev *event.Event, g *geometry.Feature) {
	r.key = append(r.key, ev.RoutingKey...)
	if cell, ok := geometry.ParseCell(ev.RoutingKey); ok {
		r.cell = cell
		return
	}
	if g == nil || !g.HasPoint {
		return
	}
	needsCell := len(r.key) == 0 || r.usesH3
	if !needsCell {
		return
	}
	if cell, ok := geometry.Cell(g.Lon, g.Lat, r.config.H3Resolution); ok {
		r.cell = uint64(cell)
		if len(r.key) == 0 {
			r.key = geometry.AppendCell(r.key, r.cell)
		}
	}
}

// appendSubject appends ev's subject. It uses the results of locate and, for a published table, of readKeyColumns.
// The subject is complete only if checkLength accepts it.
func (r *Route) appendSubject(dst []byte, ev *event.Event) []byte {
	r.omitted = 0
	for i := range r.subject {
		e := &r.subject[i]
		if r.coversAll(e.token) {
			dst = r.appendAll(dst, e.token)
			continue
		}

		switch e.token {
		case literal:
			dst = append(dst, e.text...)
		case aggregateType:
			dst = r.appendBounded(dst, e, ev.AggregateType)
		case aggregateID:
			dst = r.appendBounded(dst, e, ev.AggregateID)
		case eventType:
			dst = r.appendBounded(dst, e, ev.EventType)
		case routingKey:
			dst = r.appendBounded(dst, e, r.key)
		case column:
			value := ev.Column(e.text)
			if e.orType && len(value) == 0 {
				value = ev.EventType
			}
			dst = r.appendBounded(dst, e, value)
		case keyColumn:
			dst = r.appendBounded(dst, e, e.value)
		case h3Cells:
			dst = geometry.AppendCellTokens(dst, r.cell, r.config.H3Resolution)
		case partition:
			dst = strconv.AppendUint(dst, hash(ev.AggregateID)%e.modulo, 10)
		}
	}
	return dst
}

// appendBounded is e.appendValue. It only counts a value that is too long for a subject, because encoding can triple its size.
func (r *Route) appendBounded(dst []byte, e *element, v []byte) []byte {
	if len(v) > r.config.MaxSubject {
		r.omitted += len(v)
		return dst
	}
	return e.appendValue(dst, v)
}

// checkLength returns an error if the subject that appendSubject has put into r.text is too long. what names it.
func (r *Route) checkLength(ev *event.Event, what string) error {
	size := len(r.text) + r.omitted
	switch {
	case r.omitted > 0:
		return r.poison(ev, "", fmt.Sprintf("%s has %d bytes or more: at most %d are allowed", what, size, r.config.MaxSubject))
	case size > r.config.MaxSubject:
		return r.poison(ev, "", fmt.Sprintf("%s has %d bytes: at most %d are allowed", what, size, r.config.MaxSubject))
	}
	return nil
}

// appendValue appends v as one token, or with e.dots as one token for each part between its dots.
func (e *element) appendValue(dst, v []byte) []byte {
	for e.dots {
		part, rest, found := bytes.Cut(v, []byte("."))
		if !found {
			break
		}
		dst = append(AppendToken(dst, part), '.')
		v = rest
	}
	return AppendToken(dst, v)
}

// checkPrefix returns an error if the row has chosen a subject that belongs to the server. r.text holds the subject, in which a
// leading $ is encoded.
func (r *Route) checkPrefix(ev *event.Event) error {
	if r.openPrefix && (bytes.HasPrefix(r.text, []byte("%24")) || bytes.HasPrefix(r.text, []byte("_INBOX"))) {
		subject, _ := event.DecodeHeaderValue(string(r.text))
		return r.poison(ev, "", fmt.Sprintf("its subject %.200q is not allowed: subjects that begin with $ or _INBOX belong to the server", cmp.Or(subject, string(r.text))))
	}
	return nil
}

// hash is 64-bit FNV-1a. Subjects depend on it, so it must never change. The function partition() of NATS' subject mappings has 32 bits, and gives
// other numbers.
func hash(v []byte) uint64 {
	h := uint64(14695981039346656037)
	for _, b := range v {
		h = (h ^ uint64(b)) * 1099511628211
	}
	return h
}
