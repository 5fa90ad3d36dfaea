package detect_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestSecretsAreGuessedFromColumnAndTable(t *testing.T) {
	for want, columns := range map[detect.Secrecy]string{
		detect.Secret: "users.pass_crypt users.passwordHash firms.hmac_key gateways.secrets vaults.encryption_key api_keys.value ApiKey.hashedKey " +
			"users.otp_backup_codes user_sessions.data smtp.SMTP_PASS",
		detect.Doubtful: "settings.value webhooks.url firms.key sessions.id cards.pin",
		detect.Harmless: "users.secretary trips.passengers api_keys.name prices.value monkeys.value tokens.token_type maps.compass",
	} {
		for name := range strings.FieldsSeq(columns) {
			table, column, _ := strings.Cut(name, ".")
			if got := detect.SecrecyOf("public."+table, column, pgtype.TextOID); got != want {
				t.Errorf("%s is %d, want %d", name, got, want)
			}
		}
	}
	for column, typ := range map[string]uint32{"has_password": pgtype.BoolOID, "token_id": pgtype.Int8OID, "input_tokens": pgtype.Int4OID} {
		if detect.SecrecyOf("public.users", column, typ) != detect.Harmless {
			t.Errorf("%s is not harmless", column)
		}
	}
}

func TestPersonalDataIsGuessedFromTheColumn(t *testing.T) {
	for want, columns := range map[bool]string{
		true: "email e_mail EmailAddress billing_email email2 mail phone phone_number phoneNo telephone mobile cellphone home_phone fax " +
			"date_of_birth DateOfBirth birthdate birth_date birthday DOB",
		false: "email_id email_verified_at phone_type microphone automobile hotel adobe birth_rate name",
	} {
		for column := range strings.FieldsSeq(columns) {
			if detect.IsPersonal(column, pgtype.TextOID) != want {
				t.Errorf("%s is personal: %t, want %t", column, !want, want)
			}
		}
	}
	if detect.IsPersonal("has_email", pgtype.BoolOID) {
		t.Error("a flag is personal")
	}
}

func TestOutboxesOfTenantsAreToldApartAndChildrenAreNone(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, `CREATE SCHEMA north; CREATE SCHEMA south;
		CREATE TABLE north.outbox (id uuid PRIMARY KEY, aggregate_id text NOT NULL, event_type text NOT NULL, payload jsonb, version int NOT NULL,
			created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz);
		CREATE TABLE south.outbox (LIKE north.outbox INCLUDING ALL, UNIQUE (aggregate_id, version));
		CREATE TABLE north.outbox_1 () INHERITS (north.outbox); CREATE TABLE north.outbox_2 () INHERITS (north.outbox_1)`)
	finds, _, err := detect.Outboxes(t.Context(), testkit.Connect(t, url), nil)
	if err != nil || len(finds) != 2 || !strings.Contains(detect.NeedPolling(finds), "inherit from north.outbox") {
		t.Fatalf("%+v, %v", finds, err)
	}
	for i, want := range [][2]string{{"north", "[created_at version]"}, {"south", "[version created_at]"}} {
		if keys := finds[i].Keys; !strings.Contains(fmt.Sprint(keys["headers"]), want[0]) || fmt.Sprint(keys["order_by"]) != want[1] {
			t.Errorf("%s has %v, want %v", finds[i].Table, keys, want)
		}
	}
}
