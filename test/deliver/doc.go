// Package deliver tests tidegate deliver against an application whose answers, crashes and outages the tests control.
//
// It also runs the command behind nginx and PgBouncer, with seeded kills, outages and bad events.
package deliver
