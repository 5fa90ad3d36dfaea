package deliver

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

var anyEvent = &receiver.Event{ID: "app/public.outbox/1", Subject: "outbox.order.1"}

func defaultOptions() Options {
	return Options{URL: "http://127.0.0.1:8080/events", Timeout: 30 * time.Second, Workers: 8}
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

func TestEventArrivesWholeWithTheCurrentToken(t *testing.T) {
	o := defaultOptions()
	o.HealthPath = "/health"
	a := mustApplication(t, o)
	a.options.TokenFile = filepath.Join(t.TempDir(), "token")
	var got []string
	a.client.Transport = handlerTransport(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		got = []string{r.Method, r.URL.Path, r.Header.Get("Authorization"), r.Header.Get("Nats-Msg-Id"), string(body)}
		got = slices.Concat(got, r.Header["Tidegate-Version"], r.Header["Event-Header-Tag"])
	})
	e := &receiver.Event{ID: " a%2Fü ", Body: []byte(" \x00\xff\n"), Header: map[string][]string{"Tidegate-Version": {"7"}, "tag": {"a", "b\n"}}}

	for _, token := range []string{"first", "second"} {
		if err := os.WriteFile(a.options.TokenFile, []byte(token+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		a.post(t.Context(), e)
		want := []string{http.MethodPost, "/events", "Bearer " + token, "%20a%252F%C3%BC%20", string(e.Body), "7", "a", "b%0A"}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
