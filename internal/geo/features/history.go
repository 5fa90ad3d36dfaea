package features

import (
	"bytes"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
)

// history is what subscribers have seen of a feature that the open transaction changes: its geometry before the transaction, and
// what each outbox has published of it since. Only a table with REPLICA IDENTITY FULL provides it.
type history struct {
	before  *Version // dropped in its turn among the versions, and the history with it
	known   bool     // before is what the feature was; otherwise it did not exist, or that is unknown
	deleted bool     // the transaction has deleted the feature
	events  []lastEvent
}

// lastEvent is the geometry in the latest event that an outbox has about a feature in the open transaction.
type lastEvent struct {
	outbox  *event.Table
	version *Version
}

// lastPublished returns the geometry that subscribers of an outbox have seen last, or nil if there is none or it is unknown.
func (h *history) lastPublished(outbox *event.Table) *Version {
	for i := range h.events {
		if h.events[i].outbox == outbox {
			return h.events[i].version
		}
	}
	if h.known {
		return h.before
	}
	return nil
}

func (h *history) setLast(outbox *event.Table, v *Version) {
	for i := range h.events {
		if h.events[i].outbox == outbox {
			h.events[i].version = v
			return
		}
	}
	h.events = append(h.events, lastEvent{outbox, v})
}

// remember records what a feature was before its first change in the transaction. With another id it is another feature.
func (c *Changes) remember(at Columns, m *decoder.Message) {
	if !at.full {
		return
	}
	before, after := at.idsOf(m)
	same := before != nil && after != nil && bytes.Equal(before, after)
	if before != nil {
		c.historyOf(at, before, m.Old).deleted = !same
	}
	if after != nil && !same {
		c.historyOf(at, after, nil).deleted = false
	}
}

// historyOf returns the history of a feature, never nil. A new one begins with old, the row before the change, which is nil if the feature
// did not exist. If the feature's history was dropped for lack of memory, the result is an empty one that is not kept.
func (c *Changes) historyOf(at Columns, id []byte, old decoder.Tuple) *history {
	c.key, _ = appendKey(c.key[:0], at.Table, id, nil)
	if h := c.histories[string(c.key)]; h != nil {
		return h
	}
	if c.versions[string(c.key)] != nil { // this is not the first change, and what came before it was dropped
		return new(history)
	}
	h := &history{before: &Version{key: string(c.key), feature: len(c.key)}}
	if old != nil && !c.missed {
		h.before.Geometry = bytes.Clone(old[at.geometryAt].Data)
		h.known = h.before.Geometry != nil || old[at.versionAt].Data != nil // a partition with another identity sends only its key
	}
	if c.histories == nil {
		c.histories = map[string]*history{}
	}
	c.histories[h.before.key] = h
	c.hold(h.before)
	return h
}

// RecordEvent records that an outbox has an event about a feature with geometry now, which is nil if the transaction did not
// provide one. It returns the geometry that the outbox's subscribers have seen before, or nil if that is the same or unknown. Call it once
// for each event, in their order: now becomes the previous geometry of the next. If now is nil, there is a result only if the transaction
// has deleted the feature.
func (c *Changes) RecordEvent(outbox *event.Table, t *Table, id []byte, now *Version) (previous *Version) {
	if len(c.histories) == 0 {
		return nil
	}
	c.key, _ = appendKey(c.key[:0], t, id, nil)
	h := c.histories[string(c.key)]
	if h == nil || now == nil && !h.deleted {
		return nil
	}
	var geometry []byte
	previous = h.lastPublished(outbox)
	if now != nil {
		geometry = now.Geometry
		h.setLast(outbox, now)
	}
	if previous != nil && bytes.Equal(previous.Geometry, geometry) {
		return nil
	}
	return previous
}
