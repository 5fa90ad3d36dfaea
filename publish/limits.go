package publish

import (
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/text/pinned"
)

const (
	// maxStored is the largest message that NATS can store in files. Its file store refuses a record above 32 MiB, whatever max_payload is, with
	// the error code of a full stream. A record also has the subject, and in the log of a cluster up to 256 KiB of earlier messages.
	maxStored      = 32<<20 - 512<<10
	maxControlLine = 4096
	// controlLineRest is the most bytes that a control line has besides subject and reply: verb, spaces, two sizes, line end.
	controlLineRest = len("HPUB ") + 3 + len("65535") + len("67108864") + 2
	// replyRest is the length of the longest suffix that ordered.Publisher adds to its inbox.
	replyRest = len(".65535.18446744073709551615")
)

// Check returns an error if the stream or the server would not accept m: a *LimitError or a *NotCoveredError. Call it before m is
// sent. maxPayload is the server's limit in bytes; 0 means no limit.
func (s *Stream) Check(m *event.Message, maxPayload int) error {
	head := len("NATS/1.0\r\n\r\n")
	for i := range m.Headers {
		head += len(m.Headers[i].Name) + len(": ") + len(m.Headers[i].Value) + len("\r\n")
	}
	size := head + len(m.Body)
	longest := maxControlLine - controlLineRest - s.replyLen
	readable := maxPayload - directHeaders - len(s.Name) - len(m.Subject)
	switch {
	case head > event.MaxHeaderBlock:
		return &LimitError{What: "the header block", Size: head, Limit: event.MaxHeaderBlock}
	case !s.InMemory && maxPayload >= maxStored && size > maxStored:
		return &LimitError{What: pinned.WholeMessage, Size: size, Limit: maxStored, Of: "the most that NATS can store, whatever its max_payload"}
	case maxPayload > 0 && size > maxPayload:
		return &LimitError{What: pinned.WholeMessage, Size: size, Limit: maxPayload, Of: "max_payload of the NATS server"}
	case maxPayload > 0 && s.behindLeaf && size > readable:
		return &LimitError{What: pinned.WholeMessage, Size: size, Limit: readable, Of: "max_payload of the leaf node, less what reading it back adds"}
	case s.MaxMsgSize > 0 && size > s.MaxMsgSize:
		return &LimitError{What: pinned.WholeMessage, Size: size, Limit: s.MaxMsgSize, Of: "max_msg_size of stream " + s.Name}
	case len(m.Subject) > longest:
		return &LimitError{What: "the subject", Size: len(m.Subject), Limit: longest, Of: "the control line of the NATS protocol"}
	case !literal(m.Subject):
		return &LimitError{What: "the subject has an empty token, a wildcard or a space"}
	case s.bounds != nil:
		return s.checkBounds(m.Subject)
	case !s.Covers(m.Subject):
		return &NotCoveredError{Stream: s.Name, Subject: m.Subject}
	}
	return nil
}
