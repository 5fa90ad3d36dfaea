package relay

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"
)

// askTimeout bounds the request to a bridge.
const askTimeout = 2 * time.Second

// Ask returns the status of the bridge that serves http.listen. If none answers, it returns an error.
func Ask(ctx context.Context, listen string) (*Status, error) {
	host, port, err := net.SplitHostPort(listen)
	if err != nil {
		return nil, fmt.Errorf("request status from bridge at %s: %w", listen, err)
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = "localhost"
	}
	at := net.JoinHostPort(host, port)
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+at+"/status", nil)
	if err != nil {
		return nil, fmt.Errorf("request status from bridge at %s: %w", at, err)
	}
	answer, err := http.DefaultClient.Do(request)
	if failed, is := errors.AsType[*url.Error](err); is {
		err = failed.Err // without the method and the URL
	}
	if err != nil {
		return nil, fmt.Errorf("request status from bridge at %s: %w", at, err)
	}
	defer answer.Body.Close()
	var s Status
	if err := json.NewDecoder(io.LimitReader(answer.Body, 1<<20)).Decode(&s); err != nil || answer.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("request status from bridge at %s: unexpected response (HTTP %d)", at, answer.StatusCode)
	}
	return &s, nil
}
