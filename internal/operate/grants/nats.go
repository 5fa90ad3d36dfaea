package grants

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/natsuser"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/router"
)

// Subject is a subject that a user publishes or subscribes to, and its purpose.
type Subject struct {
	Name, For string

	optional bool
	events   bool // the bridge publishes events to it
}

// User is a NATS user with the subjects that it needs. Everything else may be denied.
type User struct {
	Name               string
	Publish, Subscribe []Subject
}

// Permissions holds the permissions of the bridge's user and of three more, and what must be denied to all other users.
type Permissions struct {
	User
	Operator User // runs "tidegate parked" and "tidegate console"
	// Consumer and Administrator are printed as comments. Scripts merge the output into a server's file, and a server does not start if the
	// variable of a password is not set.
	Consumer, Administrator User

	OthersPublish, OthersSubscribe []Subject // denied
}

// NATS returns the permissions that the bridge needs for a configuration. It fails only on an invalid subject template, which
// config.Load refuses.
func NATS(c *config.Config) (*Permissions, error) {
	api := source.LocalAPI
	if d := c.NATS.JetStreamDomain; d != "" {
		api = "$JS." + d + ".API."
	}
	return NATSAt(c, api)
}

// NATSAt returns the permissions that the bridge needs if JetStream's API has the prefix api, such as "$JS.hub.API.".
func NATSAt(c *config.Config, api string) (*Permissions, error) {
	p := &Permissions{User: User{Name: bridgeName(c)}}
	for _, s := range c.Streams {
		if err := p.stream(c, s, api); err != nil {
			return nil, err
		}
	}

	if c.Polls() {
		p.publish(api+"STREAM.MSG.GET.KV_"+publish.Bucket, "checks that no slot publishes the source")
		p.publish(api+"INFO", "checks first that JetStream is enabled")
	} else {
		p.checkpoint(c, api)
	}
	p.parked(c, api)
	p.optional(c, api)
	p.publish(api+"STREAM.NAMES", "tidegate doctor: finds streams with overlapping subjects")
	p.publish(publish.InfoSubject, "tidegate doctor: reads this user's permissions")
	p.Subscribe = []Subject{{Name: cmp.Or(c.NATS.InboxPrefix, sharedInbox) + ".>", For: "acknowledgements and API replies"}}

	p.denyOthers(c, api)
	p.Operator = operator(c, api)
	p.Consumer = consumer(c, api)
	p.Administrator = administrator()
	return p, nil
}

// bridgeName returns the name of the bridge's user. A shell can still have the login of an operator or a consumer in its variables, and
// that user must not get the bridge's permissions.
func bridgeName(c *config.Config) string {
	if name := c.NATS.User; name != "" && name != natsuser.Administrator && !natsuser.MustNotPublish(name) {
		return name
	}
	return natsuser.Bridge
}

func operator(c *config.Config, api string) User {
	u := User{Name: natsuser.Operator}
	u.publish(parkedKey(api, parking.RequestPrefix(c.Source.Name)), "requests to retry, discard or forget rows")
	u.publish(api+"STREAM.INFO."+publish.ParkedStream, "finds the bucket of parked rows")
	u.publish(api+"STREAM.MSG.GET."+publish.ParkedStream, "reads parked rows, and replies to requests")
	u.publish(api+"CONSUMER.CREATE."+publish.ParkedStream+".>", "lists parked rows")
	u.publish(api+"CONSUMER.MSG.NEXT."+publish.ParkedStream+".*", "the same")
	for _, s := range c.Streams {
		u.publish(api+"STREAM.INFO."+s.Name, "tidegate console: counts events")
		u.publish(api+"STREAM.MSG.GET."+s.Name, "tidegate console: shows events")
		u.publish(api+"CONSUMER.CREATE."+s.Name+".>", "tidegate explain: searches the stream for a row")
		u.publish(api+"CONSUMER.MSG.NEXT."+s.Name+".*", "the same")
		u.publishOptional(api+"CONSUMER.LIST."+s.Name, "tidegate consumers")
	}
	u.publish(api+"STREAM.MSG.GET.KV_"+publish.Bucket, "tidegate explain: reads the checkpoint")
	u.optional(c, api)
	u.Subscribe = []Subject{{Name: cmp.Or(natsuser.OperatorInbox(c.NATS.InboxPrefix), sharedInbox) + ".>", For: "API replies"}}
	return u
}

