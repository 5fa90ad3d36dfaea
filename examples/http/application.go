package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tidegate-cdc/tidegate/inbox"
)

const probeTimeout = 5 * time.Second

// outcome is what a request shows.
type outcome int

const (
	accepted outcome = iota
	// refused is an answer about the event.
	refused
	// unavailable says nothing about the event.
	unavailable
	// unanswered is a request that broke off or timed out. The cause may be the event or an outage.
	unanswered
)

// reply is the result of a request.
type reply struct {
	outcome outcome
	// status is 0 without an answer.
	status int
	// reason holds no secret.
	reason     string
	retryAfter time.Duration
}

// alive reports whether the reply to a GET comes from an application that works. It need not have a route for GET.
func (r reply) alive() bool {
	if r.status == 0 || r.status == http.StatusTooManyRequests {
		return false
	}
	return r.status < http.StatusInternalServerError || r.status == http.StatusNotImplemented
}

// application is the receiver of the events.
type application struct {
	endpoint, health url.URL
	token, tokenFile string
	timeout          time.Duration
	client           *http.Client
}

func newApplication(s *settings) (*application, error) {
	endpoint, err := url.Parse(s.url)
	if err != nil || endpoint.Hostname() == "" {
		return nil, errors.New("read -url: write it as http://host:port/path")
	}
	if endpoint.Scheme != "http" && endpoint.Scheme != "https" {
		return nil, errors.New("read -url: begin it with http:// or https://")
	}
	if endpoint.User != nil {
		return nil, errors.New("read -url: remove the user and password, and set INBOX_TOKEN")
	}
	a := &application{endpoint: *endpoint, health: *endpoint, token: s.token, tokenFile: s.tokenFile, timeout: s.timeout}
	if s.healthPath != "" {
		a.health = url.URL{Scheme: endpoint.Scheme, Host: endpoint.Host, Path: s.healthPath}
	}
	a.client = &http.Client{
		// Some servers close an idle connection after 2 s. A request that meets such a close would break off.
		Transport:     &http.Transport{MaxIdleConnsPerHost: s.inbox.Workers, IdleConnTimeout: time.Second},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	_, err = a.currentToken()
	return a, err
}

func (a *application) currentToken() (string, error) {
	token := strings.TrimSpace(a.token)
	if a.tokenFile != "" {
		text, err := os.ReadFile(a.tokenFile)
		if err != nil {
			return "", fmt.Errorf("read -token-file: %w", err)
		}
		token = strings.TrimSpace(string(text))
		if token == "" {
			return "", errors.New("read -token-file: it is empty")
		}
	}
	if strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return "", errors.New("read the token: use only ASCII, without spaces and line breaks")
	}
	return token, nil
}

func (a *application) post(ctx context.Context, e *inbox.Event) reply {
	return a.request(ctx, http.MethodPost, a.endpoint, requestHeader(e), e.Data, a.timeout)
}

// probe asks whether the application is up.
func (a *application) probe(ctx context.Context) reply {
	return a.request(ctx, http.MethodGet, a.health, http.Header{}, nil, probeTimeout)
}

func (a *application) request(ctx context.Context, method string, to url.URL, header http.Header, body []byte, timeout time.Duration) reply {
	token, err := a.currentToken()
	if err != nil {
		return reply{outcome: unavailable, reason: err.Error()}
	}
	if token != "" {
		header.Set("Authorization", "Bearer "+token)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var connected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
	request, err := http.NewRequestWithContext(ctx, method, to.String(), bytes.NewReader(body))
	if err != nil {
		return reply{outcome: unavailable, reason: a.describe(err, token)}
	}
	request.Header = header
	response, err := a.client.Do(request)
	switch {
	case err == nil:
	case !connected.Load():
		return reply{outcome: unavailable, reason: "no connection: " + a.describe(err, token)}
	case errors.Is(err, context.DeadlineExceeded):
		return reply{outcome: unanswered, reason: fmt.Sprintf("%s got no answer within %s", method, timeout)}
	default:
		return reply{outcome: unanswered, reason: method + " broke off: " + a.describe(err, token)}
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(response.Body, 64<<10))   // the status decides
	seconds, _ := strconv.Atoi(response.Header.Get("Retry-After")) // 0 for a date
	status := response.StatusCode
	outcome, advice := classify(status)
	return reply{
		outcome: outcome, status: status, retryAfter: time.Duration(min(seconds, 60)) * time.Second,
		reason: strings.TrimSuffix(fmt.Sprintf("%s got %d %s%s: %s", method, status, http.StatusText(status), advice, a.excerpt(string(text), token)), ": "),
	}
}

// classify returns what a status means, and advice for an operator.
func classify(status int) (outcome, string) {
	switch status {
	case http.StatusUnauthorized, http.StatusForbidden:
		return unavailable, " (check the token)"
	case http.StatusTooManyRequests, http.StatusServiceUnavailable:
		return unavailable, ""
	case http.StatusBadGateway, http.StatusGatewayTimeout: // a proxy's report of a crash or a hang, among others
		return unanswered, ""
	}
	switch status / 100 {
	case 2:
		return accepted, ""
	case 3:
		return unavailable, " (no redirect is followed: correct -url)"
	}
	return refused, ""
}

// describe returns the text of an error without the URL.
func (a *application) describe(err error, token string) string {
	var withURL *url.Error
	if errors.As(err, &withURL) {
		err = withURL.Err
	}
	return a.excerpt(err.Error(), token)
}

// excerpt returns the beginning of a text as one line, without the secrets that an error page may repeat.
func (a *application) excerpt(text, token string) string {
	for _, secret := range []string{token, a.endpoint.RawQuery} {
		if secret != "" {
			text = strings.ReplaceAll(text, secret, "[hidden]")
		}
	}
	return strings.ToValidUTF8(strings.Join(strings.Fields(text[:min(len(text), 500)]), " "), "?")
}
