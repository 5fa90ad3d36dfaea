package main

import (
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// secretPlace is a key, and a value of it in which § stands for the secret, and ¶ for the secret with percent-encoding.
type secretPlace struct {
	key  config.Key
	form string
}

func secretPlaces() (places []secretPlace) {
	for _, k := range config.Keys() {
		var forms []string
		switch {
		case k.Path == "postgres.url":
			forms = []string{
				"postgres://u:§@localhost/db", "postgresql+psycopg://u:¶@localhost:1/db?sslmode=x", "jdbc:postgresql://localhost/db?password=§",
				"postgres://localhost/db?sslpassword=§&user=u", "dbname=db password=§", "password='§' dbname=db", "user= password=§",
				"Host=localhost;Password=§", "User ID=u; Pwd=§;", "mysql://u:§@localhost/db",
				"postgres://u@localhost/db\n¶", "dbname=db passwd=¶", "postgres://localhost/db?pass=¶",
			}
		case k.Path == "nats.url":
			forms = []string{"nats://u:§@localhost", "tls://¶@localhost,tls://¶@localhost:1", "u:§@localhost"}
		case strings.HasSuffix(k.Path, "_url"):
			forms = []string{"postgres://u:§@localhost/db"}
		case k.Path == "postgres.password_command":
			forms = []string{`["echo", "¶"]`, "[echo, §]", "echo §"}
		case k.Secret:
			forms = []string{"§"}
		}
		for _, form := range forms {
			places = append(places, secretPlace{k, form})
		}
	}
	return places
}

// A secret is arbitrary text between two marks. However it is given, and whether or not it is accepted, no mark is printed.
func FuzzNoSecretAppearsInAnyOutput(f *testing.F) {
	const mark = "zq7xk"
	places := secretPlaces()
	for i := range places {
		for n, middle := range []string{"", "@", "/", "#", "&", ",", "'", ";%", "`: "} {
			if testkit.IsLong() || n%3 == i%3 {
				f.Add(uint8(i), uint8(0), middle)
			}
		}
		for first := range uint8(4) {
			if testkit.IsLong() || int(first) == i%4 {
				f.Add(uint8(i), first+1, "")
			}
		}
	}
	f.Fuzz(func(t *testing.T, place, first uint8, middle string) {
		p, secret := places[int(place)%len(places)], []string{"", "*", "!!int ", "{", "$"}[first%5]+mark+middle+mark
		value := strings.NewReplacer("§", secret, "¶", url.QueryEscape(secret)).Replace(p.form)
		dir := t.TempDir()
		write := func(name, text string) string {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			return filepath.Join(dir, name)
		}
		try := func(args ...string) {
			var out strings.Builder
			if run(args, &out, &out); out.Len() == 0 || strings.Contains(out.String(), mark) {
				t.Fatalf("%s = %q: tidegate %q prints:\n%.1500s", p.key.Path, value, args, &out)
			}
		}
		// Without escapes, these begin another setting or server, which is no secret.
		endsSecret := p.form != "§" && strings.Contains(p.form, "§") && (strings.Contains(middle, "=") || strings.Contains(middle, "://"))
		if endsSecret {
			return
		}
		key := strings.Replace(p.key.Path, ".", ":\n  ", 1)
		try("config", "show", "-c", write("quoted", key+": "+strconv.Quote(value)))
		try("config", "show", "--json", "-c", write("file", key+"_file: "+write("secret", value)))
		if !strings.ContainsAny(middle, "\r\n#\u0085\u2028\u2029") { // which end a value in YAML
			try("config", "check", "--json", "-c", write("plain", key+": "+value))
		}
		if p.key.Flag != "" {
			try("init", "-o", "-", "--"+p.key.Flag, value)
		}
	})
}
