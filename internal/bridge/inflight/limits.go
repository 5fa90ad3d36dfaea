package inflight

import (
	"errors"

	"github.com/tidegate-cdc/tidegate/publish"
)

// Limits holds what bounds a message: the configuration of its stream, and max_payload of the NATS server.
type Limits struct {
	Stream     *publish.Stream
	MaxPayload int
}

// Check returns a *publish.LimitError or a *publish.NotCoveredError if the row's messages do not fit.
func (l Limits) Check(r *Row) error {
	err := l.Stream.Check(&r.Pub.Msg, l.MaxPayload)
	if err == nil && r.Pub.First != nil {
		err = l.Stream.Check(r.Pub.First, l.MaxPayload)
	}
	return err
}

// IsLimit reports whether err means that a message exceeds a limit.
func IsLimit(err error) bool {
	var limit *publish.LimitError
	return errors.As(err, &limit)
}
