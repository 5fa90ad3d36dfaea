// Command endpoint stands in for an application in docker-compose.yml: it prints each event that is posted to /events. Its argument is
// the address at which it listens. Unlike a real endpoint, it does not skip repeats.
package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"time"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: endpoint HOST:PORT")
		os.Exit(2)
	}

	routes := http.NewServeMux()
	routes.HandleFunc("POST /events", printEvent)
	server := &http.Server{Addr: os.Args[1], Handler: routes, ReadHeaderTimeout: 10 * time.Second}
	fmt.Fprintln(os.Stderr, server.ListenAndServe())
	os.Exit(1)
}

func printEvent(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(io.LimitReader(r.Body, 200))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}

	fmt.Fprintf(os.Stdout, "received %q for order %q: %#q\n", r.Header.Get("Tidegate-Event-Type"), r.Header.Get("Tidegate-Aggregate-Id"), body)
	w.WriteHeader(http.StatusNoContent)
}
