// Command cloudevent lets the SDK of CloudEvents parse and validate a message in binary mode. Its argument is the JSON of the message's
// Header and Data. It prints what the SDK has read.
package main

import (
	"encoding/json"
	"log"
	"os"
	"strings"

	"github.com/cloudevents/sdk-go/v2/binding/spec"
	"github.com/cloudevents/sdk-go/v2/event"
)

func main() {
	var m struct {
		Header map[string][]string
		Data   []byte
	}
	must(json.Unmarshal([]byte(os.Args[1]), &m))
	version := spec.WithPrefix("ce-").Version(strings.Join(m.Header["ce-specversion"], ""))
	if version == nil {
		log.Fatal("no CloudEvent")
	}
	e := event.Event{Context: version.NewContext(), DataEncoded: m.Data}
	for name, values := range m.Header {
		must(version.SetAttribute(e.Context, name, values[0]))
	}
	must(e.Validate())
	var body any
	must(e.DataAs(&body))
	must(json.NewEncoder(os.Stdout).Encode(map[string]any{
		"ID": e.ID(), "Source": e.Source(), "Type": e.Type(), "Subject": e.Subject(), "ContentType": e.DataContentType(), "Time": e.Time(),
		"Data": e.Data(), "Body": body,
	}))
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
