package login

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

// How long a login may be refused before the process ends, so that its supervisor starts it with the current secret.
const (
	Forever                = time.Duration(1<<63 - 1)
	systemdCredentialLimit = 10 * time.Second // only the server can change its mind
	defaultLimit           = 30 * time.Second
)

// Limit returns how long a login may be refused whose secret is in a file, or in none if file is "". A plain file may be an outdated copy:
// a mount with subPath, and a single file that is mounted into a container, keep their content when the original is replaced.
func Limit(file string) time.Duration {
	if dir := os.Getenv("CREDENTIALS_DIRECTORY"); dir != "" && filepath.Dir(file) == filepath.Clean(dir) {
		return systemdCredentialLimit // systemd makes it once for each start
	}
	if target, _ := os.Readlink(file); strings.HasPrefix(target, "..data/") {
		return Forever // Kubernetes renews a volume within minutes, and no sooner for a container that restarts
	}
	return defaultLimit
}

// Refusals records since when logins are refused. The zero value is ready for concurrent use.
type Refusals struct {
	mu    sync.Mutex
	since map[string]time.Time // by the name of the login
	stop  func(error)
}

// Accepted records a login that has worked.
func (r *Refusals) Accepted(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.since, name)
}

// Refused records a refused login. If none of this name has worked since a refusal that is older than limit, it ends Supervise with the
// exit code. There is no timer: only a further refusal can end it. Outside Supervise, nothing is recorded.
func (r *Refusals) Refused(name string, limit time.Duration, code int, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch since, known := r.since[name]; {
	case r.stop == nil: // Supervise does not run
	case !known:
		r.since[name] = time.Now()
	case time.Since(since) >= limit:
		r.stop(&exitcode.Error{
			Code: code, Err: fmt.Errorf("log in: refused for %s: %w", time.Since(since).Round(time.Second), err),
			Hint: "renew the password, key or certificate, and start again: a variable, a credential of systemd and a mount with subPath change only at a start",
		})
	}
}

// Supervise calls run with a context that ends when a login has been refused for too long. It then returns that refusal, unless run
// returns an error with an exit code of its own. Only one call may run at a time. Each begins without recorded refusals.
func (r *Refusals) Supervise(ctx context.Context, run func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var refusal error
	r.mu.Lock()
	r.since, r.stop = map[string]time.Time{}, func(err error) {
		if ctx.Err() == nil {
			refusal = err
			cancel()
		}
	}
	r.mu.Unlock()

	err := run(ctx)

	r.mu.Lock()
	defer r.mu.Unlock()
	r.stop = nil
	hasOwnCode := err != nil && exitcode.Code(err) != exitcode.Unexpected
	if refusal != nil && !hasOwnCode {
		return refusal
	}
	return err
}