func consumer(c *config.Config, api string) User {
	u := User{Name: natsuser.Consumer, Subscribe: []Subject{{Name: sharedInbox + ".>", For: "events and API replies"}}}
	for _, s := range c.Streams {
		u.Publish = append(u.Publish, ConsumerRequests(api, s.Name)...)
		u.publish(api+"CONSUMER.CREATE."+s.Name, "creates a consumer without a name")
		u.publish(api+"CONSUMER.DURABLE.CREATE."+s.Name+".*", "creates a durable consumer, in the form that some clients use")
		u.publish(api+"CONSUMER.NAMES."+s.Name, "lets the nats tool find a consumer")
		u.replies(s.Name)
	}
	u.publish(api+"INFO", "lets a client check that JetStream is enabled")
	u.publish(api+"STREAM.NAMES", "lets a client find a stream")
	return u
}

// replies allows the answers to the messages of a stream's consumers. The server chooses their subjects, so they take no API prefix.
// In their longer form, a domain and a hash of the account come before the stream.
func (u *User) replies(stream string) {
	u.publish("$JS.ACK."+stream+".>", "acknowledges events")
	u.publish("$JS.ACK.*.*."+stream+".>", "the same")
	u.publish("$JS.FC."+stream+".>", "answers the flow control of a push consumer")
	u.publish("$JS.FC.*.*."+stream+".>", "the same")
}

// ConsumerRequests returns the requests with which the package inbox and tidegate deliver read a stream.
func ConsumerRequests(api, stream string) []Subject {
	return []Subject{
		{Name: api + "STREAM.INFO." + stream, For: "finds the stream"},
		{Name: api + "STREAM.MSG.GET." + stream, For: "reads one event"},
		{Name: api + "DIRECT.GET." + stream, For: "the same"},
		{Name: api + "CONSUMER.*." + stream + ".>", For: "creates, checks and deletes its ephemeral consumers"},
		{Name: api + "CONSUMER.MSG.NEXT." + stream + ".>", For: "reads events"},
		{Name: api + "CONSUMER.LIST." + stream, For: "finds the consumers that it has left behind"},
	}
}

// administrator may do everything. A narrower list would protect nothing, because a user that may change a stream can also fill it.
func administrator() User {
	everything := []Subject{{Name: ">", For: "everything"}}
	return User{Name: natsuser.Administrator, Publish: everything, Subscribe: everything}
}

// parkedKey returns the subject for keys with a prefix in the bucket of parked rows. With a JetStream domain, keys are written
// through the API's prefix.
func parkedKey(api, prefix string) string {
	key := "$KV." + publish.ParkedBucket + "." + prefix + ".>"
	if api != source.LocalAPI {
		key = api + key
	}
	return key
}

// sharedInbox is the default prefix of NATS clients.
const sharedInbox = "_INBOX"

// denyOthers lists the subjects that would let another client forge an event, a checkpoint or an acknowledgement, delete what
// is stored, or read parked rows.
// It reads p.Publish and p.Subscribe, which must be complete. The shared inbox is not denied, because other clients need it.
func (p *Permissions) denyOthers(c *config.Config, api string) {
	deny := func(subject, what string) {
		p.OthersPublish = append(p.OthersPublish, Subject{Name: subject, For: what})
	}
	for _, s := range p.Publish {
		if s.events {
			deny(s.Name, s.For)
		}
	}

	apis := []string{source.LocalAPI}
	if api != source.LocalAPI {
		apis = append(apis, api)
		deny(api+"$KV."+publish.Bucket+".>", "checkpoints")
		deny(api+"$KV."+publish.ParkedBucket+".>", "parked rows and requests about them")
	}
	deny("$KV."+publish.Bucket+".>", "checkpoints")
	deny("$KV."+publish.ParkedBucket+".>", "parked rows and requests about them")

	streams := []string{"KV_" + publish.Bucket, "KV_" + publish.ParkedBucket}
	for _, s := range c.Streams {
		streams = append(streams, s.Name)
	}
	for _, api := range apis {
		for _, name := range streams {
			for _, does := range []string{"CREATE", "UPDATE", "DELETE", "PURGE", "RESTORE", "MSG.DELETE"} {
				deny(api+"STREAM."+does+"."+name, "changes stream "+name)
			}
		}
		const parked = "KV_" + publish.ParkedBucket
		for _, reads := range []string{
			"STREAM.MSG.GET." + parked, "DIRECT.GET." + parked, "DIRECT.GET." + parked + ".>",
			"CONSUMER.*." + parked, "CONSUMER.*." + parked + ".>", "CONSUMER.*.*." + parked + ".>",
		} {
			deny(api+reads, "reads parked rows")
		}
	}

	p.OthersSubscribe = []Subject{{Name: "$KV." + publish.ParkedBucket + ".>", For: "parked rows"}}
	if inbox := p.Subscribe[0].Name; inbox != sharedInbox+".>" {
		deny(inbox, "replies to the bridge")
		p.OthersSubscribe = append(p.OthersSubscribe, Subject{Name: inbox, For: "replies to the bridge"})
	}
}

