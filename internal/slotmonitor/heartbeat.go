package slotmonitor

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
)

// HeartbeatPrefix is the prefix of the logical messages that heartbeats consist of.
const HeartbeatPrefix = "tidegate.heartbeat"

// heartbeatVersion is the first PostgreSQL version that sends logical messages through pgoutput.
const heartbeatVersion = 140000

// maxBeats is how many heartbeats in flight are tracked.
const maxBeats = 1024

// ErrNoHeartbeat means that the server cannot take heartbeats: it is too old, or read-only.
var ErrNoHeartbeat = errors.New("heartbeats are not possible")

// Heartbeat measures whether the slot moves. It writes transactional logical messages, which must return through the
// replication stream. It is safe for concurrent use.
type Heartbeat struct {
	// id identifies this process. The heartbeats of others are ignored.
	id string

	mu   sync.Mutex
	sent uint64
	// inFlight holds the heartbeats in flight, the oldest first.
	inFlight []beat
	// last is the latest round trip, if received is set.
	last     time.Duration
	received bool
}

type beat struct {
	number uint64
	at     time.Time
}

// NewHeartbeat returns a Heartbeat that has sent nothing yet.
func NewHeartbeat() *Heartbeat { return &Heartbeat{id: rand.Text()[:12]} }

// Emit sends one heartbeat. It writes only a logical message to the WAL, and does not wait for a synchronous standby.
// Beyond maxBeats, it is sent but not tracked. The oldest ones stay, because Seconds reports their age.
func (h *Heartbeat) Emit(ctx context.Context, conn *pgx.Conn, v *View) error {
	switch {
	case v.Version < heartbeatVersion:
		return fmt.Errorf("%w: pgoutput of PostgreSQL 13 does not send logical messages", ErrNoHeartbeat)
	case v.ReadOnly:
		return fmt.Errorf("%w: the server, or the connection, is read-only", ErrNoHeartbeat)
	}

	h.mu.Lock()
	h.sent++
	b := beat{h.sent, time.Now()}
	if len(h.inFlight) < maxBeats {
		h.inFlight = append(h.inFlight, b)
	}
	h.mu.Unlock()

	const emit = "SELECT set_config('synchronous_commit', 'local', true), pg_logical_emit_message(true, $1, $2)"
	_, err := conn.Exec(ctx, emit, HeartbeatPrefix, h.id+" "+strconv.FormatUint(b.number, 10))
	if err != nil {
		h.forget(b.number)
		return fmt.Errorf("emit heartbeat: %w", err)
	}
	return nil
}

func (h *Heartbeat) forget(number uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i, b := range h.inFlight {
		if b.number == number {
			h.inFlight = append(h.inFlight[:i], h.inFlight[i+1:]...)
			return
		}
	}
}

// Received handles a logical message from the replication stream.
// It ignores all but this process's heartbeats. One that returns also ends the wait for all earlier ones.
func (h *Heartbeat) Received(prefix, content []byte, now time.Time) {
	if string(prefix) != HeartbeatPrefix {
		return
	}
	id, number, _ := strings.Cut(string(content), " ")
	n, err := strconv.ParseUint(number, 10, 64)
	if id != h.id || err != nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for len(h.inFlight) > 0 && h.inFlight[0].number <= n {
		if h.inFlight[0].number == n {
			h.last, h.received = now.Sub(h.inFlight[0].at), true
		}
		h.inFlight = h.inFlight[1:]
	}
}

// Rest forgets all heartbeats. An instance that does not read the slot does not receive them, and its last round trip is out of
// date.
func (h *Heartbeat) Rest() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.inFlight = nil
	h.last = 0
	h.received = false
}

// forgetTrip forgets the last round trip, because no new one can be measured. Heartbeats in flight go on ageing.
func (h *Heartbeat) forgetTrip() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.last = 0
	h.received = false
}

// Seconds returns the last round trip, or the age of the oldest heartbeat in flight if that is longer. A slot that does not move
// is therefore noticed before a heartbeat returns. The result is unknown before the first heartbeat, and while none can be sent.
func (h *Heartbeat) Seconds(now time.Time) Number {
	h.mu.Lock()
	defer h.mu.Unlock()
	trip := h.last
	if len(h.inFlight) > 0 {
		trip = max(trip, now.Sub(h.inFlight[0].at))
	} else if !h.received {
		return Unknown()
	}
	return Number(trip.Seconds())
}
