package config_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/config"
)

func TestAConsumerUsesThePasswordThatBelongsToItsURL(t *testing.T) {
	const bridge, app = "postgres://tidegate@localhost/shop", "postgres://app:own@localhost/shipping"
	const bridgesFile = "postgres: {url: '" + bridge + "', password: bridges}"

	for name, c := range map[string]struct{ file, variable, flag, wantURL, wantPassword string }{
		"the file alone":           {file: bridgesFile, wantURL: bridge, wantPassword: "bridges"},
		"a variable":               {file: bridgesFile, variable: app, wantURL: app},
		"the flag":                 {file: bridgesFile, flag: app, wantURL: app},
		"a file that has no URL":   {file: "postgres: {password: given}", variable: bridge, wantURL: bridge, wantPassword: "given"},
		"a variable and a command": {file: "postgres: {url: '" + bridge + "', password_command: [token]}", variable: app, wantURL: app},
	} {
		environ := []string{}
		if c.variable != "" {
			environ = append(environ, "TIDEGATE_POSTGRES_URL="+c.variable)
		}
		consumer := &config.Consumer{DatabaseURL: c.flag, DatabaseFlag: "--inbox-url"}

		cfg, _, err := config.Load(config.Options{Text: c.file, Environ: environ, Consumer: consumer})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got := cfg.Postgres; got.URL != c.wantURL || got.Password != c.wantPassword || len(got.PasswordCommand) > 0 {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
