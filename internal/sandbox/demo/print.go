package demo

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/text/short"
)

const (
	subjectWidth = 44
	bodyWidth    = 96
)

// line formats an event for the terminal: its arrival time, subject, and the essence of its body.
func line(at time.Time, subject string, header nats.Header, body []byte) string {
	return fmt.Sprintf("%s  %-*s  %s\n", at.Format("15:04:05.000"), subjectWidth, subject, short.Line(gist(header, body), bodyWidth))
}

// gist returns the essence of a message.
func gist(header nats.Header, body []byte) string {
	if text, ok := featureGist(body); ok {
		return text
	}
	return header.Get(event.HeaderEventType) + " " + string(body)
}

// featureGist returns the essence of a feature's message.
func featureGist(body []byte) (string, bool) {
	var f struct {
		Action  string          `json:"action"`
		ID      string          `json:"feature_id"`
		Version json.RawMessage `json:"event_version"`
		Status  string          `json:"geometry_status"`

		Properties json.RawMessage `json:"properties"`
		Geometry   *struct {
			Type        string          `json:"type"`
			Coordinates json.RawMessage `json:"coordinates"`
		} `json:"geometry"`
	}
	if json.Unmarshal(body, &f) != nil || f.ID == "" || f.Status == "" {
		return "", false
	}
	gist := fmt.Sprintf("%s feature %s v%s", f.Action, f.ID, f.Version)
	if f.Properties != nil { // a row of the layer has no version
		gist = strings.TrimSuffix(fmt.Sprintf("%s row %s %s", f.Action, f.ID, f.Properties), " null")
	}
	if f.Geometry != nil {
		gist += fmt.Sprintf(" %s %s", f.Geometry.Type, f.Geometry.Coordinates)
	}
	if f.Status == string(geometry.StatusMissing) {
		gist += " (deleted)"
	} else if f.Status != string(geometry.StatusOK) {
		gist += " (geometry " + f.Status + ")"
	}
	return gist, true
}
