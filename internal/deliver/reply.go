package deliver

import (
	"cmp"
	"net/http"
	"strconv"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

// kind is what a request shows by itself.
type kind int

const (
	// unsent is a request that has not reached the application.
	unsent kind = iota
	accepted
	// rejected is an answer about the event, such as 400 or 500. An application that is down may give it too.
	rejected
	// refused is an answer that says nothing about the event, such as 429, 503 or a login page.
	refused
	// broken is a request that broke off or was late, or a proxy's report of that. The cause may be any request of that moment.
	broken
)

// maxRetryAfter is the longest pause that an application can ask for.
const maxRetryAfter = time.Minute

// reply is the result of a request.
type reply struct {
	kind kind
	// status is 0 without an answer.
	status int
	// mediaType is the Content-Type without its parameters. It can tell a proxy's answer from the application's.
	mediaType string
	// late is set if the request has timed out.
	late bool
	// reason holds no secret, and no text of the answer. So it may be logged and served.
	reason string
	// quoted is the reason with the gist of the answer, which may repeat a payload. It is empty without an answer.
	quoted     string
	retryAfter time.Duration
}

func replyTo(status int, retryAfter string, now time.Time) reply {
	r := reply{kind: rejected, status: status, retryAfter: parseRetryAfter(retryAfter, now)}
	switch status {
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusTooManyRequests, http.StatusServiceUnavailable:
		r.kind = refused
	case http.StatusBadGateway:
		r.kind = broken
	case http.StatusGatewayTimeout:
		r.kind, r.late = broken, true
	}
	switch status / 100 {
	case 2:
		r.kind = accepted
	case 3:
		r.kind = refused
	}
	return r
}

// parseRetryAfter reads seconds or a date. It returns 0 for anything else.
func parseRetryAfter(text string, now time.Time) time.Duration {
	seconds, err := strconv.ParseFloat(text, 64)
	if err != nil {
		date, err := http.ParseTime(text)
		if err != nil {
			return 0
		}
		seconds = date.Sub(now).Seconds()
	}

	if seconds > 0 { // NaN is not
		return time.Duration(min(seconds, maxRetryAfter.Seconds()) * float64(time.Second))
	}
	return 0
}

// alive reports whether the reply to a GET comes from an application that runs. It need not have a route for GET.
func (r reply) alive() bool {
	if r.status == 0 || r.status == http.StatusTooManyRequests {
		return false
	}
	return r.status < http.StatusInternalServerError || r.status == http.StatusNotImplemented
}

func (r reply) isLike(other reply) bool {
	return r.status == other.status && r.mediaType == other.mediaType
}

// because returns a result with the reason of this reply, after a prefix.
func (r reply) because(result receiver.Result, prefix string) receiver.Result {
	result.Reason = prefix + r.reason
	result.Quoted = prefix + cmp.Or(r.quoted, r.reason)
	return result
}

// asOutage returns the wait that begins with a failed probe, or with a request that had no connection.
func (r reply) asOutage(now time.Time) receiver.Wait {
	if r.status == 0 {
		return receiver.Wait{Cause: receiver.Unreachable, Reason: r.reason, Quoted: r.quoted, Since: now}
	}
	return receiver.Wait{Cause: receiver.Unhealthy, Reason: r.reason, Quoted: r.quoted, Since: now}
}

// asRefusal returns the wait of events that all get this reply.
func (r reply) asRefusal(since time.Time) receiver.Wait {
	w := receiver.Wait{Cause: receiver.Refusing, Reason: r.reason, Quoted: r.quoted, Since: since}
	switch {
	case r.status == http.StatusUnauthorized, r.status == http.StatusForbidden:
		w.Cause = receiver.Unauthorized
	case r.status/100 == 3:
		w.Cause = receiver.Redirected
	}
	return w
}
