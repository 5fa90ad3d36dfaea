package inbox

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// poolOf is a Store with that many connections.
type poolOf struct {
	Store
	size int
}

func (p poolOf) connections() int { return p.size }
func (poolOf) batches() bool      { return false }

func TestNewRefusesWhatCannotWork(t *testing.T) {
	type arguments struct {
		js    jetstream.JetStream
		store Store
		Config
	}
	for _, c := range []struct {
		change func(*arguments)
		want   string
	}{
		{func(a *arguments) { a.js = nil }, "a JetStream context"},
		{func(a *arguments) { a.store = nil }, "a Store"},
		{func(a *arguments) { a.store = poolOf{size: 1} }, "at least 2 connections"},
		{func(a *arguments) { a.Name = "" }, "Config.Name"},
		{func(a *arguments) { a.Stream = "" }, "Config.Stream"},
		{func(a *arguments) { a.Workers = -1 }, "negative"},
		{func(a *arguments) { a.Timeout = -1 }, "negative"},
		{func(a *arguments) { a.Attempts = -1 }, "negative"},
		{func(a *arguments) { a.MaxParked = -1 }, "negative"},
		{func(a *arguments) { a.KeepIDs = -1 }, "negative"},
		{func(a *arguments) { a.BatchSize = -1 }, "Config.BatchSize"},
		{func(a *arguments) { a.BatchSize = 10_001 }, "Config.BatchSize"},
		{func(a *arguments) { a.StartTime = time.Now() }, "exclude each other"},
		{func(a *arguments) { a.Partitions = 3 }, "both 3 and 2 partitions"},
	} {
		cfg := Config{Name: "billing", Stream: "S", StartSequence: 1, Subjects: []string{"s.{partition:2}"}, Partitions: 2}
		a := arguments{emptyJetStream{}, poolOf{size: 2}, cfg}
		_, err := New(a.js, a.store, a.Config)
		succeed(t, err)

		c.change(&a)
		if _, err := New(a.js, a.store, a.Config); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: got %v, want an error with %q", a, err, c.want)
		}
	}
}

// fieldError is an error as Bun's pgdriver returns it.
type fieldError map[byte]string

func (e fieldError) Error() string          { return e['M'] }
func (e fieldError) Field(code byte) string { return e[code] }

func TestOnlyALastingRefusalEndsTheConsumer(t *testing.T) {
	for name, c := range map[string]struct {
		err  error
		ends bool
	}{
		"overlapping subjects":    {checkRefusal(&jetstream.APIError{Code: http.StatusBadRequest, ErrorCode: jetstream.JSErrCodeOverlappingFilterSubjects}), true},
		"too many consumers":      {checkRefusal(jetstream.ErrMaximumConsumersLimit), false},
		"a new limit of a stream": {checkRefusal(&jetstream.APIError{Code: http.StatusBadRequest, ErrorCode: inactiveThresholdExceeded}), false},
		"JetStream is away":       {checkRefusal(&jetstream.APIError{Code: http.StatusServiceUnavailable}), false},
		"no table, with Bun":      {fieldError{'C': "42P01"}, true},
		"a deadlock, with Bun":    {fieldError{'C': "40P01"}, false},
	} {
		if ends := explain(c.err) != nil; ends != c.ends {
			t.Errorf("%s: ends = %t", name, ends)
		}
	}
}
