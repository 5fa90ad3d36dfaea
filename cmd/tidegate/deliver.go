package main

import (
	"cmp"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/deliver"
	"github.com/tidegate-cdc/tidegate/internal/operate/delivery"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

// deliverFlags holds the flags of tidegate deliver.
type deliverFlags struct {
	delivery.Options
	database                            config.Consumer
	subjects                            []string
	startAtEnd, printSchema, testNotify bool
}

func newDeliverCmd(s *settings) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "deliver NAME",
		Short: "Post events to an application in any language, until stopped",
		Long: "Reads a stream, and posts each event to an HTTP endpoint. The next event of an aggregate is sent only after the one before has got\n" +
			"a 2xx. An event can arrive more than once, so the endpoint must skip the values of Nats-Msg-Id that it has applied.\n" +
			"\n" +
			"An event that fails is parked and tried again, and only its aggregate waits. While the application is down, all events wait.\n" +
			"NAME identifies the consumer: under a new name, every event is sent again. Further instances of one name stand by, or share\n" +
			"--partitions.\n" +
			"\n" +
			"The position and the parked events are kept in the schema tidegate_inbox. The command needs no configuration file. If there is\n" +
			"one, it takes the connections, the stream and the log from it. The variable INBOX_TOKEN sets a bearer token. With --listen, it\n" +
			"serves /metrics, /livez, /readyz, /status and /alertz. INBOX_NOTIFY_URL names a chat for its alerts, and INBOX_PING_URL an\n" +
			"uptime checker.",
		Example: `  tidegate deliver shipping --to http://127.0.0.1:8080/events --inbox-url "$DATABASE_URL" --create-tables` + "\n" +
			`  tidegate deliver shipping --to http://app:8080/events --subjects 'outbox.order.*' --nats-url nats://nats:4222` + "\n" +
			"  tidegate deliver --print-schema",
		Args: cobra.ArbitraryArgs,
	}
	s.addFlags(cmd)
	_ = cmd.PersistentFlags().MarkHidden("slot") // addFlags has defined it
	f := addDeliverFlags(cmd)

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if f.printSchema {
			_, err := fmt.Fprint(cmd.OutOrStdout(), deliver.Schema)
			return err
		}
		if err := f.complete(args); err != nil {
			return err
		}
		if f.testNotify {
			alerter, err := delivery.NewAlerter(f.Options, slog.New(slog.DiscardHandler))
			if err != nil {
				return err
			}
			return testNotify(cmd.Context(), s.out, alerter)
		}

		s.consumer = &f.database
		f.HasOwnRole = f.database.DatabaseURL != ""
		cfg, _, err := s.load(cmd, pgsession.Unlimited())
		if err != nil {
			return err
		}
		return delivery.Run(cmd.Context(), cfg, f.Options, s.logger(cmd, cfg.Log))
	}
	return cmd
}

func addDeliverFlags(cmd *cobra.Command) *deliverFlags {
	f := &deliverFlags{database: config.Consumer{DatabaseFlag: "--inbox-url"}}
	app, in, flags := &f.Application, &f.Inbox, cmd.Flags()

	flags.StringVar(&app.URL, "to", "", "URL of the application's endpoint (required); SSL_CERT_FILE can name a private certificate authority")
	flags.StringVar(&app.HealthPath, "health-path", "", "path at which a GET gets 2xx while the application is up (default: any answer at --to)")
	flags.StringVar(&app.Token, "token", "", "bearer token; other users can see a flag, so prefer INBOX_TOKEN")
	flags.StringVar(&app.TokenFile, "token-file", "", "file with the bearer token, read for each request")
	flags.StringArrayVarP(&app.Headers, "header", "H", nil, "header for every request, as 'Name: value' or @file; repeatable. Keep secrets in a file")
	flags.DurationVar(&app.Timeout, "timeout", 30*time.Second, "how long a request may take")
	flags.IntVar(&app.Workers, "workers", 8, "requests at a time; more than the application has threads only fill its queue")

	flags.StringVar(&f.NotifyURL, "notify-url", "", "webhook of a chat for alerts, or @file; other users can see a flag, so prefer INBOX_NOTIFY_URL")
	flags.StringVar(&f.PingURL, "ping-url", "", "URL that is requested each minute unless something is critical, or @file; prefer INBOX_PING_URL")
	flags.BoolVar(&f.testNotify, "test-notify", false, "post one message to that chat, and exit")

	flags.StringVar(&f.database.DatabaseURL, "inbox-url", "", "URL of the application's database; with a password, use TIDEGATE_POSTGRES_URL (default: postgres.url)")
	flags.BoolVar(&f.CreateTables, "create-tables", false, "create the schema tidegate_inbox if it is missing")
	flags.BoolVar(&f.printSchema, "print-schema", false, "print the SQL of that schema for a migration, and exit")

	flags.StringVar(&in.Stream, "stream", "", "stream to read (default: that of the configuration, or OUTBOX)")
	flags.StringArrayVar(&f.subjects, "subjects", nil, "subjects to read, separated by commas; write a comma within one as %2C (default: the whole stream)")
	flags.BoolVar(&f.startAtEnd, "start-at-end", false, "at the first start, skip the events that the stream already has")
	flags.IntVar(&in.Partitions, "partitions", 0, "parts that the instances share (default: one instance is active)")
	flags.IntVar(&in.Attempts, "attempts", 16, "attempts before a parked event waits for you")
	flags.IntVar(&in.MaxParked, "max-parked", 10_000, "parked and waiting events at which reading stops")
	flags.DurationVar(&in.KeepIDs, "keep-ids", 0, "shortest time for which ids are kept (default: no limit, or the stream's max_age and a day)")
	return f
}

// complete adds the arguments and the environment to the options.
func (f *deliverFlags) complete(args []string) error {
	f.NotifyURL = cmp.Or(f.NotifyURL, os.Getenv("INBOX_NOTIFY_URL"))
	f.PingURL = cmp.Or(f.PingURL, os.Getenv("INBOX_PING_URL"))

	const example = "for example: tidegate deliver shipping --to http://127.0.0.1:8080/events"
	switch {
	case len(args) != 1 || args[0] == "":
		return usage("deliver: needs the name of the consumer, and no other argument", example+". Put subjects in quotes")
	case f.testNotify && f.NotifyURL == "":
		return usage("deliver: --test-notify needs the URL of a chat", "set the variable INBOX_NOTIFY_URL to its webhook")
	case f.Application.URL == "" && !f.testNotify:
		return usage("deliver: needs the URL of the endpoint in --to", example)
	}

	f.Inbox.Name = args[0]
	f.Inbox.Subjects = splitSubjects(f.subjects)
	if f.startAtEnd {
		f.Inbox.StartSequence = inbox.StartAtEnd
	}
	if f.Application.Token == "" && f.Application.TokenFile == "" {
		f.Application.Token = os.Getenv("INBOX_TOKEN")
	}
	return nil
}

// splitSubjects returns the subjects of the flags --subjects. A value in a subject has % as %25, so %2C can only stand for a comma.
func splitSubjects(flags []string) []string {
	return strings.Fields(strings.NewReplacer(",", " ", "%2C", ",").Replace(strings.Join(flags, " ")))
}
