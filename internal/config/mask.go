package config

import (
	"regexp"
	"slices"
	"strings"
)

const mask = "*****"

var (
	secretSign = regexp.MustCompile(`(?s)://.*@|(?i:password|passwd|\bpass|pwd|token)\s*[=:]|---BEGIN|^S[UAO][A-Z2-7]{50}|^eyJ[\w-]+\.`)
	// plainServer matches the address of a NATS server in which the login is certain: scheme, user or token, password, host.
	plainServer = regexp.MustCompile(`^(\s*(?i:(?:nats|tls|wss?|https?)://)?)(?:([^:/?#]*)(:[^/?#]*)?@)?(` + hostPattern + `(?:/[\w/.-]*)?\s*)$`)
)

// MaskMisplaced masks text that looks as if it holds a secret, although it was given where none belongs.
func MaskMisplaced(text string) string {
	if secretSign.MatchString(text) {
		return mask
	}
	return text
}

// Address returns the PostgreSQL URL as it may be printed, without its password.
func Address(url string) string { return maskPostgres(strings.TrimSpace(url)) }

// maskSecret masks what is secret in the value of a key: nothing, the password in an address, or the whole value.
func maskSecret(k Key, value string) string {
	isSecret := k.Secret || k.Path == passwordCommand
	switch {
	case !isSecret || value == "":
		return MaskMisplaced(value)
	case k.isPostgresURL():
		return maskPostgres(value)
	case k.Path == "nats.url":
		return maskNATS(value)
	default:
		return mask
	}
}

// maskPostgres masks the passwords in a URL or keyword string, or all of it if it is not certain where they begin and end.
func maskPostgres(conn string) string {
	parts, complete := splitAddress(conn)
	if !complete {
		return mask
	}
	if urlParts.MatchString(conn) && strings.ContainsAny(conn, "\r\n") { // a further line of a file may be the password
		return mask
	}

	first := slices.IndexFunc(parts, part.isPassword)
	for i, p := range slices.Backward(parts) { // so that the offsets of the remaining parts stay right
		followsPassword := first >= 0 && i > first
		switch {
		case p.isPassword():
			conn = conn[:p.valueStart] + mask + conn[p.end():]
		case p.mayHoldSecret():
			return mask
		case followsPassword && !commonName.MatchString(p.name): // it may be the rest of a password
			return mask
		}
	}
	return conn
}

// mayHoldSecret reports whether a setting looks as if a password has slipped into it.
func (p part) mayHoldSecret() bool {
	text := p.name + "=" + p.value
	hasStrayAt := p.name != "user" && strings.Contains(text, "@")
	return secretSign.MatchString(text) || strings.Contains(text, ";") || hasStrayAt
}

// maskNATS masks passwords, and user names without a password, which NATS uses as tokens. If in doubt, it masks everything.
func maskNATS(s string) string {
	servers := strings.Split(s, ",")
	for i, server := range servers {
		m := plainServer.FindStringSubmatch(server)
		if m == nil {
			return mask
		}
		if i > 0 && strings.Contains(server, "@") && !strings.Contains(server, "://") { // the comma may be part of a password
			return mask
		}

		scheme, host := m[1], m[4]
		user, password := m[2], m[3]
		switch {
		case password != "":
			servers[i] = scheme + user + ":" + mask + "@" + host
		case user != "":
			servers[i] = scheme + mask + "@" + host
		}
	}
	return strings.Join(servers, ",")
}
