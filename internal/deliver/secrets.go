package deliver

import (
	"cmp"
	"encoding/json"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

const (
	hiddenMark = "[hidden]"
	// shortestKey is the length from which a part of a query or of a header may be a secret by itself.
	shortestKey = 8
	// shortestInWord is the length from which a secret is also hidden inside a word. A shorter one, such as "eu", is there by chance.
	shortestInWord = 6
)

var (
	// password matches one in a URL or in a connection string. An application's error may quote that of its database.
	password   = regexp.MustCompile(`(?i)(://[^\s:/@]*:)[^\s@]+(@)|(\bpassword=)(?:'[^']*'|[^\s&]+)`)
	headerPart = regexp.MustCompile(`[^\s,;="]+`)
	quoteJSON  = strings.NewReplacer(`\`, `\\`, `"`, `\"`)
)

// querySecrets returns the query of a URL, and those of its values that are long enough to be a key.
func querySecrets(u *url.URL) []string {
	if u.RawQuery == "" {
		return nil
	}
	secrets := []string{u.RawQuery}
	for _, values := range u.Query() {
		secrets = append(secrets, possibleKeys(values)...)
	}
	return secrets
}

// headerSecrets returns the values of headers, and the parts that an application may quote alone, such as one cookie.
func headerSecrets(header http.Header) (secrets []string) {
	for _, values := range header {
		for _, value := range values {
			if value == "http" || value == "https" { // Hiding a scheme would garble each URL, and thereby show it.
				continue
			}
			secrets = append(secrets, value)
			secrets = append(secrets, possibleKeys(headerPart.FindAllString(value, -1))...)
		}
	}

	if _, credentials, found := strings.Cut(header.Get("Authorization"), " "); found {
		secrets = append(secrets, credentials)
	}
	if _, decoded, found := (&http.Request{Header: header}).BasicAuth(); found {
		secrets = append(secrets, decoded)
	}
	return secrets
}

func possibleKeys(parts []string) []string {
	return slices.DeleteFunc(parts, func(part string) bool { return len(part) < shortestKey })
}

// hide replaces the secrets in a text, also if they are escaped for a URL or for JSON.
func hide(text string, secrets []string) string {
	var forms []string
	for _, secret := range secrets {
		if secret != "" {
			forms = append(forms, formsOf(secret)...)
		}
	}

	// One secret may contain another.
	slices.SortStableFunc(forms, func(a, b string) int { return cmp.Compare(len(b), len(a)) })
	for _, form := range slices.Compact(forms) {
		if len(form) < shortestInWord {
			text = hideWord(text, form)
		} else {
			text = strings.ReplaceAll(text, form, hiddenMark)
		}
	}
	return text
}

// formsOf returns the ways in which an answer may write a secret.
func formsOf(secret string) []string {
	inQuery := url.QueryEscape(secret)
	inJSON := quoteJSON.Replace(secret)
	inSafeJSON, _ := json.Marshal(secret) // a string has no error

	return []string{
		secret, strings.Join(strings.Fields(secret), " "),
		inQuery, strings.ReplaceAll(inQuery, "+", "%20"), url.PathEscape(secret),
		inJSON, strings.ReplaceAll(inJSON, "/", `\/`), string(inSafeJSON[1 : len(inSafeJSON)-1]),
	}
}

// hideWord replaces a word where no letter or digit adjoins it.
func hideWord(text, word string) string {
	if word == "" {
		return text
	}

	pieces := strings.Split(text, word)
	var result strings.Builder
	result.WriteString(pieces[0])
	for i, after := range pieces[1:] {
		before := pieces[i]
		joinsBefore := before != "" && isAlphanumeric(before[len(before)-1])
		joinsAfter := after != "" && isAlphanumeric(after[0])
		if joinsBefore || joinsAfter {
			result.WriteString(word)
		} else {
			result.WriteString(hiddenMark)
		}
		result.WriteString(after)
	}
	return result.String()
}

func hidePasswords(text string) string {
	return password.ReplaceAllString(text, "${1}${3}"+hiddenMark+"${2}")
}
