package parking

import (
	"context"
	"log/slog"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Received is a request as a bridge reads it, with a slot and with polling alike.
type Received struct {
	// Revision is that of the request in the bucket.
	Revision uint64
	// Request is nil if the request was withdrawn, or if it or its answer cannot be read.
	Request *Request
	// Answer is the last one that an earlier session or another instance has written.
	Answer Answer
}

// NextRequest returns the first request of a source after a revision, or nil. One that cannot be read is logged and is no error,
// so that it does not hold up later ones.
func NextRequest(ctx context.Context, c *publish.Conn, source string, after uint64, log *slog.Logger) (*Received, error) {
	e, err := c.Next(ctx, Requests(source), after)
	if err != nil || e == nil {
		return nil, err
	}
	next := &Received{Revision: e.Seq}
	if len(e.Data) == 0 {
		return next, nil
	}
	request, err := ReadRequest(e)
	if err == nil {
		next.Answer, _, err = ReadAnswer(ctx, c, source, e.Seq)
		damaged := kvrecord.Damage(err)
		if err != nil && (damaged == nil || damaged.Key != AnswerKey(source, e.Seq)) {
			return nil, err
		}
	}
	if err != nil {
		log.Warn("request cannot be read", "key", e.Key(), "error", err, "hint", exitcode.Hint(err))
		return next, nil
	}
	next.Request = request
	return next, nil
}

// IsOpen reports whether the request is still to be carried out.
func (r *Received) IsOpen() bool { return r.Request != nil && !r.Answer.Done }

// LogReceived logs that the bridge takes up an open request.
func (r *Received) LogReceived(log *slog.Logger) {
	log.Info("command request received", "action", string(r.Request.Action), "rows", len(r.Request.Rows)+len(r.Request.Keys))
}

// Hint is logged with a row that is parked.
const Hint = "fix the cause, or correct the row in its table with UPDATE; then run tidegate parked retry. tidegate parked lists the rows"

// These sentences tell an operator, in Answer.Refused, why a request was not carried out for a row.
const (
	RefusedChanged      = "it has changed since the request was made; check it again"
	RefusedBehindParked = "it waits behind a parked row of its aggregate"
)

// RefusedAlready returns the sentence for a row that was resolved in another way than the request asks for.
func RefusedAlready(as State) string { return "it is " + string(as) + " already" }

// RefusedUnconfigured returns the sentence for a row whose table the bridge does not publish.
func RefusedUnconfigured(table string) string { return "not configured as an outbox: table " + table }
