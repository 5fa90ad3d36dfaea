package slot

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestForeignPartitionIsRefusedAtAnyDepth(t *testing.T) {
	c := newConfig(t, testkit.SharedPostgres(t))
	testkit.Exec(t, c.URL, testkit.ForeignServer+`DROP PUBLICATION tidegate;
		CREATE TABLE top (id int) PARTITION BY LIST (id);
		CREATE TABLE middle PARTITION OF top DEFAULT PARTITION BY LIST (id);
		CREATE FOREIGN TABLE leaf PARTITION OF middle DEFAULT SERVER far`)
	c.Tables = []string{"public.top"}
	_, err := ensure(t, c, true)
	wantRefused(t, err, "public.leaf is a foreign table", "a partition on this server")
}

func TestCitusTableIsRefusedUnlessTheSlotSendsAllShards(t *testing.T) {
	c := newConfig(t, testkit.SharedPostgres(t))
	testkit.Exec(t, c.URL, testkit.CitusCatalog+"CREATE TABLE other (); INSERT INTO pg_dist_partition VALUES ('other')")
	if _, err := ensure(t, c, false); err != nil {
		t.Fatalf("another table is distributed: %v", err)
	}

	testkit.Exec(t, c.URL, `INSERT INTO pg_dist_partition VALUES ('outbox');
		INSERT INTO pg_dist_shard VALUES ('outbox', 1), ('outbox', 2);
		INSERT INTO pg_dist_placement VALUES (1, 0), (2, 0)`)
	_, err := ensure(t, c, false)
	wantRefused(t, err, "Citus", "undistribute_table")

	database := testkit.Value[string](t, c.URL, "SELECT quote_ident(current_database())")
	testkit.Exec(t, c.URL, "ALTER DATABASE "+database+" SET citus.enable_change_data_capture = on")
	if _, err := ensure(t, c, false); err != nil {
		t.Fatalf("all shards are local, and captured: %v", err)
	}

	testkit.Exec(t, c.URL, "UPDATE pg_dist_placement SET groupid = 1 WHERE shardid = 2")
	_, err = ensure(t, c, false)
	wantRefused(t, err, "Citus", "undistribute_table")
}
