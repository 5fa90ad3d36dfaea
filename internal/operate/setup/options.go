// Package setup drafts the configuration that tidegate init writes, in three steps. Read gathers facts from the database, the former file
// and NATS. Decide turns them into a draft and a report, without any I/O. Preview adds to the report what the draft will publish.
package setup

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

// Stdout is the Options.File that stands for standard output.
const Stdout = "-"

// Options is what the user asks for. No step changes it.
type Options struct {
	// Waits applies to the search of the database.
	Waits pgsession.Waits
	// File is the file to write, or Stdout.
	File string
	// Force allows File to be overwritten.
	Force bool
	// Annotated asks for every key with its explanation.
	Annotated bool

	// URL is the database to search. Without it, the draft is for the outbox that tidegate migrate creates.
	URL string
	// Schemas are those that the URL names, as config.NamedSchemas returns them. Only their outboxes are taken, unless the user names tables.
	Schemas []string
	// SearchIsOptional means that a draft is also wanted if the search fails, as if URL were empty.
	SearchIsOptional bool
	// Outboxes and Tables are the tables that the user has named.
	Outboxes, Tables []string

	// Kind is wal, poll, or "" to let Decide choose.
	Kind string
	// SourceName, Provider, Role and PasswordFile may be "".
	SourceName, Provider, Role, PasswordFile string
	// Keys holds the keys that flags such as --nats-url set. They may contain secrets.
	Keys map[string]string
	// Command is the running command without its passwords, for advice.
	Command string
}

// check refuses options that no fact can make right.
func (o Options) check() error {
	if url := o.Keys["postgres.url"]; url != "" {
		if err := checkURL(url); err != nil {
			return err
		}
	}

	if title, _ := grants.Title(o.Provider); o.Provider != "" && title == "" {
		return usage(fmt.Sprintf("unknown --provider %s", o.Provider), "one of "+strings.Join(grants.Providers(), ", "))
	}
	return nil
}

// checkURL refuses a URL that the bridge would refuse. That depends on the environment, so Decide cannot do it.
func checkURL(url string) error {
	if err := config.CheckPostgresURL(url); err != nil {
		return &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("--url %w", err), Hint: config.PostgresForm}
	}

	_, _, err := loginAs(url, "")
	return err
}

var (
	sourceName = regexp.MustCompile(`^[A-Za-z0-9_-]{1,64}$`)
	notInName  = regexp.MustCompile(`[^A-Za-z0-9_-]+`)
)

// SourceName returns name if it is a valid source.name, or else a valid one that resembles it.
func SourceName(name string) string {
	if sourceName.MatchString(name) {
		return name
	}

	name = strings.Trim(notInName.ReplaceAllString(name, "_"), "_")
	if name == "" {
		return "app"
	}
	return name[:min(len(name), 64)]
}

func usage(problem, hint string) error {
	return &exitcode.Error{Code: exitcode.Usage, Err: errors.New("init: " + problem), Hint: hint}
}
