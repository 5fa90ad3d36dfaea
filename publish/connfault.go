package publish

import (
	"errors"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/process/certfault"
	"github.com/tidegate-cdc/tidegate/internal/process/natsfault"
)

// blame marks a failed TLS connection whose client certificate is out of date. The server's alert may not say that, or may be lost when the
// server closes the connection.
func (t TLS) blame(err error) error {
	fault := natsfault.Of(err)
	closedInHandshake := fault == natsfault.NoAnswer && errors.Is(err, nats.ErrTLS)
	endedByServer := fault == natsfault.ClientRejected || closedInHandshake
	if endedByServer && certfault.IsOutOfDate(t.Cert, time.Now()) {
		return natsfault.Mark(err, natsfault.ClientExpired)
	}
	return err
}

// outage follows why the client cannot reconnect. It is safe for concurrent use.
type outage struct {
	mu sync.Mutex
	// telling is the error of this round through the servers that says most: one that is down must not hide that the others refuse.
	telling error
	fault   natsfault.Fault
}

// begin records that the connection was lost. That shows no fault yet: the bridge may have dropped it, or its login may have been replaced.
func (o *outage) begin() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.telling, o.fault = nil, ""
}

// note records a failed attempt. err may be nil.
func (o *outage) note(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if err != nil && !natsfault.Of(o.telling).IsNamed() {
		o.telling = err
	}
}

// endRound returns the error of the round, or nil, and whether its fault is another than before.
func (o *outage) endRound() (changed bool, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	err, o.telling = o.telling, nil
	if err == nil || natsfault.Of(err) == o.fault {
		return false, err
	}
	o.fault = natsfault.Of(err)
	return true, err
}
