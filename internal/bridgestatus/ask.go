package bridgestatus

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/httpclient"
)

// askTimeout bounds the request to a bridge.
const askTimeout = 2 * time.Second

// Ask returns the status of the bridge that serves http.listen. If its name has several addresses, it asks each, and prefers a
// bridge that publishes. If none answers, it returns an error.
func Ask(ctx context.Context, listen string) (*Status, error) {
	address := listen
	u, err := url.Parse(listen)
	if err == nil && u.Scheme == "http" && u.Host != "" {
		address = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "80"))
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil || strings.Contains(address, "/") {
		return nil, fmt.Errorf("%q is no address of a bridge: write it like 127.0.0.1:9464 or http://127.0.0.1:9464", listen)
	}
	listensEverywhere := host == "" || net.ParseIP(host).IsUnspecified()
	if listensEverywhere {
		host = "localhost"
	}
	at := net.JoinHostPort(host, port)
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	addresses, err := net.DefaultResolver.LookupHost(ctx, host)
	if err != nil || len(addresses) < 2 { // a proxy may know the name
		addresses = []string{host}
	}
	for i, ip := range addresses {
		addresses[i] = net.JoinHostPort(ip, port)
	}
	return askEach(ctx, at, addresses)
}

// askEach asks all addresses at once, with name as the Host header, and returns the answer with the highest rank. If none answers, it returns the
// error of the first. addresses must not be empty.
func askEach(ctx context.Context, name string, addresses []string) (*Status, error) {
	answers, errs := make([]*Status, len(addresses)), make([]error, len(addresses))
	var asking sync.WaitGroup
	for i, address := range addresses {
		asking.Go(func() { answers[i], errs[i] = askOne(ctx, name, address) })
	}
	asking.Wait()
	if best := slices.MaxFunc(answers, func(a, b *Status) int { return cmp.Compare(a.rank(), b.rank()) }); best != nil {
		return best, nil
	}
	return nil, errs[0]
}

// rank orders answers. An instance that has lost its connection still calls itself active, while another may have taken over. The highest is the
// best: an active instance outranks any other, and health decides among those with the same role. nil, for no answer, is the lowest.
func (s *Status) rank() int {
	if s == nil {
		return 0
	}
	rank := 1
	if s.Bridge.Role == string(health.RoleActive) {
		rank += 2
	}
	if s.Bridge.Ready && len(s.Bridge.Problems) == 0 {
		rank++
	}
	return rank
}

func askOne(ctx context.Context, at, address string) (*Status, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/status", nil)
	if err != nil {
		return nil, fmt.Errorf("request status from bridge at %s: %w", at, err)
	}
	request.Host = at
	answer, err := httpclient.Default.Do(request)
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
	s.useClock(time.Now())
	return &s, nil
}
