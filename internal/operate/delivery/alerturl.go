package delivery

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/alert"
)

// NewAlerter returns the alerter of a consumer. It never uses the keys of the monitor: the ping of one process would hide the other's end.
func NewAlerter(o Options, log *slog.Logger) (*alert.Alerter, error) {
	notify, err := readURL(o.NotifyURL)
	if err != nil {
		return nil, usage(fmt.Errorf("read --notify-url or INBOX_NOTIFY_URL: %w", err))
	}
	ping, err := readURL(o.PingURL)
	if err != nil {
		return nil, usage(fmt.Errorf("read --ping-url or INBOX_PING_URL: %w", err))
	}

	return alert.New(alert.Options{
		NotifyURL: notify, PingURL: ping, Log: log,
		About: "deliver " + o.Inbox.Name, Details: "tidegate consumers, with --inbox-url if the consumer has its own database",
	}), nil
}

// readURL returns a URL that is given as it is, or as @path. Its errors quote neither.
func readURL(given string) (url string, err error) {
	url = given
	if path, isFile := strings.CutPrefix(given, "@"); isFile {
		if url, err = config.ReadSecret(path); err != nil {
			return "", fmt.Errorf("read its file: %w", errors.Unwrap(err)) // the cause within the *fs.PathError, without the path
		}
	}

	url = strings.TrimSpace(url)
	if url != "" && !alert.IsURL(url) {
		return "", errors.New("write it as https://host/path, or a file that has it as @path")
	}
	return url, nil
}
