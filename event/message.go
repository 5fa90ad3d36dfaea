package event

// Header is one header of a Message. Its value is already encoded.
type Header struct{ Name, Value string }

// Message is the JetStream message for an Event. It can be reused: Reset keeps its memory.
type Message struct {
	Subject string
	// ID is the Nats-Msg-Id. Headers contains it as well.
	ID      string
	Headers []Header
	Body    []byte
}

// Reset empties m and keeps its memory.
func (m *Message) Reset() { *m = Message{Headers: m.Headers[:0], Body: m.Body[:0]} }

// SetID replaces the Nats-Msg-Id, which is the first header, and a ce-id that repeats it. The application's own ce-id stays.
func (m *Message) SetID(id string) {
	former := m.Headers[0].Value
	m.ID, m.Headers[0].Value = id, id
	for i := range m.Headers {
		if m.Headers[i].Name == HeaderCloudEventsID && m.Headers[i].Value == string(AppendAttribute(nil, []byte(former))) {
			m.Headers[i].Value = string(AppendAttribute(nil, []byte(id)))
		}
	}
}

// MaxHeaderBlock is the maximum size of all headers of a message in NATS, in bytes.
const MaxHeaderBlock = 65535

// The headers that the bridge writes.
const (
	HeaderMsgID         = "Nats-Msg-Id"
	HeaderID            = "Tidegate-Id"
	HeaderEventType     = "Tidegate-Event-Type"
	HeaderAggregateType = "Tidegate-Aggregate-Type"
	HeaderAggregateID   = "Tidegate-Aggregate-Id"
	HeaderVersion       = "Tidegate-Version"
	HeaderCommittedAt   = "Tidegate-Committed-At"
	HeaderPosition      = "Tidegate-Position"
	HeaderLate          = "Tidegate-Late"
	HeaderNull          = "Tidegate-Null"
	HeaderMarker        = "Tidegate-Marker"
	HeaderTraceparent   = "traceparent"
	HeaderContentType   = "Content-Type"
)

// The values of Tidegate-Late: why an event may be stored after later events of its aggregate.
const (
	LateInitial = "initial" // it is older than the slot
	LateParked  = "parked"  // it was parked, or waited behind a parked event
	LateRepair  = "repair"  // the stream had lost it, or it was parked and later events did not wait
	LateReplay  = "replay"  // the slot was lost, or the event was redelivered deliberately
)
