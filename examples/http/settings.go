package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/deliver"
)

// settings holds the flags.
type settings struct {
	inbox                     inbox.Config
	app                       deliver.Options
	databaseURL, natsURL      string
	natsCreds, natsNKey       string
	natsCA, natsCert, natsKey string
	subjects, listen          string
	createTables, printSchema bool
	startAtEnd                bool
}

func (s *settings) flags() *flag.FlagSet {
	f := flag.NewFlagSet("tidegate-http", flag.ContinueOnError)
	f.StringVar(&s.inbox.Name, "name", "", "name of the consumer; under a new name, every event is sent again (required)")
	f.StringVar(&s.app.URL, "url", "", "the application's endpoint (required)")
	f.StringVar(&s.databaseURL, "database-url", "", "database of the inbox's tables (required)")
	f.StringVar(&s.natsURL, "nats-url", "", "NATS servers, separated by commas, with user and password or token (required)")
	f.StringVar(&s.natsCreds, "nats-creds-file", "", "credentials file for NATS")
	f.StringVar(&s.natsNKey, "nats-nkey-file", "", "file with an NKey seed")
	f.StringVar(&s.natsCA, "nats-ca-file", "", "certificate authorities of NATS")
	f.StringVar(&s.natsCert, "nats-cert-file", "", "client certificate for NATS")
	f.StringVar(&s.natsKey, "nats-key-file", "", "key of that certificate")
	f.StringVar(&s.inbox.Stream, "stream", "OUTBOX", "stream to read")
	f.StringVar(&s.subjects, "subjects", "", "subjects to read, separated by commas (default: the whole stream)")
	f.StringVar(&s.app.Token, "token", "", "bearer token for the application; other users can see a flag, so prefer the variable")
	f.StringVar(&s.app.TokenFile, "token-file", "", "file with that token, read for each request")
	f.StringVar(&s.app.HealthPath, "health-path", "", "path at which a GET shows whether the application is up (default: that of -url)")
	f.DurationVar(&s.app.Timeout, "timeout", 30*time.Second, "how long a request may take")
	f.IntVar(&s.app.Workers, "workers", 8, "requests at a time")
	f.IntVar(&s.inbox.Partitions, "partitions", 0, "parts that the instances share (default: one instance is active)")
	f.IntVar(&s.inbox.Attempts, "attempts", 16, "attempts before a parked event waits for an operator")
	f.IntVar(&s.inbox.MaxParked, "max-parked", 10_000, "parked and waiting events at which reading stops")
	f.DurationVar(&s.inbox.KeepIDs, "keep-ids", 0, "shortest time for which the inbox keeps ids (default: the stream's max_age and a day)")
	f.BoolVar(&s.startAtEnd, "start-at-end", false, "at the first start, skip the events that the stream already has")
	f.StringVar(&s.listen, "listen", "", "address for /metrics, /healthz and /readyz, such as :9466 (default: none)")
	f.BoolVar(&s.createTables, "create-tables", false, "create the inbox's tables if they are missing")
	f.BoolVar(&s.printSchema, "print-schema", false, "print the SQL of those tables for a migration, and exit")
	f.VisitAll(func(one *flag.Flag) { one.Usage += " [$" + variable(one.Name) + "]" })
	return f
}

// variable returns the environment variable that a flag overrides.
func variable(flagName string) string {
	name := strings.ToUpper(strings.ReplaceAll(flagName, "-", "_"))
	if name == "DATABASE_URL" || name == "NATS_URL" {
		return name
	}
	return "INBOX_" + name
}

// readSettings reads the environment and the flags. After it has printed the help, it returns flag.ErrHelp.
func readSettings(args []string) (*settings, error) {
	s := &settings{app: deliver.Options{URLFlag: "-url", ExampleHeaders: true}}
	flags := s.flags()
	flags.SetOutput(io.Discard)
	err := flags.Parse(args)
	if errors.Is(err, flag.ErrHelp) {
		flags.SetOutput(os.Stdout)
		flags.Usage()
	}
	if err != nil {
		return nil, err
	}
	if flags.NArg() > 0 {
		return nil, errors.New("an argument belongs to no flag")
	}
	given := map[string]bool{}
	flags.Visit(func(f *flag.Flag) { given[f.Name] = true })
	flags.VisitAll(func(f *flag.Flag) {
		value := os.Getenv(variable(f.Name))
		if given[f.Name] || value == "" {
			return
		}
		if invalid := f.Value.Set(value); invalid != nil {
			err = fmt.Errorf("read %s: %q is no value for -%s", variable(f.Name), value, f.Name)
		}
	})
	if err != nil || s.printSchema {
		return s, err
	}
	for _, name := range []string{"name", "url", "database-url", "nats-url"} {
		if flags.Lookup(name).Value.String() == "" {
			return nil, fmt.Errorf("set -%s or %s", name, variable(name))
		}
	}
	s.inbox.Subjects = strings.Fields(strings.ReplaceAll(s.subjects, ",", " "))
	if s.startAtEnd {
		s.inbox.StartSequence = inbox.StartAtEnd
	}
	return s, s.check()
}

func (s *settings) check() error {
	if (s.natsCert == "") != (s.natsKey == "") {
		return errors.New("set both -nats-cert-file and -nats-key-file")
	}
	return s.app.Check()
}
