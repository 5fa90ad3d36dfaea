package deliver

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

var anyEvent = &receiver.Event{ID: "app/public.outbox/1", Subject: "outbox.order.1"}

func defaultOptions() Options {
	return Options{URL: "http://127.0.0.1:8080/events", URLFlag: "--to", Timeout: 30 * time.Second, Workers: 8}
}

func mustApplication(t *testing.T, o Options) *Application {
	t.Helper()
	a, err := NewApplication(o)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// handlerTransport answers requests without a connection.
type handlerTransport http.HandlerFunc

func (h handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	h(w, r)
	return w.Result(), nil
}

// answeringHTML returns an application that gives one answer to every request.
func answeringHTML(t *testing.T, o Options, status int, body string) *Application {
	t.Helper()
	a := mustApplication(t, o)
	a.client.Transport = handlerTransport(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		w.WriteHeader(status)
		_, _ = w.Write([]byte(body))
	})
	return a
}
