package testkit

// ForeignServer is SQL that creates the server "far", on which foreign tables can be declared, but not read.
const ForeignServer = "CREATE FOREIGN DATA WRAPPER far; CREATE SERVER far FOREIGN DATA WRAPPER far;"

// CitusCatalog is SQL that imitates the catalog of Citus. A row in pg_dist_partition declares a table as distributed.
const CitusCatalog = `CREATE TABLE pg_dist_partition (logicalrelid regclass);
	CREATE TABLE pg_dist_shard (logicalrelid regclass, shardid bigint);
	CREATE TABLE pg_dist_placement (shardid bigint, groupid int);
	CREATE TABLE pg_dist_local_group AS SELECT 0 AS groupid;
	GRANT SELECT ON pg_dist_partition, pg_dist_shard, pg_dist_placement, pg_dist_local_group TO PUBLIC;
	ALTER TABLE pg_dist_partition SET SCHEMA pg_catalog;
	ALTER TABLE pg_dist_shard SET SCHEMA pg_catalog;
	ALTER TABLE pg_dist_placement SET SCHEMA pg_catalog;
	ALTER TABLE pg_dist_local_group SET SCHEMA pg_catalog;`
