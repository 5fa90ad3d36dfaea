package config

import (
	"net/url"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// UserSchema stands in a search_path for the schema that is named like the role.
const UserSchema = "$user"

// NamedSchemas returns the schemas that an address names, in their order. conn is the text as it was pasted, because CleanPostgresURL drops
// Prisma's schema and JDBC's currentSchema. These two win over search_path, and that wins over a search_path inside options.
// The result may contain UserSchema. It is nil if the address names no schema, or is not valid.
func NamedSchemas(conn string) []string {
	cleaned := CleanPostgresURL(conn)
	if CheckPostgresURL(cleaned) != nil {
		return nil
	}

	if schema := driverParameter(conn, "schema"); schema != "" {
		return []string{schema} // Prisma quotes the name
	}
	if path := driverParameter(conn, "currentSchema"); path != "" {
		return splitSearchPath(path)
	}

	c, err := pgconn.ParseConfig(cleaned)
	if err != nil {
		return nil
	}
	for name, path := range c.RuntimeParams {
		if strings.EqualFold(name, "search_path") {
			return splitSearchPath(path)
		}
	}
	return splitSearchPath(searchPathOption(c.RuntimeParams["options"]))
}

// driverParameter returns the last value of a parameter in the URL of any driver, or "".
func driverParameter(conn, name string) (value string) {
	m := driverURL.FindStringSubmatch(CleanURL(conn))
	if m == nil {
		return ""
	}

	for pair := range strings.SplitSeq(m[4], "&") {
		if text, found := strings.CutPrefix(pair, name+"="); found {
			value = text
		}
	}
	if decoded, err := url.QueryUnescape(value); err == nil {
		return decoded
	}
	return value
}

var (
	// optionWord matches an argument in options. A backslash escapes the next character.
	optionWord  = regexp.MustCompile(`(?s)(?:\\.|[^\s\\])+`)
	escapedChar = regexp.MustCompile(`(?s)\\(.)`)
	// pathOption matches the argument after -c, and the forms -csearch_path=a and --search-path=a.
	pathOption = regexp.MustCompile(`(?is)^(?:-c|--)?search[_-]path=(.*)$`)
	// pathEntry matches a name in a search_path, with or without quotes.
	pathEntry = regexp.MustCompile(`"((?:[^"]|"")*)"|([^\s,]+)`)
	capital   = regexp.MustCompile(`[A-Z]`)
)

// searchPathOption returns the last search_path that the server's command-line options set, or "".
func searchPathOption(options string) (path string) {
	for _, word := range optionWord.FindAllString(options, -1) {
		if m := pathOption.FindStringSubmatch(escapedChar.ReplaceAllString(word, "$1")); m != nil {
			path = m[1]
		}
	}
	return path
}

// splitSearchPath returns the names in a search_path. Like PostgreSQL, it folds the ASCII letters of a name without quotes.
func splitSearchPath(path string) (schemas []string) {
	for _, m := range pathEntry.FindAllStringSubmatch(path, -1) {
		quoted, plain := m[1], m[2]
		switch {
		case quoted != "":
			schemas = append(schemas, strings.ReplaceAll(quoted, `""`, `"`))
		case plain != "":
			schemas = append(schemas, capital.ReplaceAllStringFunc(plain, strings.ToLower))
		}
	}
	return schemas
}
