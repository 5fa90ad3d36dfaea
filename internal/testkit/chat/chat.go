// Package chat stands in for a chat and an uptime checker. It works as a server, and as a transport on the clock of testing/synctest.
package chat

import (
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/alert"
)

// Secret is a part of each URL of a Chat.
const Secret = "s3cret"

// Post is a message, and how long after the start of the Chat it has arrived.
type Post struct {
	Text  string
	After time.Duration
}

// Chat records posts and pings. It fails its test if a post has another field than text, or 2,000 bytes.
type Chat struct {
	t     testing.TB
	began time.Time

	mu    sync.Mutex
	posts []Post
	pings []time.Duration
}

// New returns an empty Chat.
func New(t testing.TB) *Chat { return &Chat{t: t, began: time.Now()} }

// Listen serves the Chat until the test ends, and returns a URL for both posts and pings.
func (c *Chat) Listen() string {
	server := httptest.NewServer(c)
	c.t.Cleanup(server.Close)
	return server.URL + "/" + Secret
}

// Options returns options with which an Alerter reaches the Chat without a network.
func (c *Chat) Options() alert.Options {
	const url = "http://chat.invalid/" + Secret
	return alert.Options{NotifyURL: url, PingURL: url, About: "source app", Details: "tidegate status", Log: slog.New(slog.DiscardHandler), Transport: c}
}

// RoundTrip implements http.RoundTripper.
func (c *Chat) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	c.ServeHTTP(w, r)
	return w.Result(), nil
}

// ServeHTTP takes a GET as a ping, and anything else as a post.
func (c *Chat) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.Method == http.MethodGet {
		c.pings = append(c.pings, time.Since(c.began))
		return
	}

	var body map[string]string
	err := json.NewDecoder(r.Body).Decode(&body)
	if text := body["text"]; err != nil || len(body) != 1 || text == "" || len(text) >= 2000 {
		c.t.Errorf("the chat cannot take %q: %v", body, err)
	}
	c.posts = append(c.posts, Post{body["text"], time.Since(c.began)})
}

// Posts returns the posts so far.
func (c *Chat) Posts() []Post {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.posts)
}

// Pings returns how long after the start each ping has arrived.
func (c *Chat) Pings() []time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.pings)
}
