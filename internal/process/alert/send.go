package alert

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"syscall"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/httpclient"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

const (
	requestTimeout = 10 * time.Second
	// A failed post is repeated after a pause that doubles between these bounds. They also bound a Retry-After, which Discord has sent
	// in milliseconds.
	firstPause = 2 * time.Second
	maxPause   = time.Minute
)

// IsURL reports whether alerts can be sent to a text.
func IsURL(text string) bool {
	u, err := url.Parse(text)
	if err != nil {
		return false
	}
	isHTTP := u.Scheme == "http" || u.Scheme == "https"
	return isHTTP && u.Hostname() != ""
}

// newClient returns a client that follows no redirect. That would turn a POST into a GET, and a login page into a success.
func newClient(transport http.RoundTripper) *http.Client {
	if transport == nil {
		transport = httpclient.Default.Transport
	}
	return &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
}

func (a *Alerter) sendPosts(ctx context.Context) {
	for {
		select {
		case text := <-a.posts:
			a.postUntilAccepted(ctx, text)
		case <-ctx.Done():
			return
		}
	}
}

// postUntilAccepted repeats a post until the chat accepts it, or ctx ends. It also drops a message that the chat rejects, once a newer one is
// queued. The result is only logged.
func (a *Alerter) postUntilAccepted(ctx context.Context, text string) {
	backoff := retry.Backoff{First: firstPause, Max: maxPause}
	for pause := backoff.First; ; pause = backoff.Next(pause) {
		err := a.post(ctx, text)
		if err == nil {
			a.options.Log.Info("alert posted", "text", text)
			return
		}

		answer, _ := errors.AsType[answerError](err)
		blocksNewerAlert := answer.isRejection() && len(a.posts) > 0
		if ctx.Err() != nil || blocksNewerAlert {
			a.options.Log.Error("alert not posted", "error", err, "text", text)
			return
		}

		wait := max(pause, answer.retryAfter)
		a.options.Log.Warn("cannot post an alert; retrying", "error", err, "retry_in", wait.String())
		_ = retry.Sleep(ctx, wait) // The next post notices the end of ctx.
	}
}

func (a *Alerter) sendPings(ctx context.Context) {
	for failing := false; ; {
		select {
		case <-a.pings:
		case <-ctx.Done():
			return
		}

		err := a.request(ctx, http.MethodGet, a.options.PingURL, nil)
		switch {
		case ctx.Err() != nil:
		case err != nil && !failing:
			a.options.Log.Warn("ping failed", "error", err, "hint", "check the URL, and that this machine can reach it")
		case err == nil && failing:
			a.options.Log.Info("ping works again")
		}
		failing = err != nil
	}
}

// post sends only the field text, because Google Chat refuses any other.
func (a *Alerter) post(ctx context.Context, text string) error {
	body, err := json.Marshal(map[string]string{"text": text})
	if err != nil {
		return err
	}
	return a.request(ctx, http.MethodPost, a.options.NotifyURL, body)
}

// request returns an error that has no part of the URL, and none of the answer, which may repeat the URL.
func (a *Alerter) request(ctx context.Context, method, to string, body []byte) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	request, err := http.NewRequestWithContext(ctx, method, to, bytes.NewReader(body))
	if err != nil {
		return errors.New("the URL is not valid")
	}
	request.Close = true // Requests are rare, and a connection that was kept may have died.
	if body != nil {
		request.Header.Set("Content-Type", "application/json")
	}

	response, err := a.client.Do(request)
	if err != nil {
		return errors.New(describe(err))
	}
	defer response.Body.Close()
	if response.StatusCode/100 == 2 {
		return nil
	}

	seconds, _ := strconv.ParseUint(response.Header.Get("Retry-After"), 10, 16) // 0 unless it is a number
	return answerError{response.StatusCode, min(time.Duration(seconds)*time.Second, maxPause)}
}

// answerError is an answer other than 2xx.
type answerError struct {
	status     int
	retryAfter time.Duration
}

func (e answerError) Error() string {
	return fmt.Sprintf("the server answered %d %s", e.status, http.StatusText(e.status))
}

// isRejection reports whether the chat objects to the request itself, so that repeating it will hardly help.
func (e answerError) isRejection() bool {
	return e.status/100 == 4 && e.status != http.StatusTooManyRequests
}

// describe returns why a request got no answer, in words of our own: the errors of net/http quote the URL, which is a secret.
func describe(err error) string {
	if _, is := errors.AsType[*net.DNSError](err); is {
		return "the host name was not found"
	}
	if _, is := errors.AsType[*tls.CertificateVerificationError](err); is {
		return "the server's certificate is not trusted; SSL_CERT_FILE can name its authority"
	}
	if number, is := errors.AsType[syscall.Errno](err); is {
		return number.Error()
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return "no answer within " + requestTimeout.String()
	}
	return "the connection failed, or the answer was not valid"
}
