package outboxsql

import (
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

// Patience is how long a round over many outboxes waits for the lock of a table. After one wait in vain it hardly waits any more: a migration may
// hold the tables of all tenants, and the waits would add up for the outboxes that come last.
type Patience struct {
	// First is the limit until a wait has been in vain.
	First time.Duration
	spent bool
}

// shortWait lets a lock pass that is held only for a moment.
const shortWait = 50 * time.Millisecond

// Limit returns the present limit of a wait.
func (p *Patience) Limit() time.Duration {
	if p.spent {
		return shortWait
	}
	return p.First
}

// Setting returns Limit for SetLocal.
func (p *Patience) Setting() string { return fmt.Sprint("lock_timeout = ", p.Limit().Milliseconds()) }

// Note takes the result of reading a table, and reports whether that was the first wait in vain.
func (p *Patience) Note(err error) (first bool) {
	first = !p.spent && pgsession.IsLockTimeout(err)
	p.spent = p.spent || first
	return first
}
