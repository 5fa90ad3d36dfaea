package router

import (
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
)

// actionLeft is the action of a message that reports where its feature no longer is.
const actionLeft = "left"

// Left makes m the message for subscribers of the place that ev's feature has left. now is the message that Fill has
// just made of ev and g. The subject of m is the one that now would have at the previous place. Otherwise m differs
// from now only in its id and action. Left returns false if there is no such message, because the previous place is
// unknown or has the same subject.
//
// The error is a *event.PoisonError, as for Fill.
func (r *Route) Left(m, now *event.Message, ev *event.Event, g *geometry.Feature) (bool, error) {
	m.Reset()
	if !r.before.isAddressable(r.usesH3) {
		return false, nil
	}
	// The previous place stands in for the present one only while the subject is made. The body names the present one.
	key, cell := r.key, r.cell
	r.cell = r.before.cell
	if !keepsKey(ev) {
		r.key = r.before.key
	}
	r.text = r.appendSubject(r.text[:0], ev)
	r.key, r.cell = key, cell
	subject := len(r.text)
	if err := r.checkLength(ev, "the subject of its previous place"); err != nil {
		return false, err
	}
	if string(r.text) == now.Subject {
		return false, nil
	}
	if err := r.checkPrefix(ev); err != nil {
		return false, err
	}
	r.text = append(append(r.text, now.ID...), event.LeftMark...)
	text := string(r.text)
	m.Subject = text[:subject]
	m.Headers = append(m.Headers, now.Headers...)
	m.SetID(text[subject:])
	m.Body = r.appendFeature(m.Body, ev, []byte(actionLeft), g)
	return true, nil
}
