// Package testkit runs real servers for integration tests, without Docker: PostgreSQL clusters, NATS servers and tidegate, each
// in its own process that can be stopped, killed and restarted. What a test starts is removed when the test ends. What the tests
// of a binary share is removed when the binary ends, even after a panic or SIGKILL. If a server cannot be started, the test
// fails; nothing is skipped.
package testkit

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/reaper"
)

const (
	pollInterval = 10 * time.Millisecond
	longestPoll  = 100 * time.Millisecond
	startTimeout = 60 * time.Second
	stopTimeout  = 30 * time.Second
	// answerTimeout is for one request to a server that runs.
	answerTimeout = 5 * time.Second
	// shownLines is how many lines of a log a failed test prints.
	shownLines = 60
)

// Main runs a package's tests and then stops the servers that they shared. Call it from TestMain. Without it, the
// shared servers stop shortly after the test binary has ended.
func Main(m *testing.M) {
	m.Run()
	shared.close()
}

// shared holds what lives as long as the test binary.
var shared closers

type closers struct {
	mu  sync.Mutex
	all []func() error
}

func (c *closers) add(fn func() error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all = append(c.all, fn)
}

func (c *closers) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, fn := range c.all {
		if err := fn(); err != nil {
			fmt.Fprintln(os.Stderr, "testkit:", err)
		}
	}
	c.all = nil
}

// holdTemp creates a folder that is deleted when this process ends.
func holdTemp(pattern string) (*reaper.Leash, error) {
	dir, err := os.MkdirTemp("", pattern)
	if err != nil {
		return nil, err
	}
	temp, err := reaper.Hold(dir)
	if err != nil {
		os.Remove(dir)
		return nil, err
	}
	return temp, nil
}

// showOnFailure prints the end of a log if the test has failed.
func showOnFailure(t testing.TB, name string, log func() string) {
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the end of the log of %s:\n%s", name, tail(log(), shownLines))
		}
	})
}

func tail(text string, lines int) string {
	all := strings.Split(strings.TrimRight(text, "\n"), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}
