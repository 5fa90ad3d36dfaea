package deliver

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

const (
	probeTimeout = 5 * time.Second
	// maxAnswer is how much of an answer's body is read. An error page may begin with a long style sheet.
	maxAnswer = 256 << 10
)

// Options says how to reach an application.
type Options struct {
	URL string
	// HealthPath replaces the path of URL in a probe.
	HealthPath string
	// Token is a bearer token. TokenFile has one, and is read for each request.
	Token, TokenFile string
	Timeout          time.Duration
	Workers          int
	// Headers holds the arguments of --header: "Name: value", or "@path" for a file of such lines.
	Headers []string
}

// Application is the receiver of the events.
type Application struct {
	options          Options
	endpoint, health url.URL
	client           *http.Client
	// header is added to every request. No reason may contain one of headerSecrets.
	header        http.Header
	headerSecrets []string
	metrics       *RequestMetrics
}

// NewApplication checks the options. Its errors name a flag, and contain no secret.
func NewApplication(o Options) (*Application, error) {
	if err := o.Check(); err != nil {
		return nil, err
	}
	endpoint, err := url.Parse(o.URL)
	switch {
	case err != nil || endpoint.Hostname() == "":
		return nil, errors.New("read --to: write it as http://host:port/path")
	case endpoint.Scheme != "http" && endpoint.Scheme != "https":
		return nil, errors.New("read --to: begin it with http:// or https://")
	case endpoint.User != nil:
		return nil, errors.New("read --to: remove the user and password, and set INBOX_TOKEN")
	}

	a := &Application{options: o, endpoint: *endpoint, health: *endpoint}
	if o.HealthPath != "" {
		path, query, _ := strings.Cut(o.HealthPath, "?")
		a.health = url.URL{Scheme: endpoint.Scheme, Host: endpoint.Host, Path: path, RawQuery: query}
	}
	a.client = newClient(o)
	a.metrics = NewRequestMetrics()

	if a.header, err = o.extraHeader(); err != nil {
		return nil, err
	}
	a.headerSecrets = headerSecrets(a.header)

	_, err = a.currentToken()
	return a, err
}

// Check returns an error if a number is out of range, or two options exclude each other.
func (o Options) Check() error {
	switch {
	case o.Token != "" && o.TokenFile != "":
		return errors.New("set either --token or --token-file")
	case o.Timeout <= 0 || o.Timeout > time.Hour:
		return errors.New("set --timeout to more than 0 and at most 1h")
	case o.Workers < 1 || o.Workers > 1000:
		return errors.New("set --workers to a number from 1 to 1000")
	case o.HealthPath != "" && !strings.HasPrefix(o.HealthPath, "/"):
		return errors.New("begin --health-path with a slash")
	}
	return nil
}

// currentToken returns the bearer token, or "" if none is configured. It reads TokenFile at each call.
func (a *Application) currentToken() (string, error) {
	token := strings.TrimSpace(a.options.Token)
	if a.options.TokenFile != "" {
		text, err := os.ReadFile(a.options.TokenFile)
		if err != nil { // The error quotes the name, which may be a token in the wrong flag.
			return "", fmt.Errorf("read --token-file: %w", errors.Unwrap(err))
		}
		token = strings.TrimSpace(decodeFile(text))
		if token == "" {
			return "", errors.New("read --token-file: it is empty")
		}
	}

	if strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return "", errors.New("read the token: use only ASCII, without spaces and line breaks")
	}
	return token, nil
}

func (a *Application) post(ctx context.Context, e *receiver.Event) reply {
	ctx, cancel := context.WithTimeout(ctx, a.options.Timeout)
	defer cancel()

	began := time.Now()
	r := a.request(ctx, http.MethodPost, &a.endpoint, requestHeader(e), e.Body, a.options.Timeout)
	a.metrics.record(r, time.Since(began))
	return r
}

// probe asks whether the application is up.
func (a *Application) probe(ctx context.Context) reply {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return a.request(ctx, http.MethodGet, &a.health, http.Header{}, nil, probeTimeout)
}

// request makes one request, and adds the token and the extra headers to header. ctx sets the deadline: timeout only names it in the reason. A
// failure without an answer is unsent if no connection was made. Otherwise it is broken, because the application may have got the request.
func (a *Application) request(ctx context.Context, method string, to *url.URL, header http.Header, body []byte, timeout time.Duration) reply {
	token, err := a.currentToken()
	if err != nil {
		return reply{kind: unsent, reason: err.Error()}
	}
	if token != "" {
		header.Set("Authorization", "Bearer "+token)
	}
	maps.Copy(header, a.header)
	secrets := slices.Concat(querySecrets(to), a.headerSecrets, []string{token})

	var connected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
	request, err := http.NewRequestWithContext(ctx, method, to.String(), bytes.NewReader(body))
	if err != nil {
		return reply{kind: unsent, reason: describe(err, secrets)}
	}
	request.Header = header
	request.Host = cmp.Or(header.Get("Host"), request.Host) // net/http ignores that header

	response, err := a.client.Do(request)
	switch {
	case err == nil:
	case !connected.Load(): // No header was sent, and hiding a value such as 1 would garble the address.
		return reply{kind: unsent, reason: "no connection: " + describe(err, querySecrets(to))}
	case errors.Is(err, context.DeadlineExceeded):
		return reply{kind: broken, late: true, reason: fmt.Sprintf("%s got no answer within %s", method, timeout)}
	default:
		return brokenOff(method, err, secrets)
	}
	defer response.Body.Close()

	read, _ := io.ReadAll(io.LimitReader(response.Body, maxAnswer)) // the status and what has arrived decide
	text := string(read)
	r := replyTo(response.StatusCode, response.Header.Get("Retry-After"), time.Now())
	r.mediaType, _, _ = strings.Cut(response.Header.Get("Content-Type"), ";")
	isEcho := bytes.HasPrefix(body, read) // The payload itself may be a page.
	if r.kind == accepted && method == http.MethodPost && !isEcho {
		r.kind = kindOf2xx(text)
	}
	if r.kind != accepted {
		r.reason, r.quoted = a.explain(request, response, text, secrets)
	}
	return r
}
