// Package parking defines how parked rows are stored in the KV bucket tidegate_parked, and how commands request the bridge to
// retry, discard, forget or publish rows. A parked row cannot be published. Later rows of its aggregate wait behind it in the same
// bucket. Only the bridge writes rows; commands write requests.
package parking

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nuid"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/publish"
)

// State is the state of a row in the bucket.
type State string

// The states. Parked and Waiting rows are unresolved: they are still to be published.
const (
	Parked    State = "parked"    // it cannot be published; an operator decides
	Waiting   State = "waiting"   // it waits behind a parked row of its aggregate; with polling: for its retry
	Discarded State = "discarded" // an operator has decided not to publish it
	Released  State = "released"  // it was published
)

// Unresolved reports whether a row is still to be published.
func (s State) Unresolved() bool { return s == Parked || s == Waiting }

// Row is an outbox row in the bucket.
type Row struct {
	Source, Table string
	// Key comes from event.AppendKey. It is empty if the row has no id, or a very long one.
	Key string
	// LongID is the DigestOfID of a key that is too long for Key. It is empty in an entry that was stored without it.
	LongID string
	// Position is zero if the row was read from its table.
	Position event.Position
	// Run names a deliberate redelivery.
	Run string
	// Late is the value of the header Tidegate-Late with which the row will be published.
	Late  string
	State State
	// Reason is why the row cannot be published.
	Reason string
	// Aggregate comes from AggregateOf. It is empty if unknown: the row then waits for no other, and no other waits for it.
	Aggregate string
	// Marker is set if the row concerns a whole published table, and so waits for all earlier rows of that table.
	Marker bool
	// Hash and RowIdentity are set by a polling source: see outboxsql.ColAggregate and outboxsql.ColRowIdentity.
	Hash, RowIdentity int64
	// Remapped is the revision since which the row has only got another aggregate or RowIdentity, or 0.
	Remapped uint64
	// Unmapped is set if the row's last release has failed because its outbox did not fit the configuration.
	Unmapped bool
	// HasLeft is set if the row is a moved feature, and the message for its previous place is stored.
	HasLeft bool
	// LacksFeature is set if the row was parked because the table of its feature did not exist. The bridge retries it when it finds the feature.
	LacksFeature bool

	// Name identifies the row in the bucket. The others identify it to an operator, and are shortened.
	Name, ID, AggregateType, AggregateID, EventType string

	// Queue orders the rows of an aggregate. It is the revision at which the row was first written.
	Queue    uint64
	Revision uint64
	ParkedAt time.Time
	Content  Content
	// Parts is the number of separate entries that hold the content if that is too large for one message, and otherwise 0.
	Parts int
}

// Content is the row as the database sent it. It has no columns if the row was larger than publish.max_row. The row is then read
// from its table when it is retried.
type Content struct {
	Columns     []event.Column
	Values      decoder.Tuple
	CommittedAt time.Time
}

// NameOf returns the name of a row in the bucket: its position, or a hash of what identifies it in its table.
func NameOf[K string | []byte](table string, key K, run string, p event.Position) string {
	if !p.IsZero() {
		return p.String()
	}
	sum := sha256.New()
	for _, part := range [...][]byte{[]byte(table + "\x00"), []byte(key), []byte("\x00" + run)} {
		sum.Write(part)
	}
	return "t" + hex.EncodeToString(sum.Sum(nil)[:16])
}

// AggregateOf returns the hash of an event.AggregateKey by which rows of one aggregate are found.
func AggregateOf(key []byte) string {
	if len(key) == 0 {
		return ""
	}
	sum := event.AggregateDigest(key)
	return hex.EncodeToString(sum[:16])
}

func hash(s string) string {
	sum := sha256.Sum256([]byte(s))
	return hex.EncodeToString(sum[:16])
}

// Keys in the bucket begin with one of these, followed by the source.
const (
	rowKey     = "row."
	partKey    = "part."
	requestKey = "request."
	answerKey  = "answer."
	pollKey    = "poll."
)

// Prefixes returns how the keys of a source begin.
func Prefixes(source string) []string {
	return []string{rowKey + source, partKey + source, requestKey + source, answerKey + source, pollKey + source}
}

// PollKey returns the key of a polling source's batch record for a partition of a table.
func PollKey(source, table string, part int) string {
	return fmt.Sprintf("%s%s.%s.%d", pollKey, source, hash(table), part)
}

