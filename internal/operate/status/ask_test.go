package status

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/bridgestatus"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

func TestBridgeOfAnotherSourceIsToldFromNone(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(bridgestatus.Status{Bridge: slotmonitor.Bridge{Source: "other"}})
	}))
	defer server.Close()
	var s Summary
	_, err := bridgestatus.AskConfigured(t.Context(), &config.Config{}, server.URL)
	if s.setUnanswered(err); !s.Facts.OtherBridge {
		t.Errorf("another bridge: %+v", s.Facts)
	}
	if s.setUnanswered(errors.New("refused")); s.Facts.OtherBridge {
		t.Errorf("no bridge: %+v", s.Facts)
	}
}

func TestMonitorIsNotTakenForABridge(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(map[string]any{"slots": nil})
	}))
	defer server.Close()
	cfg := &config.Config{}
	cfg.Source.Name = "app"

	if _, err := bridgestatus.AskConfigured(t.Context(), cfg, server.URL); err == nil || !strings.Contains(err.Error(), "is no bridge") {
		t.Errorf("got %v", err)
	}
}
