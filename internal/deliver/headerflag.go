package deliver

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxHeaderFile is more bytes than servers accept as headers.
const maxHeaderFile = 64 << 10

var (
	validHeaderName = regexp.MustCompile("^[A-Za-z0-9!#$%&'*+.^_`|~-]+$")
	validHost       = regexp.MustCompile(`^([\w.-]+|\[[0-9A-Fa-f:.]+\])(:\d+)?$`)

	// eventHeaders and eventHeaderPrefixes cover all that requestHeader sets.
	eventHeaders        = []string{"Nats-Msg-Id", "Event-Subject", "Content-Type", "Traceparent", "Tracestate"}
	eventHeaderPrefixes = []string{"Tidegate-", "Ce-", "Event-Header-"}

	transportHeaders = []string{
		"Accept-Encoding", "Connection", "Content-Encoding", "Content-Length", "Expect", "Keep-Alive", "Proxy-Connection",
		"Te", "Trailer", "Transfer-Encoding", "Upgrade",
	}
	// singleHeaders may have only one value.
	singleHeaders = []string{"Authorization", "Host", "User-Agent"}
)

// extraHeader returns the headers of o.Headers. Its errors give positions, because any part of a wrong argument may be a secret.
func (o Options) extraHeader() (http.Header, error) {
	header := http.Header{}
	for i, argument := range o.Headers {
		var err error
		if path, isFile := strings.CutPrefix(argument, "@"); isFile {
			err = addHeaderFile(header, path)
		} else {
			err = addHeaderLine(header, argument)
		}
		if err != nil {
			return nil, fmt.Errorf("read --header number %d: %w", i+1, err)
		}
	}

	hasToken := strings.TrimSpace(o.Token) != "" || o.TokenFile != ""
	if hasToken && header.Values("Authorization") != nil {
		return nil, errors.New("set either Authorization in --header, or a token (INBOX_TOKEN, --token or --token-file)")
	}
	return header, nil
}

func addHeaderFile(header http.Header, path string) error {
	file, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("open its file: %w", errors.Unwrap(err))
	}
	defer file.Close()

	data, err := io.ReadAll(io.LimitReader(file, maxHeaderFile+1))
	switch {
	case err != nil:
		return fmt.Errorf("read its file: %w", errors.Unwrap(err))
	case len(data) > maxHeaderFile:
		return fmt.Errorf("its file is larger than %d KiB", maxHeaderFile>>10)
	}

	text := decodeFile(data)
	if !utf8.ValidString(text) {
		return errors.New("save its file as UTF-8")
	}
	return addHeaderLines(header, text)
}

// addHeaderLines adds a header for each line of a file, except blank lines and comments.
func addHeaderLines(header http.Header, text string) error {
	if strings.TrimSpace(text) == "" {
		return errors.New("its file is empty")
	}

	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		if err := addHeaderLine(header, line); err != nil {
			return fmt.Errorf("line %d: %w", i+1, err)
		}
	}
	return nil
}

func addHeaderLine(header http.Header, line string) error {
	name, value, err := splitHeader(strings.TrimSpace(line))
	if err != nil {
		return err
	}
	if err := checkNotReserved(name); err != nil {
		return err
	}

	switch {
	case slices.Contains(singleHeaders, name) && header.Values(name) != nil:
		return fmt.Errorf("set %s only once", name)
	case name == "Host" && !validHost.MatchString(value):
		return errors.New("write Host as a name with an optional port, such as app.example:8080")
	}
	header.Add(name, value)
	return nil
}

// splitHeader returns the canonical name and the value of "Name: value". As in curl, "Name;" has an empty value.
func splitHeader(line string) (name, value string, err error) {
	if name, found := strings.CutSuffix(line, ";"); found && validHeaderName.MatchString(name) {
		return http.CanonicalHeaderKey(name), "", nil
	}

	name, value, found := strings.Cut(line, ":")
	value = strings.TrimSpace(value)
	switch {
	case !found || !validHeaderName.MatchString(name):
		return "", "", errors.New("write a header as Name: value, and a file as @path")
	case strings.HasPrefix(name, "'"):
		return "", "", errors.New("remove the quotes around the header")
	case value == "": // probably a variable that is not set
		return "", "", errors.New("the value is missing; to send an empty header, write 'Name;'")
	case strings.ContainsFunc(value, func(r rune) bool { return unicode.IsControl(r) && r != '\t' }):
		return "", "", errors.New("the value has a line break or another control character")
	}
	return http.CanonicalHeaderKey(name), value, nil
}

// checkNotReserved returns an error if a header belongs to the event or to the transport.
func checkNotReserved(name string) error {
	// CGI, WSGI and Rack do not tell an underscore from a hyphen.
	name = http.CanonicalHeaderKey(strings.ReplaceAll(name, "_", "-"))

	if slices.Contains(transportHeaders, name) {
		return fmt.Errorf("remove %s, which belongs to the HTTP transport", name)
	}
	if slices.Contains(eventHeaders, name) {
		return fmt.Errorf("remove %s, which belongs to the event", name)
	}
	for _, prefix := range eventHeaderPrefixes {
		if strings.HasPrefix(name, prefix) {
			return fmt.Errorf("choose another name: those that begin with %s belong to the event", prefix)
		}
	}
	return nil
}