// stream allows the subjects of the outboxes and tables that go to s, and the requests about s. A table whose geometry the configuration leaves
// open gets the subjects of both kinds.
func (p *Permissions) stream(c *config.Config, s config.Stream, api string) error {
	var subjects []string
	for _, o := range c.Routed() {
		if o.Stream != s.Name {
			continue
		}
		route, err := router.New(router.Config{Source: c.Source.Name, Table: o.EventTable(), Subject: o.Subject, H3Resolution: o.H3Resolution})
		if err != nil {
			return fmt.Errorf("outbox %s: %w", o.Table, err)
		}
		for _, subject := range c.SubjectsWithin(s.Name, route.Subjects()) {
			if !slices.Contains(subjects, subject) {
				subjects = append(subjects, subject)
				p.Publish = append(p.Publish, Subject{Name: subject, For: "events of " + o.Table, events: true})
			}
		}
	}

	p.publish(api+"STREAM.INFO."+s.Name, "checks the stream's configuration and state")
	p.publish(api+"STREAM.MSG.GET."+s.Name, "checks that acknowledged messages still exist")
	p.publish(api+"CONSUMER.CREATE."+s.Name+".>", "reads the last messages after a restart or an outage, with an ephemeral consumer")
	p.publish(api+"CONSUMER.MSG.NEXT."+s.Name+".*", "the same")
	p.publishOptional(api+"CONSUMER.LIST."+s.Name, "reports how far consumers are; with retention interest, checks that a consumer takes each subject")
	if s.Create {
		p.publish(api+"STREAM.CREATE."+s.Name, "streams[].create: creates the stream")
		p.publish(api+"STREAM.UPDATE."+s.Name, "streams[].create: adds missing subjects")
	}
	return nil
}

// checkpoint allows access to the bucket of checkpoints. With a JetStream domain, keys are written through the API's prefix.
func (p *Permissions) checkpoint(c *config.Config, api string) {
	const stream = "KV_" + publish.Bucket
	key := "$KV." + publish.Bucket + "." + c.Source.Name
	if api != source.LocalAPI {
		key = api + key
	}
	p.publish(key, "writes the checkpoint")
	p.publish(api+"STREAM.INFO."+stream, "finds the bucket of checkpoints")
	p.publish(api+"STREAM.MSG.GET."+stream, "reads the checkpoint")
	p.publish(api+"STREAM.CREATE."+stream, "creates the bucket if it is missing")
	p.publish(api+"INFO", "checks first that JetStream is enabled")
}

