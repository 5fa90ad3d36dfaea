package config

import (
	"net/url"
	"os"
	"regexp"
	"strings"
)

// pgconn decides what an address means. It cannot write one, and does not say which files it names, so this file finds settings in the text.

var (
	urlHead        = regexp.MustCompile(`^postgres(?:ql)?://(?:[^@/]*@)?[^?]*\??`)
	urlPassword    = regexp.MustCompile(`^(\w+://[^:@/]*):[^@/]*@`)
	urlSetting     = regexp.MustCompile(`^([\w.%]+)=([^&=]*)(?:&|$)`)
	keywordSetting = regexp.MustCompile(`(?s)^[\s\v]*([\w.]+)[\s\v]*=[\s\v]*('(?:[^'\\]|\\.)*'|(?:[^\s\v'\\]|\\.)(?:[^\s\v\\]|\\.)*|$)`)
)

// setting is a name=value in a PostgreSQL address.
type setting struct {
	name          string
	value         string // as written, with quotes and escapes
	before, after string // the text around the value, with the name and separators
}

func (s setting) isPassword() bool { return s.name == "password" || s.name == "sslpassword" }

func (s setting) text() string { return s.before + s.value + s.after }

// settingsOf returns the text of a URL before its parameters, the settings, and the rest from the first malformed one on.
// A keyword string has no head.
func settingsOf(conn string) (head string, settings []setting, rest string) {
	head, form := urlHead.FindString(conn), urlSetting
	if head == "" {
		form = keywordSetting
	}

	for rest = conn[len(head):]; ; {
		m := form.FindStringSubmatchIndex(rest)
		if m == nil {
			return head, settings, strings.TrimSpace(rest)
		}
		name, err := url.PathUnescape(rest[m[2]:m[3]])
		if err != nil {
			return head, settings, strings.TrimSpace(rest)
		}
		settings = append(settings, setting{name: name, before: rest[:m[4]], value: rest[m[4]:m[5]], after: rest[m[5]:m[1]]})
		rest = rest[m[1]:]
	}
}

// WithoutPasswords removes the passwords from an address that CheckPostgresURL accepts, and reports whether there were any.
// It also drops an end that cannot be parsed, and applies CleanPostgresURL. So rest can differ from conn although found is false.
func WithoutPasswords(conn string) (rest string, found bool) {
	head, settings, _ := settingsOf(conn)
	rest, found = urlPassword.ReplaceAllString(head, "$1@"), urlPassword.MatchString(head)
	for _, s := range settings {
		if s.isPassword() {
			found = true
		} else {
			rest += s.text()
		}
	}
	return CleanPostgresURL(strings.TrimSpace(rest)), found
}

// TLSFile returns the file that a setting such as sslcert names, or "". The last setting in conn overrides the PG* variable.
func TLSFile(conn, name string) string {
	file := os.Getenv("PG" + strings.ToUpper(name))
	_, settings, _ := settingsOf(conn)
	for _, s := range settings {
		if s.name == name {
			file, _ = url.PathUnescape(strings.Trim(s.value, "'")) // pgx reports a name that is malformed
		}
	}
	return file
}