// PollKeys returns the pattern of these keys for a table.
func PollKeys(source, table string) string { return pollKey + source + "." + hash(table) + ".*" }

// StreamRecordKey returns the key under which a polling source records what a stream has acknowledged.
func StreamRecordKey(source, stream string) string {
	return pollKey + source + ".stream." + hash(stream)
}

// MappingKey returns the key under which pollers record how they read a table.
func MappingKey(source, table string) string { return pollKey + source + ".mapping." + hash(table) }

// MappingKeys returns the pattern of these keys.
func MappingKeys(source string) string { return pollKey + source + ".mapping.*" }

// PolledKey returns the key that exists if a source is polled.
func PolledKey(source string) string { return pollKey + source + ".polled" }

// TakeoverKey returns the key that describes the rows of a table that were done before the first start. Every bridge may write it, and
// Answers does not match it.
func TakeoverKey(source, table string) string { return answerKey + source + ".takeover." + hash(table) }

// BoundaryKey returns the key that describes the rows of a table that the slot has not sent.
func BoundaryKey(source, table string) string { return answerKey + source + ".boundary." + hash(table) }

// VerifiedKey returns the key that describes how far a table was compared with its stream.
func VerifiedKey(source, table string) string { return answerKey + source + ".verified." + hash(table) }

// IDsKey returns the key that describes how the message ids of a table are made.
func IDsKey(source, table string) string { return answerKey + source + ".ids." + hash(table) }

// IDsKeys returns the pattern of these keys.
func IDsKeys(source string) string { return answerKey + source + ".ids.*" }

// ConsumersKey returns the key that describes the consumers that are late, or have lost events. Answers does not match it.
func ConsumersKey(source string) string { return answerKey + source + ".consumers.history" }

// MappedKey returns the key that says which denied subjects NATS accepts, because it maps them. Answers does not match it.
func MappedKey(source string) string { return answerKey + source + ".subjects.mapped" }

// GapKey returns the key of the record of a source's open gap.
func GapKey(source string) string { return answerKey + source + ".gap" }

// OwnerKey returns the key of the record of the server from which a source is polled.
func OwnerKey(source string) string { return pollKey + source + ".owner" }

// ContestKey returns the key of the note of a bridge that was refused, because the source has an owner.
func ContestKey(source string) string { return answerKey + source + ".contest" }

// RequestPrefix returns how the keys of a source's requests begin. Operators write no other keys.
func RequestPrefix(source string) string { return requestKey + source }

// Rows returns the pattern of the keys of a source's rows.
func Rows(source string) string { return rowKey + source + ".*" }

// BucketKey returns the key of the row with a name.
func BucketKey(source, name string) string { return rowKey + source + "." + name }

// Format1Key returns the key that exists once the parked rows of format 1 are copied. It is among the rows, but is none.
func Format1Key(source string) string { return BucketKey(source, "format1") }

// Parts returns the pattern of the keys of the parts of a source's rows.
func Parts(source string) string { return partKey + source + ".*.*" }

func partOf(source, name string, n int) string {
	return fmt.Sprintf("%s%s.%s.%d", partKey, source, name, n)
}

// PartOf returns the name of the row to which the part with a key belongs.
func PartOf(source, key string) string {
	name, _, _ := strings.Cut(key[len(partKey+source+"."):], ".")
	return name
}

// The headers of a row in the bucket, in addition to those of every message.
const (
	headerState        = "Tidegate-Parked"
	headerReason       = "Tidegate-Reason"
	headerTable        = "Tidegate-Table"
	headerKey          = "Tidegate-Key"
	headerLongID       = "Tidegate-Long-Id"
	headerRun          = "Tidegate-Run"
	headerAggregate    = "Tidegate-Aggregate"
	headerHash         = "Tidegate-Hash"
	headerRowIdentity  = "Tidegate-Place"
	headerRemapped     = "Tidegate-Remapped"
	headerUnmapped     = "Tidegate-Unmapped"
	headerHasLeft      = "Tidegate-Has-Left"
	headerLacksFeature = "Tidegate-Lacks-Feature"
	headerQueue        = "Tidegate-Queue"
	headerParts        = "Tidegate-Parts"
	headerParkedAt     = "Tidegate-Parked-At"
	headerCommitted    = "Tidegate-Row-Committed-At" // repeats Content.CommittedAt for lists; older entries lack it
)

