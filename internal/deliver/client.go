package deliver

import (
	"net/http"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/httpclient"
)

// minPingInterval exists because some servers close a connection that pings often.
const minPingInterval = 10 * time.Second

// newClient returns a client that follows no redirect, and uses no proxy.
func newClient(o Options) *http.Client {
	transport := &http.Transport{
		MaxIdleConnsPerHost: o.Workers + 1,
		// Some servers close an idle connection after 2 s. A request that meets such a close would break off.
		IdleConnTimeout: time.Second,
		// A late request does not close an HTTP/2 connection, so only a ping shows that it is dead. A server with one thread answers
		// no ping while it works. So both times together are no shorter than a request may take.
		HTTP2: &http.HTTP2Config{
			SendPingTimeout: max(o.Timeout/2, minPingInterval),
			PingTimeout:     max(o.Timeout/2, probeTimeout),
		},
	}
	return &http.Client{
		Transport:     httpclient.Limit(transport),
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}
