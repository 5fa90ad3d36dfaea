module github.com/tidegate-cdc/tidegate/test/goapi

go 1.26.3

require (
	github.com/rogpeppe/go-internal v1.16.0
	golang.org/x/exp v0.0.0-20261109185158-a52e3aef5920
)

require golang.org/x/tools v0.52.1-0.20261106145633-d407941a339a // indirect
