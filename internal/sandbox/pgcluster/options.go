package pgcluster

import (
	"fmt"
	"maps"
)

// Options are the settings of a new cluster. The zero value trusts loopback, supports logical decoding and turns fsync off.
type Options struct {
	// BinDir is the folder of initdb and postgres. If it is empty, FindBinaries chooses one.
	BinDir string
	// Conf holds settings that override the defaults.
	Conf map[string]string
	// HBA replaces the pg_hba.conf rules for TCP connections. The Unix socket always trusts.
	HBA []string
	// Password is the superuser's password. If it is set, TCP connections need it (scram-sha-256).
	Password string
	// TLS, if not nil, turns TLS on and requires it for TCP connections.
	TLS *TLS
	// StandbyOf, if not nil, is a cluster with a Backup. The new cluster starts from that backup and streams from the
	// other cluster. It uses the programs of the other cluster, and ignores BinDir.
	StandbyOf *Cluster
	// CopyOf, if not nil, is a cluster with a Backup. The new cluster starts from that backup, as from a snapshot of its disk.
	CopyOf *Cluster
	// Template, if not empty, is the data folder of a cluster that has never run. It is copied instead of running initdb.
	Template string
}

// TLS holds the server's certificate and key, and the authority that issues client certificates, all in PEM.
type TLS struct{ Cert, Key, ClientCA []byte }

// defaults returns the settings of a throwaway cluster. It survives a crash of PostgreSQL, but not one of the machine.
// Shared memory is in the cluster's folder, so that a killed cluster leaves nothing in /dev/shm.
func defaults() map[string]string {
	return map[string]string{
		"listen_addresses":           "127.0.0.1",
		"wal_level":                  "logical",
		"max_wal_senders":            "20",
		"max_replication_slots":      "20",
		"max_connections":            "100",
		"fsync":                      "off",
		"password_encryption":        "scram-sha-256", // PostgreSQL 13 defaults to md5
		"dynamic_shared_memory_type": "mmap",
		"timezone":                   "UTC",
		"log_timezone":               "UTC",
		"log_line_prefix":            "%m [%p] %e %q%u@%d %a ",
		"logging_collector":          "off",
	}
}

func (o Options) settings() map[string]string {
	all := defaults()
	if o.TLS != nil {
		all["ssl"] = "on"
		all["ssl_cert_file"] = "server.crt"
		all["ssl_key_file"] = "server.key"
		if o.TLS.ClientCA != nil {
			all["ssl_ca_file"] = "clients.crt"
		}
	}
	if o.StandbyOf != nil {
		all["primary_conninfo"] = fmt.Sprintf("host=127.0.0.1 port=%d user=%s dbname=postgres", o.StandbyOf.Port(), Superuser)
	}
	maps.Copy(all, o.Conf)
	return all
}

// rules returns the lines of pg_hba.conf.
func (o Options) rules() []string {
	lines := []string{"local all all trust", "local replication all trust"}
	if o.HBA != nil {
		return append(lines, o.HBA...)
	}
	kind, method := "host", "trust"
	if o.TLS != nil {
		kind = "hostssl"
	}
	if o.Password != "" {
		method = "scram-sha-256"
	}
	return append(lines,
		kind+" all all 127.0.0.1/32 "+method,
		kind+" replication all 127.0.0.1/32 "+method)
}
