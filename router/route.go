// Package router turns an Event and its feature's geometry into the message to publish: subject, headers and body. The
// same input always yields the same bytes.
//
// Begin with [New], which parses the subject template of one outbox, and call [Route.Fill] for each event. The package's Example prints the
// message of one event. The example JetStream of [github.com/tidegate-cdc/tidegate/slot] routes the rows of a replication slot.
//
// Only [AppendToken] is promised to stay from one release to the next.
package router

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/text/pgarray"
)

// DefaultMaxSubject is the longest subject, in bytes, that fits into NATS's default control line of 4,096 bytes
// together with a reply subject and sizes.
const DefaultMaxSubject = 3840

// Config describes the messages of one outbox.
type Config struct {
	// Source is the source's name, which is part of every Nats-Msg-Id.
	Source string
	// Table is the outbox.
	Table *event.Table
	// Subject is the subject template.
	Subject string
	// H3Resolution is the resolution of {h3} and of computed routing keys, from 0 to 15.
	H3Resolution int
	// Tiles selects the map tiles that a feature's message lists.
	Tiles Tiles
	// MaxSubject is the length of the longest subject in bytes. 0 means DefaultMaxSubject.
	MaxSubject int
	// Format is "cloudevents" for CloudEvents in binary mode. "" and "tidegate" mean the bridge's own headers alone.
	Format string
	// TileBuffer is the margin around each tile, in 4096ths of a tile, within which a feature counts as being in it.
	TileBuffer int
}

// Tiles selects the map tiles that a feature's message lists. These are the tiles of its bounding box at each of the
// zooms, at most Max per zoom. Zooms must be in ascending order. If there are none, no tiles are listed.
type Tiles struct {
	Zooms []int
	Max   int
}

// MaxBytes returns how many bytes of a message's body the tiles take at most.
func (t Tiles) MaxBytes() int {
	const longest = len("[24,16777215,16777215],")
	return longest * len(t.Zooms) * t.Max
}

// Route makes the messages of one outbox. It is not safe for concurrent use.
type Route struct {
	config  Config
	subject []element
	filter  string
	// source is the encoded source and its slash, with which positions begin.
	source string
	// table is source followed by the encoded table and its slash, with which message ids begin.
	table  string
	usesH3 bool

	// open is set if rows choose their destination: see Open.
	open bool
	// openPrefix is set if the template is open, and its first token depends on the row.
	openPrefix bool
	// cloud is nil unless the format is CloudEvents.
	cloud *cloudEvents

	// The remaining fields describe the current message, in reused memory.

	// text holds the subject and the headers, before they become one string.
	text   []byte
	fields []field
	// omitted counts the bytes of values that the subject in text lacks, because each is longer than a subject may be.
	omitted int
	// names is where checkRepeated sorts the names of the row's headers.
	names [][]byte
	// key is the routing key.
	key []byte
	// cell is the H3 cell, or 0 if there is none.
	cell uint64
	// before is where the feature was.
	before place
	// marker is set if the message concerns a whole table.
	marker bool
	tiles  []geometry.Tile

	committed, created clock
}

// New parses the subject template. Its error names the template and the problem, and suggests a correction.
func New(c Config) (*Route, error) {
	switch {
	case c.Table == nil:
		return nil, errors.New("route outbox: no table is given")
	case c.Source == "":
		return nil, fmt.Errorf("route outbox %s: the source has no name", c.Table.Name)
	case c.H3Resolution < 0 || c.H3Resolution > geometry.MaxResolution:
		return nil, fmt.Errorf("route outbox %s: h3_resolution %d: want 0 to %d", c.Table.Name, c.H3Resolution, geometry.MaxResolution)
	}

	if c.MaxSubject <= 0 {
		c.MaxSubject = DefaultMaxSubject
	}
	subject, err := parseSubject(c.Subject, c.Table)
	if err != nil {
		return nil, fmt.Errorf("route outbox %s: subject %q: %w", c.Table.Name, c.Subject, err)
	}

	r := &Route{config: c, subject: subject, filter: filter(subject, c.H3Resolution)}
	r.source = strings.TrimSuffix(string(event.AppendMsgID(nil, c.Source, "", nil, "")), "/")
	r.table = string(event.AppendMsgID(nil, c.Source, c.Table.Name, nil, ""))
	for _, e := range subject {
		r.usesH3 = r.usesH3 || e.token == h3Cells
		r.open = r.open || e.dots || e.token == column
	}
	r.openPrefix = r.open && (r.filter[0] == '*' || r.filter[0] == '>')

	for _, h := range c.Table.Headers {
		if err := r.checkName([]byte(h.Name)); err != nil {
			return nil, fmt.Errorf("route outbox %s: headers: %w", c.Table.Name, err)
		}
	}

	switch c.Format {
	case "", "tidegate":
	case "cloudevents":
		r.cloud = newCloudEvents(c.Source, c.Table.Name)
	default:
		return nil, fmt.Errorf("route outbox %s: format %q: want tidegate or cloudevents", c.Table.Name, c.Format)
	}
	return r, nil
}

