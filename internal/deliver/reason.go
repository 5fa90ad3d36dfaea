package deliver

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
)

// explain returns the reason for an answer: its status, what an operator can do, and the gist of its body.
func (a *Application) explain(request *http.Request, response *http.Response, body string, secrets []string) string {
	code := response.StatusCode
	status := strings.TrimSpace(fmt.Sprint(code, " ", http.StatusText(code)))
	reason := request.Method + " got " + status

	if code/100 == 3 { // The body would repeat the Location with its query.
		return reason + a.explainRedirect(request, response.Header.Get("Location"), secrets)
	}
	return reason + a.advice(code, body) + afterColon(excerpt(body, secrets), status)
}

// advice returns what an operator can do about an answer, in parentheses, or "".
func (a *Application) advice(status int, body string) string {
	denied := status == http.StatusForbidden || status == http.StatusUnauthorized
	switch {
	case status == http.StatusForbidden && strings.Contains(strings.ToUpper(body), "CSRF"):
		return " (exempt this route from CSRF protection)"
	case denied && len(a.header) > 0:
		return " (check the token and --header)"
	case denied:
		return " (check the token)"
	}
	return ""
}

// explainRedirect returns where a redirect leads, and what an operator can do.
func (a *Application) explainRedirect(request *http.Request, location string, secrets []string) string {
	advice := "correct --to"
	target, err := request.URL.Parse(location)
	if location == "" || err != nil {
		return " (no redirect is followed: " + advice + ")"
	}

	if demandsHTTPS(request, target) {
		advice = "add --header 'X-Forwarded-Proto: https', or " + advice
	}
	return " to " + a.showLocation(target, secrets) + " (no redirect is followed: " + advice + ")"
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
