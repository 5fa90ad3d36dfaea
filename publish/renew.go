package publish

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/process/natsfault"
)

// renewOptions make each reconnect use the current credentials. The client itself reads certificates and a credentials file again.
func (c *Conn) renewOptions(cfg Config, h Hooks) []nats.Option {
	if cfg.Current == nil {
		return nil
	}
	urls := cfg.URL
	opts := []nats.Option{
		nats.IgnoreAuthErrorAbort(),
		nats.ReconnectErrHandler(func(_ *nats.Conn, err error) { c.outage.note(cfg.TLS.blame(err)) }),
		// The client calls this without its lock, in the goroutine that then logs in.
		nats.CustomReconnectDelay(func(attempts int) time.Duration {
			if nc := c.dialed.Load(); nc != nil && !c.isClosed() { // Close begins by breaking the connection
				c.reportRound(cfg.TLS.blame(nc.LastError()), h)
				urls = c.renewServers(nc, urls, cfg.Current().URL)
				renewNKey(nc, cfg.NKeyFile)
			}
			return reconnectDelay(attempts)
		}),
	}
	if cfg.User != "" {
		opts = append(opts, nats.UserInfo("", ""), nats.UserInfoHandler(func() (string, string) { return cfg.User, cfg.Current().Password }))
	}
	if cfg.Token != "" && !strings.Contains(cfg.URL, "@") { // credentials in the URL come first
		opts = append(opts, nats.Token(""), nats.TokenHandler(func() string { return cfg.Current().Token }))
	}
	return opts
}

// reportRound reports a round through all servers that has failed. last is the error of its last attempt, and nil if that has reached no
// server. Such a round is logged only if its fault is new, and reaches the hook only if that fault says more than the loss of the connection.
func (c *Conn) reportRound(last error, h Hooks) {
	c.outage.note(last)
	changed, err := c.outage.endRound()
	fault := natsfault.Of(err)
	if changed {
		c.log.Warn("cannot reconnect to nats", "error", err, "cause", fault.Title(), "hint", fault.Step())
	}

	namesNewCause := changed && fault != natsfault.NoAnswer
	saysMore := last != nil || namesNewCause
	if saysMore && h.Disconnected != nil {
		h.Disconnected(fmt.Errorf("reconnect: %w", err))
	}
}

// renewServers replaces URLs that have changed, and returns those in use.
func (c *Conn) renewServers(nc *nats.Conn, was, now string) string {
	list := strings.Fields(strings.ReplaceAll(now, ",", " "))
	if now != was && (len(list) == 0 || nc.SetServerPool(list) != nil) { // the error would quote the password
		c.log.Warn("new nats url is not valid; keeping the previous one")
		return was
	}
	return now
}

// renewNKey reads the public key again: the client does so only for the seed, and reports a file that it cannot read.
func renewNKey(nc *nats.Conn, file string) {
	if file == "" {
		return
	}
	var o nats.Options
	if set, err := nats.NkeyOptionFromSeed(file); err == nil && set(&o) == nil {
		nc.Opts.Nkey = o.Nkey
	}
}

// credsFile is a credentials file, and its state when it was last looked at. Only the client's callbacks use it, and they run one at a time.
type credsFile struct {
	path string
	seen os.FileInfo
}

// followCreds returns nil if there is no such file, or credentials are not renewed. Call it before the login reads the file.
func followCreds(cfg Config) *credsFile {
	info, err := os.Stat(cfg.CredsFile)
	if cfg.Current == nil || err != nil || !info.Mode().IsRegular() {
		return nil
	}
	return &credsFile{path: cfg.CredsFile, seen: info}
}

// hasChanged reports whether the file was written or replaced since the last call.
func (f *credsFile) hasChanged() bool {
	now, err := os.Stat(f.path)
	if err != nil {
		return false
	}
	before := f.seen
	f.seen = now
	return !os.SameFile(before, now) || !before.ModTime().Equal(now.ModTime()) || before.Size() != now.Size()
}

// reconnectWithNewCreds logs in again if err is a denial, and the credentials file has changed. The permissions are in that file, and a
// connection keeps those with which it has logged in.
func (c *Conn) reconnectWithNewCreds(err error) {
	if errors.Is(err, nats.ErrPermissionViolation) && c.creds != nil && c.creds.hasChanged() {
		c.log.Info("nats credentials file has changed; reconnecting", "file", c.creds.path)
		c.Drop()
	}
}
