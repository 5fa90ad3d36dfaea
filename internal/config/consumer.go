package config

import (
	"maps"
	"slices"
	"strings"
)

// Consumer selects the part of a configuration that a consumer needs: the servers, the streams and the log. It needs no source and no file.
type Consumer struct {
	// DatabaseURL, if not empty, replaces all keys of postgres. They may be those of the bridge's role.
	DatabaseURL string
	// DatabaseFlag is the origin of DatabaseURL, for messages.
	DatabaseFlag string
}

// consumerSource stands in for source.name, which must be valid although a consumer does not use it.
const consumerSource = "consumer"

// fileFacts is what was known of the file before stronger sources replaced its values.
type fileFacts struct {
	source         int
	hasDatabaseURL bool // if so, the file's password belongs to that URL
}

func (l *loader) fileFacts() fileFacts {
	return fileFacts{l.source, l.isGiven("postgres.url") || l.isGiven("postgres.url"+fileSuffix)}
}

// keepForConsumer drops the values that only a bridge needs.
// It then adds a stand-in source name and outbox, so that the checks of a bridge pass. It runs after all sources are read, and before decode.
func (l *loader) keepForConsumer(c *Consumer, inFile fileFacts) {
	groups := []string{"nats", "log", "http"}
	if c.DatabaseURL == "" {
		groups = append(groups, "postgres")
	}

	urlIsReplaced := max(l.values["postgres.url"].source, l.values["postgres.url"+fileSuffix].source) > inFile.source
	hasOwnLogin := urlIsReplaced && inFile.hasDatabaseURL

	maps.DeleteFunc(l.values, func(path string, v value) bool {
		group := path[:strings.IndexAny(path+".", ".[")]
		isStreamName := path == "streams" || withoutIndex(path) == "streams[]" || withoutIndex(path) == "streams[].name"
		isNeeded := slices.Contains(groups, group) || isStreamName

		// The file's port is taken by the bridge, and its login is the bridge's.
		isOtherLogin := group == "postgres" && hasOwnLogin
		isBridges := v.source == inFile.source && (path == "http.listen" || isOtherLogin)
		return !isNeeded || isBridges
	})

	// Without a table to publish, a configuration is invalid.
	given := func(string) string { return "default" }
	outbox := map[string]any{"table": defaultOutbox, "stream": l.values["streams[0].name"].raw}
	l.addGroup("", map[string]any{"source": map[string]any{"name": consumerSource}, "outboxes": []any{outbox}}, given)
	delete(l.items, "tables")

	if c.DatabaseURL != "" {
		l.values["postgres.url"] = value{c.DatabaseURL, "flag " + c.DatabaseFlag, l.source}
	}
}

// adaptToConsumer removes the defaults that are only right for a bridge.
func (l *loader) adaptToConsumer(cfg *Config) {
	if !l.isGiven("nats.inbox_prefix") {
		cfg.NATS.InboxPrefix = ""
	}
	if !l.isGiven("http.listen") {
		cfg.HTTP.Listen = ""
	}
}
