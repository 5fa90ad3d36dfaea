package deliver

import (
	"net/url"
	"regexp"
	"strings"
	"unicode"
)

// maxExcerpt is how many characters of an answer are kept.
const maxExcerpt = 200

var (
	// password matches one in a URL or in a connection string. An application's error may quote that of its database.
	password = regexp.MustCompile(`(?i)(://[^\s:/@]*:)[^\s@]+(@)|(\bpassword=)(?:'[^']*'|[^\s&]+)`)
)

// excerpt returns the beginning of an answer as one line of plain text, without the secrets that an error page may repeat.
func excerpt(text string, secrets []string) string {
	text = hide(text, secrets) // before tags are removed, because a secret may look like one
	text = hide(gist(text), secrets)

	text = strings.Map(func(r rune) rune {
		if unicode.IsGraphic(r) {
			return r
		}
		return ' '
	}, strings.ToValidUTF8(text, "?"))

	characters := []rune(strings.Join(strings.Fields(text), " "))
	if len(characters) > maxExcerpt {
		return string(characters[:maxExcerpt]) + "..."
	}
	return string(characters)
}

func hide(text string, secrets []string) string {
	const hidden = "[hidden]"
	for _, secret := range secrets {
		if secret == "" {
			continue
		}
		inJSON := strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(secret)
		for _, form := range []string{secret, url.QueryEscape(secret), inJSON, strings.ReplaceAll(inJSON, "/", `\/`)} {
			text = strings.ReplaceAll(text, form, hidden)
		}
	}
	return password.ReplaceAllString(text, "${1}${3}"+hidden+"${2}")
}

// querySecrets returns the query of a URL, and those of its values that are long enough to be a key.
func querySecrets(u *url.URL) []string {
	const shortestKey = 8
	if u.RawQuery == "" {
		return nil
	}
	secrets := []string{u.RawQuery}
	for _, values := range u.Query() {
		for _, value := range values {
			if len(value) >= shortestKey {
				secrets = append(secrets, value)
			}
		}
	}
	return secrets
}
