// Package catalog reads published tables from PostgreSQL: their columns, keys and partitions, their place in a publication, and their rows in
// chunks. Package changes decides what follows from that.
package catalog
