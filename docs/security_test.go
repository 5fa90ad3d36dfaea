package docs_test

import (
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

var update = flag.Bool("update", false, "write what is generated in security.md")

// TestPermissionsInSecurityPageAreCurrent compares the generated blocks of security.md with the output of init for that page's configuration.
func TestPermissionsInSecurityPageAreCurrent(t *testing.T) {
	const file = "security.md"
	page := read(t, file)
	cfg := configOf(t, page[strings.Index(page, "## Rights in PostgreSQL"):])
	sql, err := grants.SQL(cfg, grants.SQLOptions{})
	if err != nil {
		t.Fatal(err)
	}
	nats, err := grants.NATS(cfg)
	if err != nil {
		t.Fatal(err)
	}
	fresh := generated(t, page, "init --sql", "sql", sql)
	fresh = generated(t, fresh, "init --nats", "", nats.ServerConf())
	if *update {
		if err := os.WriteFile(file, []byte(fresh), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if fresh != page {
		t.Error("security.md is stale: run go test ./docs -run TestPermissionsInSecurityPageAreCurrent -update")
	}
}

// TestReaderAccountCannotPublishToTheStream checks that a reader in its own account gets the events, but cannot make the server send
// anything to the stream. Within one account it could, with a request whose reply subject belongs to the stream.
func TestReaderAccountCannotPublishToTheStream(t *testing.T) {
	t.Setenv("TIDEGATE_NATS_PASSWORD", "a")
	t.Setenv("APP_NATS_PASSWORD", "b")
	conf := regexp.MustCompile("(?s)<!-- accounts -->\n```\n(.*?)```\n").FindStringSubmatch(read(t, "security.md"))[1]
	server := testkit.NATS(t, testkit.NATSConf(conf))
	connect := func(user, password string) *nats.Conn {
		conn, err := nats.Connect(server.BareURL(), nats.UserInfo(user, password))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(conn.Close)
		return conn
	}
	owner, err := jetstream.New(connect("tidegate", "a"))
	if err != nil {
		t.Fatal(err)
	}
	stream, err := owner.CreateStream(t.Context(), jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.>"}})
	if err == nil {
		_, err = stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "orders", AckPolicy: jetstream.AckExplicitPolicy})
	}
	for range 2 {
		if err == nil {
			_, err = owner.Publish(t.Context(), "outbox.order.1", nil)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	app := connect("app", "b")
	for _, request := range []string{"tidegate.API.CONSUMER.INFO.OUTBOX.orders", "tidegate.API.CONSUMER.MSG.NEXT.OUTBOX.orders"} {
		if err := app.PublishRequest(request, "outbox.order.1", nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := app.Publish("outbox.order.1", nil); err != nil {
		t.Fatal(err)
	}
	reader, err := jetstream.NewWithAPIPrefix(app, "tidegate.API")
	if err != nil {
		t.Fatal(err)
	}
	consumer, err := reader.Consumer(t.Context(), "OUTBOX", "orders")
	if err != nil {
		t.Fatal(err)
	}
	m, err := consumer.Next()
	if err == nil {
		err = m.DoubleAck(t.Context())
	}
	if err != nil {
		t.Errorf("the application cannot read: %v", err)
	}
	if info, err := stream.Info(t.Context()); err != nil || info.State.LastSeq != 2 {
		t.Errorf("%v, %+v: only the bridge may add to the stream", err, info)
	}
}

func configOf(t *testing.T, page string) *config.Config {
	t.Helper()
	for _, m := range fenced.FindAllStringSubmatch(page, -1) {
		if m[1] != "yaml" {
			continue
		}
		file := filepath.Join(t.TempDir(), "tidegate.yaml")
		if err := os.WriteFile(file, []byte(m[2]), 0o600); err != nil {
			t.Fatal(err)
		}
		cfg, _, err := config.Load(config.Options{File: file, Environ: []string{}})
		if err != nil {
			t.Fatal(err)
		}
		return cfg
	}
	t.Fatal("the page has no configuration")
	return nil
}

// generated replaces the content of the block after a comment.
func generated(t *testing.T, page, comment, language, text string) string {
	t.Helper()
	block := regexp.MustCompile("(?s)(<!-- " + comment + " -->\n```" + language + "\n).*?(```\n)")
	if !block.MatchString(page) {
		t.Fatalf("the page has no block after %q", comment)
	}
	return block.ReplaceAllStringFunc(page, func(old string) string {
		m := block.FindStringSubmatch(old)
		return m[1] + text + m[2]
	})
}
