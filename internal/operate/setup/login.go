package setup

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

// roleExists reports whether the searched database has the role of the options.
func (d *decision) roleExists() bool {
	return slices.Contains(d.facts.Database.Signs.Roles, d.options.Role)
}

// userSuffix returns Database.UserSuffix, or "" without a database.
func (d *decision) userSuffix() string {
	if d.facts.Database == nil {
		return ""
	}
	return d.facts.Database.UserSuffix
}

// user returns the user name with which the role of the options logs in, or "" if they name none.
func (d *decision) user() string {
	if d.options.Role == "" {
		return ""
	}
	return d.options.Role + d.userSuffix()
}

// notePassword says how the bridge gets a password, if the draft has none and may need one.
func (d *decision) notePassword(urlHadPassword bool) {
	if d.options.PasswordFile != "" {
		return
	}

	role := d.options.Role
	switch {
	case role != "" && !d.roleExists():
		d.tell("The new role gets no password. If the server asks for one, set one " + grants.HowToSetPassword(d.provider, role) + ", " +
			"or run init again with --force --password-file FILE, which overwrites the configuration.")
	case urlHadPassword:
		d.tell("The password was left out: set PGPASSWORD, PGPASSFILE or postgres.url_file.")
	}
}

// addPasswordFile refers to the password file in the draft. Only a new role can get a new password.
// It writes nothing: for a missing file it sets NewPasswordFile. Without a searched database, the role is taken for new.
func (d *decision) addPasswordFile() error {
	file := d.facts.Password
	if file.Path == "" {
		return nil
	}
	if file.IsOutput {
		return usage("--password-file names the configuration file", "choose another name")
	}

	d.Draft.Values["postgres.password_file"] = file.Path
	if !file.Missing {
		return nil
	}

	if d.searched() && d.roleExists() {
		return usage(fmt.Sprintf("role %q exists, and tidegate does not change its password", d.options.Role),
			"write its password to "+d.options.PasswordFile+", or name a new role with --role")
	}
	d.NewPasswordFile = file.Path
	d.tell("The new role's password is in " + file.Path + ". Keep that file out of version control.")
	return nil
}

// keysWithoutSecrets returns Options.Keys as the file may have them, and a note for each secret that it has removed.
func keysWithoutSecrets(given map[string]string, user string) (keys map[string]string, notes []string, err error) {
	keys = maps.Clone(given)

	if servers := keys["nats.url"]; servers != config.WithoutNATSLogins(servers) {
		keys["nats.url"] = config.WithoutNATSLogins(servers)
		notes = append(notes, "The NATS login was left out: set nats.user and nats.password_file, or nats.token_file.")
	}

	if keys["postgres.url"] == "" {
		return keys, notes, nil
	}
	login, hadPassword, err := loginAs(keys["postgres.url"], user)
	if err != nil {
		return nil, nil, err
	}
	keys["postgres.url"] = login
	if hadPassword {
		notes = append(notes, "The password of --postgres-url was left out: set PGPASSWORD, PGPASSFILE or postgres.url_file.")
	}
	return keys, notes, nil
}

// loginAs returns a URL or keyword string without its password and, if role is not empty, with role as the user.
func loginAs(conn, role string) (login string, hadPassword bool, err error) {
	login, hadPassword = config.WithoutPasswords(conn)

	isURL := strings.HasPrefix(conn, "postgres://") || strings.HasPrefix(conn, "postgresql://")
	if !isURL {
		return keywordsWithUser(login, role), hadPassword, nil
	}

	u, err := url.Parse(login)
	if err != nil {
		return "", false, &exitcode.Error{Code: exitcode.Usage, Err: errors.New("--url cannot be read"), Hint: config.PostgresForm}
	}
	return urlWithUser(u, role), hadPassword, nil
}

func keywordsWithUser(keywords, role string) string {
	if role == "" {
		return keywords
	}

	escaped := strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(role)
	return keywords + " user='" + escaped + "'" // the last one counts
}

func urlWithUser(u *url.URL, role string) string {
	if role != "" { // the parameter, as in a JDBC URL, would override it
		namesUser := func(pair string) bool { return strings.HasPrefix(pair, "user=") }
		pairs := slices.DeleteFunc(strings.Split(u.RawQuery, "&"), namesUser)
		u.RawQuery = strings.Join(pairs, "&")
	}

	user := cmp.Or(role, u.User.Username())
	u.User = nil
	if user != "" {
		u.User = url.User(user)
	}
	return u.String()
}
