package testkit

import (
	"cmp"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"
)

// NATSOption configures the server that NATS starts.
type NATSOption func(*natsOptions)

type natsOptions struct {
	// withoutJetStream and account are set by NATSWithoutJetStream and NATSAccount.
	withoutJetStream bool
	account          string

	user, password    string
	token             string
	nkey              string
	tls               *Certs
	bridgePermissions string // permissions of the bridge's user; empty: there is no such user
	maxPayload        int
	name              string // server name; empty: testkit
	store             string // JetStream's folder; empty: inside the server's own folder
	maxFileStore      string // in nats-server's notation; empty: 8GB
	jetStream         string // more settings of JetStream, each after a comma
	extra             []string

	// trust has the settings of operator mode, and login the credentials of the test's own connections.
	trust string
	login []nats.Option
}

// NATSUser requires clients to log in with a user and a password. URL contains them.
func NATSUser(user, password string) NATSOption {
	return func(o *natsOptions) { o.user, o.password = user, password }
}

// NATSToken requires clients to send a token. URL contains it.
func NATSToken(token string) NATSOption { return func(o *natsOptions) { o.token = token } }

// NATSNKey admits only the client that owns this public user nkey.
func NATSNKey(public string) NATSOption { return func(o *natsOptions) { o.nkey = public } }

// NATSTLS requires TLS, and a client certificate of the same authority.
func NATSTLS(certs *Certs) NATSOption { return func(o *natsOptions) { o.tls = certs } }

// BridgeUser is the user of NATSBridgeUser, and its password.
const BridgeUser = "bridge"

// NATSBridgeUser adds a user for the bridge with permissions, in nats-server's notation. BridgeURL contains its login. Clients without a
// login may still do everything. If another option configures logins, this user does not exist.
func NATSBridgeUser(permissions string) NATSOption {
	return func(o *natsOptions) { o.bridgePermissions = permissions }
}

// NATSMaxPayload sets the largest message, in bytes.
func NATSMaxPayload(bytes int) NATSOption { return func(o *natsOptions) { o.maxPayload = bytes } }

// NATSStore puts JetStream's files into a folder that outlives the server.
func NATSStore(dir string) NATSOption { return func(o *natsOptions) { o.store = dir } }

// NATSMaxFileStore limits JetStream's file storage, in nats-server's notation, such as 16MB.
func NATSMaxFileStore(size string) NATSOption { return func(o *natsOptions) { o.maxFileStore = size } }

// NATSSyncAlways makes JetStream write each message to the disk before it acknowledges it.
func NATSSyncAlways() NATSOption {
	return func(o *natsOptions) { o.jetStream += ", sync_interval: always" }
}

// NATSMaxRequestBatch limits how many messages a consumer may request at once.
func NATSMaxRequestBatch(messages int) NATSOption {
	return func(o *natsOptions) { o.jetStream += fmt.Sprintf(", limits { max_request_batch: %d }", messages) }
}

// NATSDomain gives JetStream a domain.
func NATSDomain(name string) NATSOption {
	return func(o *natsOptions) { o.jetStream += ", domain: " + name }
}

// NATSWithoutJetStream switches JetStream off on the server.
func NATSWithoutJetStream() NATSOption { return func(o *natsOptions) { o.withoutJetStream = true } }

// NATSAccount puts all clients into one account, which has a setting such as "jetstream: enabled".
func NATSAccount(setting string) NATSOption { return func(o *natsOptions) { o.account = setting } }

// NATSConf adds text to the server's configuration file.
func NATSConf(text string) NATSOption {
	return func(o *natsOptions) { o.extra = append(o.extra, text) }
}

// URL returns the address for clients, with the login that they need.
func (n *NATSServer) URL() string {
	u := url.URL{Scheme: "nats", Host: n.Address()}
	switch o := n.options; {
	case o.user != "":
		u.User = url.UserPassword(o.user, o.password)
	case o.token != "":
		u.User = url.User(o.token)
	}
	if n.options.tls != nil {
		u.Scheme = "tls"
	}
	return u.String()
}

// BridgeURL returns the address with the login of the bridge's user, or URL if there is no such user.
func (n *NATSServer) BridgeURL() string {
	if !n.options.hasBridgeUser() {
		return n.URL()
	}
	return strings.Replace(n.URL(), "://", "://"+BridgeUser+":"+BridgeUser+"@", 1)
}

func (o *natsOptions) hasBridgeUser() bool {
	extra := strings.Join(o.extra, "\n")
	return o.bridgePermissions != "" && o.user == "" && o.token == "" && o.nkey == "" && o.trust == "" &&
		!strings.Contains(extra, "authorization") && !strings.Contains(extra, "accounts") && !strings.Contains(extra, "operator")
}

// BareURL returns the address without a login.
func (n *NATSServer) BareURL() string {
	scheme := "nats://"
	if n.options.tls != nil {
		scheme = "tls://"
	}
	return scheme + n.Address()
}

// clientOptions returns what the test's own connections need besides the URL.
func (o *natsOptions) clientOptions() []nats.Option {
	options := slices.Clone(o.login)
	if o.tls != nil {
		options = append(options, nats.RootCAs(o.tls.CAFile), nats.ClientCert(o.tls.ClientCertFile, o.tls.ClientKeyFile))
	}
	return options
}

// conf returns the text of the server's configuration file.
func (o *natsOptions) conf(port int, dir string) string {
	var text strings.Builder
	fmt.Fprintf(&text, "listen: \"127.0.0.1:%d\"\nserver_name: %s\n", port, cmp.Or(o.name, "testkit"))
	if !o.withoutJetStream {
		fmt.Fprintf(&text, "jetstream { store_dir: %q, max_file_store: %s, max_memory_store: 256MB%s }\n",
			cmp.Or(o.store, filepath.Join(dir, "store")), cmp.Or(o.maxFileStore, "8GB"), o.jetStream)
	}
	switch {
	case o.trust != "":
		fmt.Fprintf(&text, "%sresolver { type: full, dir: %q }\n", o.trust, filepath.Join(dir, "accounts"))
	case o.account != "":
		fmt.Fprintf(&text, "no_auth_user: anyone\naccounts { APP { %s, users: [ { user: anyone, password: anyone } ] } }\n", o.account)
	case o.user != "":
		fmt.Fprintf(&text, "authorization { user: %q, password: %q }\n", o.user, o.password)
	case o.token != "":
		fmt.Fprintf(&text, "authorization { token: %q }\n", o.token)
	case o.nkey != "":
		fmt.Fprintf(&text, "authorization { users: [ { nkey: %q } ] }\n", o.nkey)
	case o.hasBridgeUser():
		fmt.Fprintf(&text, "no_auth_user: anyone\nauthorization { users: [ { user: anyone, password: anyone }, { user: %[1]s, password: %[1]s, %[2]s } ] }\n", BridgeUser, o.bridgePermissions)
	}
	if o.tls != nil {
		fmt.Fprintf(&text, "tls { cert_file: %q, key_file: %q, ca_file: %q, verify: true }\n",
			o.tls.ServerCertFile, o.tls.ServerKeyFile, o.tls.CAFile)
	}
	if o.maxPayload != 0 {
		fmt.Fprintf(&text, "max_payload: %d\n", o.maxPayload)
	}
	text.WriteString(strings.Join(o.extra, "\n"))
	return text.String()
}