// parked allows access to the bucket of parked rows.
func (p *Permissions) parked(c *config.Config, api string) {
	for _, prefix := range parking.Prefixes(c.Source.Name) {
		purpose := "parks rows that cannot be published, and replies to requests"
		if strings.HasPrefix(parking.PolledKey(c.Source.Name), prefix+".") {
			if !c.Polls() {
				continue
			}
			purpose = "notes which rows are being published"
		}
		p.publish(parkedKey(api, prefix), purpose)
	}
	p.publish(api+"STREAM.INFO."+publish.ParkedStream, "finds the bucket of parked rows")
	p.publish(api+"STREAM.MSG.GET."+publish.ParkedStream, "reads a parked row, or a request")
	p.publish(api+"STREAM.CREATE."+publish.ParkedStream, "creates the bucket if it is missing")
	p.publish(api+"STREAM.PURGE."+publish.ParkedStream, "removes released rows and old replies")
	p.publish(api+"CONSUMER.CREATE."+publish.ParkedStream+".>", "reads parked rows at startup")
	p.publish(api+"CONSUMER.MSG.NEXT."+publish.ParkedStream+".*", "the same")
}

// IsOptional reports whether tidegate works without the permission.
func (s Subject) IsOptional() bool { return s.optional }

// optional adds the optional requests for each stream and for the bucket of parked rows: deleting a consumer, and direct gets.
func (u *User) optional(c *config.Config, api string) {
	for _, s := range append(slices.Clone(c.Streams), config.Stream{Name: publish.ParkedStream}) {
		u.publishOptional(api+"CONSUMER.DELETE."+s.Name+".*", "removes its ephemeral consumer at once")
		u.publishOptional(api+"DIRECT.GET."+s.Name, "reads large messages behind a leaf node")
	}
}

func (u *User) publishOptional(subject, what string) {
	u.Publish = append(u.Publish, Subject{Name: subject, For: "optional: " + what, optional: true})
}

func (u *User) publish(subject, what string) {
	u.Publish = append(u.Publish, Subject{Name: subject, For: what})
}

// Block returns the user's permissions in the format of nats-server's configuration.
func (u *User) Block(indent string) string {
	return "permissions: {\n" + list(indent+"  ", "publish: [", u.Publish, "]") + list(indent+"  ", "subscribe: [", u.Subscribe, "]") + indent + "}"
}

// list returns subjects between two lines. Each has a line of its own, with its purpose as a comment.
func list(indent, before string, subjects []Subject, after string) string {
	var b strings.Builder
	b.WriteString(indent + before + "\n")
	for _, s := range subjects {
		fmt.Fprintf(&b, "%s  %s # %s\n", indent, quoteConf(s.Name), inComment(s.For))
	}
	b.WriteString(indent + after + "\n")
	return b.String()
}

// ServerConf returns the users, and the rules for all others, in the format of nats-server's configuration.
func (p *Permissions) ServerConf() string {
	return `# The users of tidegate, and what all other users must not do. Printed by "tidegate init --nats".
# Merge it with the existing users. On a server with accounts both blocks belong in the account that has the streams.
authorization {
  # These rules apply to every user that has no permissions of its own. Add them to the "deny" lists of users that have.
  default_permissions: {
` + list("    ", "publish: { deny: [", p.OthersPublish, "] }") + list("    ", "subscribe: { deny: [", p.OthersSubscribe, "] }") + `  }
  users: [
    # Passwords are read from the server's environment; "nats server passwd" creates a hash to use here instead.
` + p.entry("$TIDEGATE_NATS_PASSWORD") +
		`    # For people who run "tidegate parked" and "tidegate console". Remove it if they use the bridge's user.
` + p.Operator.entry("$TIDEGATE_OPERATOR_PASSWORD") +
		`    # Two more users are optional. To add one, remove the ## before its lines, and set the variable of its password.
    # For "tidegate deliver", the Go package inbox and other consumers. It reads events, and cannot publish any.
` + commentedOut(p.Consumer.entry("$TIDEGATE_CONSUMER_PASSWORD")) +
		`    # For "nats stream edit", "nats stream rm" and "nats kv del". The rules above also deny these to an administrator
    # that has no permissions of its own. If you have such a user, give it these permissions instead.
` + commentedOut(p.Administrator.entry("$TIDEGATE_ADMIN_PASSWORD")) + `  ]
}
`
}

// entry returns the user as an item of a server's list of users.
func (u *User) entry(password string) string {
	return "    {\n      user: " + quoteConf(u.Name) + "\n      password: " + password + "\n      " + u.Block("      ") + "\n    }\n"
}

func commentedOut(text string) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		b.WriteString("##" + line)
	}
	return b.String()
}

func quoteConf(s string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(s) + `"`
}
