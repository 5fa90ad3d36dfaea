package inbox

import (
	"context"
	"encoding/json"
	"net/url"
	"slices"

	"github.com/nats-io/nats.go"
)

// original is an entry among the headers of a parked event if its subject or a header had to be changed to fit into the database. It
// holds the subject, and then each name and value, as published and percent-encoded. No header has a colon in its name.
const original = ":original"

// envelope returns the subject of an event, and its headers as JSON, as the table parked stores them.
func (c *Consumer) envelope(ctx context.Context, e *Event) (subject, headers string, err error) {
	published := []string{e.Subject}
	for name, values := range e.raw {
		for _, value := range values {
			published = append(published, name, value)
		}
	}
	stored := make([]string, len(published))
	for i, text := range published {
		if stored[i], err = c.fit(ctx, text); err != nil {
			return "", "", err
		}
	}
	header := headerOf(stored[1:])
	if !slices.Equal(stored, published) {
		for _, text := range published {
			header.Add(original, url.PathEscape(text))
		}
	}
	return stored[0], toJSON(header), nil
}

// parkedEvent returns the event in a row of the table parked. The handler sees subject and headers as they were published. key, aggregate
// and markers keep their stored form, because statements compare them with other rows. So markers is read before the original headers are
// restored.
func parkedEvent(row batchRow) *Event {
	var header nats.Header
	_ = json.Unmarshal([]byte(row.Headers), &header) // envelope has written it
	markers := markersOf(header.Get(nats.MsgIdHdr))
	if published := decode(nats.Header{original: header[original]})[original]; len(published) > 0 {
		row.Subject, header = published[0], headerOf(published[1:])
	}
	e := newEvent(row.Subject, header, row.Body, row.ID)
	e.key = row.ID
	e.aggregate = row.Aggregate
	e.markers = markers
	return e
}

// headerOf returns the header with a list of names and values in turn.
func headerOf(list []string) nats.Header {
	header := nats.Header{}
	for ; len(list) >= 2; list = list[2:] {
		header.Add(list[0], list[1])
	}
	return header
}
