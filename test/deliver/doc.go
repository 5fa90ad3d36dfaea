// Package deliver tests tidegate deliver against an application whose answers, crashes and outages the tests control.
package deliver
