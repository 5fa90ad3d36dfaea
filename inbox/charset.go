package inbox

import (
	"context"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"unicode/utf8"
)

// charset knows which text the consumer's database can store. That depends on its encoding and on client_encoding, so the database is
// asked. Text that it can store is never changed: rows of every release have it in that form.
type charset struct {
	// unicode is set if the database can store all UTF-8.
	unicode atomic.Bool
	mu      sync.Mutex
	// known remembers for matches of unusual whether the database can store them.
	known map[string]bool
}

const (
	unicodeSQL = `SELECT ARRAY[current_setting('server_encoding'), current_setting('client_encoding')] <@ '{UTF8,SQL_ASCII}'`
	echoSQL    = `SELECT $1::text`

	maxKnown = 10_000
)

// unusual matches what may not be storable. In the encodings of a database, no character contains a byte of ASCII.
var unusual = regexp.MustCompile(`[^\x01-\x7f]+`)

// fit returns s with what the database cannot store percent-encoded. Headers and subjects have that encoding already, so different
// values stay different. The caller must not hold a connection of the pool.
func (c *Consumer) fit(ctx context.Context, s string) (fitting string, err error) {
	if isText(s) && (c.charset.unicode.Load() || utf8.RuneCountInString(s) == len(s)) {
		return s, nil
	}
	fitting = unusual.ReplaceAllStringFunc(s, func(part string) string {
		ok := false
		if err == nil {
			ok, err = c.canStore(ctx, part)
		}
		if ok {
			return part
		}
		return url.PathEscape(part)
	})
	return fitting, err
}

// canStore reports whether the database returns s unchanged. It may ask on a connection of the pool, and caches the answer. A refused
// character is false, and no error.
func (c *Consumer) canStore(ctx context.Context, s string) (bool, error) {
	set := &c.charset
	if !isText(s) || set.unicode.Load() {
		return isText(s), nil
	}
	set.mu.Lock()
	ok, known := set.known[s]
	set.mu.Unlock()
	if known {
		return ok, nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	defer cancel()
	var echo string
	if err := query(ctx, c.store, []any{&echo}, echoSQL, s); err != nil && !outsideEncoding(err) {
		return false, fmt.Errorf("ask whether the database can store %.100q: %w", s, err)
	}
	set.mu.Lock()
	defer set.mu.Unlock()
	if set.known == nil || len(set.known) >= maxKnown {
		set.known = map[string]bool{}
	}
	if len(s) <= longest {
		set.known[strings.Clone(s)] = echo == s
	}
	return echo == s, nil
}

// isText reports whether a database with the encoding UTF8 can store s.
func isText(s string) bool { return utf8.ValidString(s) && !strings.Contains(s, "\x00") }

// fitEvent gives an event from the stream a key and aggregates that the database can store.
func (c *Consumer) fitEvent(ctx context.Context, e *Event) error {
	key, err := c.fit(ctx, e.key)
	if err != nil {
		return err
	}
	if key != e.key { // not the encoded id: another publisher may use that too
		e.key = hashed(e.ID)
	}
	if e.aggregate, err = c.fit(ctx, e.aggregate); err == nil {
		e.markers, err = c.fit(ctx, e.markers)
	}
	return err
}
