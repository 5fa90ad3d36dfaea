package bridgestatus

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
)

func TestAskPrefersTheBridgeThatPublishes(t *testing.T) {
	var addresses []string
	for _, answer := range []string{
		`no status`, `{"bridge":{"role":"standby","ready":true}}`, `{"bridge":{"role":"active"}}`, `{"bridge":{"role":"active","ready":true,"parked_rows":7}}`,
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, answer) }))
		defer server.Close()
		addresses = append(addresses, server.Listener.Addr().String())
	}
	for first := range addresses {
		got, err := askEach(t.Context(), "tidegate:9464", slices.Concat(addresses[first:], addresses[:first]))
		if err != nil || got.Bridge.Parked != 7 {
			t.Errorf("beginning with %d: %+v, %v", first, got, err)
		}
	}
}