const (
	maxShown = 300     // bytes of a value that only names the row to an operator
	maxKey   = 4 << 10 // bytes of Key; a longer one is left out, and does not identify the row
	perEntry = 1 << 10 // bytes of a message in addition to its headers and its body, and of the headers of a part
)

// Fill turns m into the message that writes the row to the bucket. subject returns the subject of a key. If the message would be
// larger than most bytes, the content is returned in parts, which must be stored first. A row that is in parts already keeps
// them. Fill sets r.Parts when it splits the content, so a second call returns no parts. A resolved row is written without content.
func (r *Row) Fill(m *event.Message, subject func(key string) string, most int) (parts []event.Message) {
	m.Reset()
	m.Subject = subject(BucketKey(r.Source, r.Name))
	r.fillHeaders(m)
	if !r.State.Unresolved() {
		return nil
	}
	if r.Parts == 0 {
		m.Body = r.Content.encode()
	}
	size := perEntry + len(m.Body)
	for _, h := range m.Headers {
		size += len(h.Name) + len(h.Value)
	}
	if r.Parts == 0 && size > most {
		for chunk := range slices.Chunk(m.Body, max(most-perEntry, most/4, 1)) {
			part := event.Message{Subject: subject(partOf(r.Source, r.Name, len(parts))), Headers: []event.Header{{Name: event.HeaderMsgID}}, Body: chunk}
			part.SetID(r.writeID())
			parts = append(parts, part)
		}
		r.Parts, m.Body = len(parts), nil
	}
	if r.Parts > 0 {
		m.Headers = append(m.Headers, event.Header{Name: headerParts, Value: strconv.Itoa(r.Parts)})
	}
	return parts
}

// fillHeaders adds the headers that Read decodes, with a new message id. They are a stored format. Empty values are left out: without Queue and
// ParkedAt, Read takes the revision and the time of the entry.
func (r *Row) fillHeaders(m *event.Message) {
	add := func(name, value string) {
		if value != "" {
			m.Headers = append(m.Headers, event.Header{Name: name, Value: string(event.AppendHeaderValue(nil, []byte(value)))})
		}
	}

	m.Headers = append(m.Headers, event.Header{Name: event.HeaderMsgID})
	m.SetID(r.writeID())
	add(headerState, string(r.State))
	add(headerTable, r.Table)
	if len(r.Key) <= maxKey {
		add(headerKey, r.Key)
	}
	add(headerLongID, r.LongID)
	add(headerRun, r.Run)
	add(event.HeaderLate, r.Late)
	add(headerAggregate, r.Aggregate)
	if r.Marker {
		add(event.HeaderMarker, r.EventType)
	}

	if r.Hash != 0 {
		add(headerHash, strconv.FormatInt(r.Hash, 10))
		add(headerRowIdentity, strconv.FormatInt(r.RowIdentity, 10))
	}
	if r.Remapped != 0 {
		add(headerRemapped, strconv.FormatUint(r.Remapped, 10))
	}
	if r.Unmapped {
		add(headerUnmapped, "true")
	}
	if r.HasLeft {
		add(headerHasLeft, "true")
	}
	if r.LacksFeature {
		add(headerLacksFeature, "true")
	}

	add(event.HeaderID, short(r.ID))
	add(event.HeaderAggregateType, short(r.AggregateType))
	add(event.HeaderAggregateID, short(r.AggregateID))
	add(event.HeaderEventType, short(r.EventType))
	add(headerReason, short(r.Reason))

	if !r.Position.IsZero() {
		add(event.HeaderPosition, r.Source+"/"+r.Position.String())
	}
	if r.Queue != 0 {
		add(headerQueue, strconv.FormatUint(r.Queue, 10))
	}
	if at := r.Content.CommittedAt; !at.IsZero() {
		add(headerCommitted, at.UTC().Format(time.RFC3339Nano))
	}
	if !r.ParkedAt.IsZero() {
		add(headerParkedAt, r.ParkedAt.UTC().Format(time.RFC3339Nano))
	}
}

// WriteID returns a unique message id for a write to the bucket. Without it, JetStream might drop a later value of a key as a
// duplicate of an earlier one.
func WriteID(source string) string {
	return string(event.AppendMsgID(nil, source, publish.ParkedBucket, []byte(nuid.Next()), ""))
}