// Subjects returns the wildcard subject that covers every subject of the template, such as "outbox.*.*".
func (r *Route) Subjects() string { return r.filter }

// AggregateSubjects returns the wildcard subject that covers the subjects of one aggregate's events, such as "outbox.order.1001". own is
// false if it does not name the aggregate's id, so that it covers the events of other aggregates too.
func (r *Route) AggregateSubjects(typ, id string) (subject string, own bool) {
	// A wildcard may have replaced the id's token, so only another id shows whether it counts.
	differ := func(a, b string) bool { return r.filterOf(typ, a, 0) != r.filterOf(typ, b, 0) }
	own = true
	for at := range max(len(r.idColumns()), 1) {
		before := "{" + strings.Repeat("x,", at)
		own = own && differ(before+"a}", before+"b}")
	}
	return r.filterOf(typ, id, hash([]byte(id))), own
}

// idColumns returns the columns of the aggregate id, if it has several.
func (r *Route) idColumns() []string { return r.config.Table.Fields["aggregate_id"].Columns }

// filterOf returns the wildcard subject of the template with an aggregate's type, id and hash filled in.
func (r *Route) filterOf(typ, id string, idHash uint64) string {
	elements := make([]element, len(r.subject))
	for i := range r.subject {
		e := &r.subject[i]
		switch at := slices.Index(r.idColumns(), e.text); {
		case e.token == aggregateType:
			elements[i].text = string(e.appendValue(nil, []byte(typ)))
		case e.token == aggregateID:
			elements[i].text = string(e.appendValue(nil, []byte(id)))
		case e.token == column && at >= 0 && !e.orType:
			elements[i].text = string(e.appendValue(nil, []byte(pgarray.Element(id, at))))
		case e.token == partition:
			elements[i].text = strconv.FormatUint(idHash%e.modulo, 10)
		default:
			elements[i] = element{token: e.token, text: e.text, dots: e.dots}
		}
	}
	return filter(elements, r.config.H3Resolution)
}

// Open reports whether the template names a column of an outbox, or keeps the dots of a value. Rows then choose their destination, and a
// stream may take only a part of Subjects.
func (r *Route) Open() bool { return r.open }

// hasH3 is false in a program that was built without cgo.
var _, hasH3 = geometry.Cell(0, 0, 0)

// Fill makes m the message of ev, which must belong to the outbox of r. m does not alias memory of ev or g. g is the
// feature's geometry. If none was looked up, it is nil or has no Status, and the message does not describe it.
//
// The error is a *event.PoisonError: this row can never be published as it is. m is then empty.
func (r *Route) Fill(m *event.Message, ev *event.Event, g *geometry.Feature) error {
	m.Reset()
	if r.config.Table.Kind == event.KindFeature && !hasH3 {
		return r.poison(ev, "", "a feature needs H3, which is written in C, and this program was built without cgo")
	}

	if err := r.checkFeatureValues(ev); err != nil {
		return err
	}
	r.locate(ev, g)
	if r.config.Table.Changes {
		if err := r.readKeyColumns(ev); err != nil {
			return err
		}
	}

	r.text = r.appendSubject(r.text[:0], ev)
	r.fields = r.fields[:0]
	subject := len(r.text)
	if err := r.checkLength(ev, "its subject"); err != nil {
		return err
	}
	if err := r.checkPrefix(ev); err != nil {
		return err
	}

	// The order matters: the row's headers override the bridge's, the configured ones override both, and CloudEvents copies the result.
	r.ownHeaders(ev)
	if err := r.rowHeaders(ev); err != nil {
		return err
	}
	r.mappedHeaders(ev)
	if r.cloud != nil {
		r.cloudHeaders(ev)
	}
	if err := r.checkHeaderBlock(ev); err != nil {
		return err
	}

	// The subject and all headers share this one allocation.
	text := string(r.text)
	m.Subject = text[:subject]
	m.Headers = slices.Grow(m.Headers, len(r.fields))
	for i := range r.fields {
		m.Headers = append(m.Headers, r.fields[i].header(text))
	}
	m.ID = m.Headers[0].Value

	switch {
	case r.config.Table.Kind == event.KindFeature && !r.marker:
		m.Body = r.appendFeature(m.Body, ev, ev.EventType, g)
	case r.config.Table.Changes:
		m.Body = r.appendChange(m.Body, ev)
	default:
		m.Body = append(m.Body, ev.Payload...)
	}
	return nil
}

func (r *Route) poison(ev *event.Event, column, reason string) error {
	return &event.PoisonError{Table: r.config.Table.Name, Column: column, ID: ev.ShortID(), Reason: reason}
}
