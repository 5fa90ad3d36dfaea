package inbox

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

// Event is one event of the outbox, read from its message. A field is empty if the message lacks its header.
type Event struct {
	// ID is the Nats-Msg-Id. It identifies the event in all streams and for all time.
	ID   string
	Type string
	// AggregateType is the collection if the event concerns a feature.
	AggregateType string
	AggregateID   string
	// Version is the version of the aggregate, or 0 if it is unknown.
	Version int64
	// SchemaVersion is the version of the payload, or 0 if it is unknown.
	SchemaVersion int
	// CommittedAt is when the producer's transaction was committed.
	CommittedAt time.Time
	// Late says why the event is out of its place: see Tidegate-Late in docs/messages.md.
	Late    string
	Subject string
	// Header holds all headers, decoded.
	Header nats.Header
	// Data is the payload. It is nil for NULL.
	Data []byte
	// Marker is "truncated", "snapshot_begin" or "snapshot_end" if the event concerns a whole table, and otherwise empty. A marker is
	// applied after all earlier events of its table, and before all later ones.
	Marker string

	// aggregate is the same for events that are applied in order.
	aggregate string
	// markers is the aggregate of the markers of the event's table.
	markers string
	// key is the ID as the database stores it.
	key string
	// raw holds the headers as they were published.
	raw nats.Header
	streamPlace
	size     int
	read     time.Time
	finished bool
}

// newEvent interprets a message. fallback is the id of a message without one, such as one that tidegate did not publish.
func newEvent(subject string, header nats.Header, data []byte, fallback string) *Event {
	e := &Event{Subject: subject, Header: decode(header), Data: data, raw: header, size: len(data) + len(subject)}
	for name, values := range header {
		for _, value := range values {
			e.size += len(name) + len(value) + headerMemory
		}
	}

	e.ID = header.Get(nats.MsgIdHdr) // ids are compared as they are
	e.ID = cmp.Or(e.ID, fallback)

	get := e.Header.Get
	e.Type = get("Tidegate-Event-Type")
	e.AggregateType = get("Tidegate-Aggregate-Type")
	e.AggregateID = get("Tidegate-Aggregate-Id")
	e.Version, _ = strconv.ParseInt(get("Tidegate-Version"), 10, 64) // 0 if it is no number
	e.SchemaVersion, _ = strconv.Atoi(get("Schema-Version"))
	e.CommittedAt, _ = time.Parse(time.RFC3339Nano, get("Tidegate-Committed-At"))
	e.Late = get("Tidegate-Late")
	if get("Tidegate-Null") != "" {
		e.Data = nil
	} else if data == nil {
		e.Data = []byte{}
	}

	e.key = storable(e.ID)
	e.aggregate = storable(aggregate(e.ID, subject, header))
	e.markers = markersOf(header.Get(nats.MsgIdHdr))
	if marker := get("Tidegate-Marker"); marker != "" && e.markers != "" {
		e.Marker = marker
		e.aggregate = e.markers
	}
	return e
}

// decode returns a copy of header whose values are not percent-encoded.
func decode(header nats.Header) nats.Header {
	decoded := make(nats.Header, len(header))
	for name, values := range header {
		for _, value := range values {
			if plain, err := url.PathUnescape(value); err == nil {
				value = plain
			}
			decoded[name] = append(decoded[name], value)
		}
	}
	return decoded
}

// aggregate returns what identifies an event's aggregate: source, table, aggregate type and aggregate id. A message that
// tidegate did not publish belongs to its subject.
func aggregate(id, subject string, header nats.Header) string {
	part := strings.SplitN(id, "/", 3)
	typ, of := header["Tidegate-Aggregate-Type"], header["Tidegate-Aggregate-Id"]
	if len(part) < 3 || len(of) == 0 {
		return subject
	}
	return part[0] + "/" + part[1] + "/" + strings.ReplaceAll(strings.Join(typ, ""), "/", "%2F") + "/" + of[0]
}

// longest is the length from which a text is replaced by its hash: an index entry has at most 2704 bytes.
const longest = 600

// storable returns s, or its hash if s is too long for an index or no text for PostgreSQL.
func storable(s string) string {
	if len(s) <= longest && isText(s) {
		return s
	}
	return hashed(s)
}

func hashed(s string) string {
	sum := sha256.Sum256([]byte(s))
	return "sha256:" + hex.EncodeToString(sum[:])
}

// headerMemory is what a header takes in the two maps of an Event, besides its text.
const headerMemory = 160
