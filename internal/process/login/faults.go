package login

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
)

// Fault says why a connection to a server cannot be made. It is empty if none is known. The values are labels of a metric.
type Fault string

// The faults.
const (
	Unavailable Fault = "unavailable" // the server does not answer, or accepts no connections
	Refused     Fault = "login"       // the server does not accept the credentials, or there are none
)

// faultLasts is how long a failed attempt counts. A process that needs the connection tries again sooner.
const faultLasts = time.Minute

// Attempts remembers how the last attempt of each login to one server has ended. The zero value is ready for concurrent use.
type Attempts struct {
	mu     sync.Mutex
	failed map[string]failure // by the name of the login
}

type failure struct {
	fault Fault
	at    time.Time
}

// Record notes the result of an attempt. One that was cancelled says nothing about the server.
func (a *Attempts) Record(name string, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.failed == nil {
		a.failed = map[string]failure{}
	}
	switch {
	case err == nil, lacksPrivilege(err):
		delete(a.failed, name)
	case errors.Is(err, context.Canceled):
	case IsLapsed(err), isRefusal(err), IsNATSRefusal(err):
		a.failed[name] = failure{Refused, time.Now()}
	default:
		a.failed[name] = failure{Unavailable, time.Now()}
	}
}

// lacksPrivilege reports whether PostgreSQL has accepted the credentials, but the role may not connect or replicate.
func lacksPrivilege(err error) bool {
	return pgerr.Is(err, pgerr.InsufficientPrivilege)
}

// Fault returns the fault of the latest attempt that has failed, unless that login has worked since, or was not tried for a minute.
func (a *Attempts) Fault(now time.Time) Fault {
	a.mu.Lock()
	defer a.mu.Unlock()
	latest := failure{at: now.Add(-faultLasts)}
	for _, f := range a.failed {
		if f.at.After(latest.at) {
			latest = f
		}
	}
	return latest.fault
}
