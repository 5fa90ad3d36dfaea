module github.com/tidegate-cdc/tidegate/test/goapi

go 1.27.0

require (
	github.com/rogpeppe/go-internal v1.16.0
	golang.org/x/exp v0.0.0-20261211212107-2c960c75c82f
)

require golang.org/x/tools v0.54.0 // indirect
