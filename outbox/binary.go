package outbox

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
)

const contentTypeHeader = "Content-Type"

// binaryPayload returns the payload for a bytea column. If it is JSON, it says so in headers.
func (e *Event) binaryPayload(headers map[string]string) ([]byte, error) {
	switch p := e.Payload.(type) {
	case nil:
		return nil, nil
	case []byte:
		return p, nil
	}
	text, err := e.payload()
	if err != nil {
		return nil, err
	}
	if !json.Valid(text) {
		return nil, errors.New("the json.RawMessage is not JSON: pass other formats as []byte")
	}
	for name, value := range headers {
		if !strings.EqualFold(name, contentTypeHeader) {
			continue
		}
		if !strings.Contains(strings.ToLower(value), "json") {
			return nil, fmt.Errorf("a payload of type %T is converted to JSON, but the Content-Type is %.100q: encode it, and pass the []byte", e.Payload, value)
		}
		return text, nil
	}
	headers[contentTypeHeader] = "application/json"
	return text, nil
}
