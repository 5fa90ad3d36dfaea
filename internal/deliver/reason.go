package deliver

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
)

// explain returns the reason for an answer: its status, and what an operator can do. quoted also has the gist of its body, or its Location.
func (a *Application) explain(request *http.Request, response *http.Response, body string, secrets []string) (reason, quoted string) {
	code := response.StatusCode
	status := strings.TrimSpace(fmt.Sprint(code, " ", http.StatusText(code)))
	got := request.Method + " got " + status

	if code/100 == 3 { // The body would repeat the Location with its query.
		target, advice := a.explainRedirect(request, response.Header.Get("Location"), secrets)
		return got + advice, got + target + advice
	}
	reason = got + a.advice(code, body)
	return reason, reason + afterColon(excerpt(body, secrets), status)
}

// brokenOff returns the reply to a request that has got no valid answer. Any error but one of the connection may quote what has arrived.
func brokenOff(method string, err error, secrets []string) reply {
	r := reply{kind: broken, reason: method + " broke off"}
	r.quoted = r.reason + ": " + describe(err, secrets)

	_, ofNetwork := errors.AsType[*net.OpError](err)
	if ofNetwork || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		r.reason = r.quoted
	}
	return r
}

// advice returns what an operator can do about an answer, in parentheses, or "".
func (a *Application) advice(status int, body string) string {
	denied := status == http.StatusForbidden || status == http.StatusUnauthorized
	switch {
	case status/100 == 2:
		return " with a web page (check --to, exempt the route from any login, and let it answer 204)"
	case status == http.StatusForbidden && strings.Contains(strings.ToUpper(body), "CSRF"):
		return " (exempt this route from CSRF protection)"
	case denied && len(a.header) > 0:
		return " (check the token and --header)"
	case denied:
		return " (check the token)"
	}
	return ""
}

// explainRedirect returns two parts of a reason: where a redirect leads, and what an operator can do.
func (a *Application) explainRedirect(request *http.Request, location string, secrets []string) (to, advice string) {
	step := "correct --to"
	if target, err := request.URL.Parse(location); location != "" && err == nil {
		to = " to " + a.showLocation(target, secrets)
		if demandsHTTPS(request, target) {
			step = "add --header 'X-Forwarded-Proto: https', or " + step
		}
	}
	return to, " (no redirect is followed: " + step + ")"
}

// demandsHTTPS reports whether a request that does not claim to be https is redirected to https on the same host.
func demandsHTTPS(request *http.Request, target *url.URL) bool {
	claimsHTTPS := request.URL.Scheme == "https" || request.Header.Get("X-Forwarded-Proto") == "https"
	asked := url.URL{Host: request.Host}
	return !claimsHTTPS && target.Scheme == "https" && strings.EqualFold(target.Hostname(), asked.Hostname())
}

// showLocation returns the scheme, the host and the path of a URL.
func (a *Application) showLocation(target *url.URL, secrets []string) string {
	host := target.Host
	if target.Hostname() != a.endpoint.Hostname() {
		host = hide(host, secrets)
	}
	path, _, _ := strings.Cut(hide(target.Path, secrets), ";") // Java appends the session's id
	return shortLine(hide(target.Scheme, secrets) + "://" + host + path)
}

// afterColon returns the end of a reason. It leaves out a text that only repeats the status, as the title of an error page does.
func afterColon(text, status string) string {
	if strings.Contains(status, text) {
		return ""
	}
	return ": " + strings.TrimPrefix(text, status+": ")
}

// describe returns the text of an error without the URL.
func describe(err error, secrets []string) string {
	if withURL, ok := errors.AsType[*url.Error](err); ok {
		err = withURL.Err
	}
	return excerpt(err.Error(), secrets)
}