// writeID is WriteID for a row, whose key is part of the id.
func (r *Row) writeID() string {
	return string(event.AppendMsgID(nil, r.Source, r.Table, []byte(short(r.Key)), "")) + ";write=" + nuid.Next()
}

func short[T string | []byte](s T) string {
	if len(s) <= maxShown {
		return string(s)
	}
	return string(s[:maxShown]) + "…"
}

// Describe sets Key and the values that name the row to an operator, as Read would return them. Rows stay in memory while they are
// parked, and a long value may be the very reason.
func (r *Row) Describe(ev *event.Event) {
	if len(ev.Key) <= maxKey {
		r.Key = string(ev.Key)
	} else {
		r.LongID = DigestOfID(ev.Key)
	}
	r.ID, r.EventType = short(ev.ID), short(ev.EventType)
	r.DescribeAggregate(ev)
}

// DigestOfID returns a hash of the id in a key, without its created_at.
func DigestOfID(key []byte) string {
	id, _, _ := bytes.Cut(key, []byte("@"))
	sum := sha256.Sum256(id)
	return hex.EncodeToString(sum[:16])
}

// DescribeAggregate is Describe for AggregateType and AggregateID.
func (r *Row) DescribeAggregate(ev *event.Event) {
	r.AggregateType, r.AggregateID = short(ev.AggregateType), short(ev.AggregateID)
}

// HasAggregateID reports whether a row from Read has an aggregate id. Of a long id, only the beginning is compared.
func (r *Row) HasAggregateID(id string) bool { return r.AggregateID == short(id) }

// rowRecord describes the entry of a row. A row is in its headers and its parts, so this serves only to report damage.
func rowRecord(key string) kvrecord.Record[Row] {
	return kvrecord.Record[Row]{
		Key: key, Holds: "the record of a parked row",
		Step: "stop the bridge, and run: " + kvrecord.DeleteCommand(key) + " && " + incident.Command,
	}
}

// Decode is Read for an entry that matches Rows. It returns nil if the key was deleted, and an error if its value is no row.
func Decode(source string, e *publish.Message) (*Row, error) {
	r, ok := Read(source, e)
	if ok || !kvrecord.Exists(e) || e.Key() == Format1Key(source) {
		return r, nil
	}
	return nil, rowRecord(e.Key()).Damaged(e, errors.New("it has no header "+headerState))
}

// Read returns the row in an entry, without its content. It needs only the headers. ok is false if the entry is not a row.
func Read(source string, e *publish.Message) (r *Row, ok bool) {
	get := func(name string) string {
		v, _ := event.DecodeHeaderValue(e.Header.Get(name))
		return strings.Clone(v) // otherwise the row would keep the memory of the whole message
	}
	name, named := strings.CutPrefix(e.Key(), BucketKey(source, ""))
	r = &Row{
		Source: source, Name: name, Position: e.Position(),
		Table: get(headerTable), Key: get(headerKey), Run: get(headerRun), Late: get(event.HeaderLate),
		State: State(get(headerState)), Reason: get(headerReason), Aggregate: get(headerAggregate),
		ID: get(event.HeaderID), AggregateType: get(event.HeaderAggregateType), AggregateID: get(event.HeaderAggregateID),
		EventType: get(event.HeaderEventType), Marker: get(event.HeaderMarker) != "", Queue: e.Seq, Revision: e.Seq, ParkedAt: e.At,
	}
	if !named || r.State == "" {
		return nil, false
	}
	if queue, err := strconv.ParseUint(get(headerQueue), 10, 64); err == nil {
		r.Queue = queue
	}
	if at, err := time.Parse(time.RFC3339Nano, get(headerParkedAt)); err == nil {
		r.ParkedAt = at
	}
	r.Content.CommittedAt, _ = time.Parse(time.RFC3339Nano, get(headerCommitted))
	r.Parts, _ = strconv.Atoi(get(headerParts))
	r.Hash, _ = strconv.ParseInt(get(headerHash), 10, 64)
	r.RowIdentity, _ = strconv.ParseInt(get(headerRowIdentity), 10, 64)
	r.Remapped, _ = strconv.ParseUint(get(headerRemapped), 10, 64)
	r.Unmapped = get(headerUnmapped) != ""
	r.LongID = get(headerLongID)
	r.HasLeft = get(headerHasLeft) != ""
	r.LacksFeature = get(headerLacksFeature) != ""
	return r, true
}
