// Package httpclient limits the headers of the answers that the program's HTTP clients read.
package httpclient

import (
	"net/http"
	"time"
)

// MaxHeaders is the size in bytes of the largest headers of an answer. Common proxies allow 4 to 128 KiB. Short headers take many times their
// size in memory, so the 10 MiB that net/http allows are too much.
const MaxHeaders = 128 << 10

// Default is like http.DefaultClient, with that limit. It uses the proxy that the environment names. The context of a request must end it.
var Default = &http.Client{Transport: Limit(&http.Transport{Proxy: http.ProxyFromEnvironment, IdleConnTimeout: time.Minute})}

// Limit makes a request through t fail if the headers of its answer exceed MaxHeaders. It returns t.
func Limit(t *http.Transport) *http.Transport {
	t.MaxResponseHeaderBytes = MaxHeaders
	return t
}
