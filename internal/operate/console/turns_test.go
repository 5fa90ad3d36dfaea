package console

import (
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestRequestsOfOneKindTakeTurnsAndAreAllAnswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var begun atomic.Int32
		finish := make(chan struct{})
		handler := inTurns(2, func(*http.Request) (any, error) {
			begun.Add(1)
			<-finish
			return "done", nil
		})

		var requests sync.WaitGroup
		for range maxConnections {
			requests.Go(func() {
				handler(httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", http.NoBody))
			})
		}
		synctest.Wait()
		if n := begun.Load(); n != 2 {
			t.Errorf("%d requests are answered at once", n)
		}
		close(finish)
		requests.Wait()
		if n := begun.Load(); n != maxConnections {
			t.Errorf("%d requests were answered", n)
		}
	})
}
