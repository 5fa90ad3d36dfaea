package config

import "slices"

// givenURL holds the values of postgres.url and postgres.url_file.
type givenURL struct{ text, file value }

// rememberURL records postgres.url before a stronger source can override it.
func (l *loader) rememberURL() {
	l.urls = append(l.urls, givenURL{l.values["postgres.url"], l.values["postgres.url"+fileSuffix]})
}

// isPasswordOfOtherUser reports whether a flag or variable has overridden postgres.url with another user, and has left the password.
// The password may also be a command. It is false if the overridden URL is absent or cannot be read.
func (l *loader) isPasswordOfOtherUser(p Postgres) bool {
	urlSource := l.values["postgres.url"].source
	passwordSource := max(l.values["postgres.password"].source, l.values[passwordCommand].source)
	if passwordSource == 0 || passwordSource >= urlSource {
		return false
	}

	for _, earlier := range slices.Backward(l.urls) {
		if max(earlier.text.source, earlier.file.source) < urlSource {
			user := earlier.user()
			return user != "" && user != parsed(p.URL).User
		}
	}
	return false
}

// user returns the user of the URL, or "" if the URL is not given or cannot be read.
func (u givenURL) user() string {
	url, _ := u.text.raw.(string)
	if name, _ := u.file.raw.(string); u.file.source > u.text.source && isRegular(name) {
		url, _ = ReadSecret(name)
	}

	url = CleanPostgresURL(url)
	if url == "" || checkTLSFiles(url) != nil {
		return ""
	}
	return parsed(url).User
}
