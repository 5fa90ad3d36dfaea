package pgcatalog

// ShardedSeen and ShardedFix explain the refusal of a table for which Sharded is true.
const (
	ShardedSeen = "Citus keeps its rows in shards, which the slot does not send"
	ShardedFix  = "make it an ordinary table of this server, with Citus's function undistribute_table"
)

// These queries return a row if Citus manages the table with the OID %s, and if one of its shards is not on this server.
const (
	citusTable  = `SELECT FROM pg_catalog.pg_dist_partition WHERE logicalrelid::oid = %s::oid`
	remoteShard = `SELECT FROM pg_catalog.pg_dist_shard WHERE logicalrelid::oid = %s::oid
      AND shardid NOT IN (SELECT shardid FROM pg_catalog.pg_dist_placement JOIN pg_catalog.pg_dist_local_group USING (groupid)) LIMIT 1`
)

// Sharded returns the condition that Citus keeps rows of a table where a slot of this server does not send them. A slot sends local shards
// under the table's name only with citus.enable_change_data_capture. The condition uses query_to_xml, because a statement cannot name a
// catalog that may not exist.
func Sharded(oid string) string {
	const query = `CASE current_setting('citus.enable_change_data_capture', true) WHEN 'on' THEN '` + remoteShard + `' ELSE '` + citusTable + `' END`
	return `CASE WHEN (SELECT to_regclass('pg_catalog.pg_dist_partition')) IS NULL THEN false
      ELSE query_to_xml(format(` + query + `, ` + oid + `), false, true, '')::text <> '' END`
}
