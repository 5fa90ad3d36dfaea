package console

import (
	"crypto/subtle"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
)

// policy lets the page load nothing from elsewhere, and no other page embed it.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; font-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// allow passes on the requests of the operator's own page. A web page on another site can link to that page, but cannot read answers or cause
// actions: only its links carry the cookie, and its requests have another Origin, or another Host if its name resolves to this machine (DNS rebinding).
// A GET with the token in its URL is not passed on: it gets the cookie, and is redirected to a URL without the token.
func (s *Server) allow(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", policy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cache-Control", "no-store")
		switch token := r.URL.Query().Get("token"); {
		case !s.isHost(r.Host):
			http.Error(w, "This console does not serve the host "+r.Host+". Start it with --host and this name.", http.StatusForbidden)
		case !s.isOrigin(r):
			http.Error(w, "This request comes from another page.", http.StatusForbidden)
		case r.Method == http.MethodGet && s.isToken(token):
			// A browser would withhold a strict cookie after the redirect, if the address was clicked in a page of another site.
			http.SetCookie(w, &http.Cookie{Name: s.cookie(), Value: token, Path: s.Prefix + "/", HttpOnly: true, SameSite: http.SameSiteLaxMode})
			to := "./"
			if s.Prefix != "" && r.URL.Path == s.Prefix {
				to = path.Base(s.Prefix) + "/"
			}
			h.Set("Location", to) // http.Redirect would make it absolute, and a proxy may have removed the prefix
			w.WriteHeader(http.StatusSeeOther)
		case !s.hasCookie(r):
			http.Error(w, "Open the address that tidegate console has printed. It contains a token, which is valid until the console is stopped.", http.StatusForbidden)
		default:
			http.StripPrefix(s.prefixOf(r.URL.Path), next).ServeHTTP(w, r)
		}
	})
}

// prefixOf returns the prefix of a request's path, "" if a proxy has removed it.
func (s *Server) prefixOf(path string) string {
	if strings.HasPrefix(path, s.Prefix+"/") {
		return s.Prefix
	}
	return ""
}

// isPage reports whether a path is that of the page itself.
func (s *Server) isPage(path string) bool {
	return path == "/" || strings.TrimSuffix(path, "/") == s.Prefix
}

func (s *Server) cookie() string { return "tidegate-console-" + s.port }

func (s *Server) isToken(text string) bool {
	return subtle.ConstantTimeCompare([]byte(text), []byte(s.token)) == 1
}

func (s *Server) hasCookie(r *http.Request) bool {
	return slices.ContainsFunc(r.CookiesNamed(s.cookie()), func(c *http.Cookie) bool { return s.isToken(c.Value) })
}

// isHost reports whether a Host header names this server. A name given with --host is valid with any port, because a proxy may have another.
func (s *Server) isHost(host string) bool {
	if own := []string{s.listener.Addr().String(), "localhost:" + s.port, "127.0.0.1:" + s.port}; slices.Contains(own, host) {
		return true
	}
	return s.Host != "" && (host == s.Host || (&url.URL{Host: host}).Hostname() == s.Host)
}

// isOrigin reports whether a request was sent by a page of this server, or by no page. An action must come from a page.
// Another page may only link to this one.
func (s *Server) isOrigin(r *http.Request) bool {
	if site := r.Header.Get("Sec-Fetch-Site"); site == "cross-site" || site == "same-site" {
		return r.Method == http.MethodGet && r.Header.Get("Sec-Fetch-Dest") == "document" && s.isPage(r.URL.Path)
	}
	if origin := r.Header.Get("Origin"); origin != "" {
		u, err := url.Parse(origin)
		return err == nil && u.Host != "" && (u.Host == r.Host || u.Host == s.Host)
	}
	return r.Method == http.MethodGet || r.Method == http.MethodHead || r.Header.Get("Sec-Fetch-Site") == "same-origin"
}
