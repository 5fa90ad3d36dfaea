package render

import (
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/operate/explain"
)

// Header is a header of a message.
type Header struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// Message is the message that is made of a row.
type Message struct {
	Subject string   `json:"subject"`
	Headers []Header `json:"headers"`
	Body    *string  `json:"body"`                  // null if it is not UTF-8
	Base64  string   `json:"body_base64,omitempty"` // set if it is not UTF-8
}

// Copy is a stored message, without its headers and body.
type Copy struct {
	Stream   string `json:"stream"`
	Sequence uint64 `json:"sequence"`
	StoredAt string `json:"stored_at"`
	Subject  string `json:"subject"`
	Position string `json:"position,omitempty"`
	Late     string `json:"late,omitempty"`
}

// Explanation is what happened to an outbox row.
type Explanation struct {
	Table   string   `json:"table"`
	ID      string   `json:"id"`
	MsgID   string   `json:"msg_id"`
	Stream  string   `json:"stream"`
	State   string   `json:"state"`
	Detail  string   `json:"detail"`
	InTable bool     `json:"in_table"`
	Refused string   `json:"refused,omitempty"`
	Left    string   `json:"left_subject,omitempty"`
	Message *Message `json:"message"`
	Stored  []Copy   `json:"stored"`
	Parked  *Row     `json:"parked"`
	Notes   []string `json:"notes,omitempty"`

	Consumers []consumers.Fate   `json:"consumers,omitempty"`
	Unseen    []consumers.Unseen `json:"consumers_unseen,omitempty"`
}

// Explained returns the JSON of an explanation.
func Explained(x *explain.Explanation) *Explanation {
	out := &Explanation{
		Table: x.Table, ID: x.ID, MsgID: x.MsgID, Stream: x.Stream, State: x.State, Detail: x.Detail, InTable: x.InTable, Left: x.Left, Refused: x.Refused,
		Stored: []Copy{}, Notes: x.Notes, Consumers: x.Consumers, Unseen: x.Unseen,
	}
	for _, c := range x.Copies {
		out.Stored = append(out.Stored, Copy{c.Stream, c.Seq, Time(c.At), c.Subject, c.Header.Get(event.HeaderPosition), c.Header.Get(event.HeaderLate)})
	}
	if out.Left == "" && x.StoredLeft != nil {
		out.Left = x.StoredLeft.Subject
	}
	if x.Parked != nil {
		row := rowOf(x.Parked)
		out.Parked = &row
	}
	if m := x.Message; m != nil {
		out.Message = &Message{Subject: m.Subject, Headers: []Header{}}
		for _, h := range m.Headers {
			out.Message.Headers = append(out.Message.Headers, Header{h.Name, h.Value})
		}
		out.Message.Body, out.Message.Base64 = textOrBase64(m.Body)
	}
	return out
}
