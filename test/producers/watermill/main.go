// Command watermill publishes messages with Watermill's SQL publisher, which also creates its table. It is a module of its own, so that
// tidegate does not depend on Watermill.
//
//	watermill URL TOPIC '[{"UUID": "…", "Metadata": {…}, "Payload": "base64"}]'
package main

import (
	"database/sql"
	"encoding/json"
	"log"
	"os"

	wsql "github.com/ThreeDotsLabs/watermill-sql/v4/pkg/sql"
	"github.com/ThreeDotsLabs/watermill/message"
	_ "github.com/jackc/pgx/v5/stdlib"
)

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: watermill URL TOPIC MESSAGES")
	}
	if err := publish(os.Args[1], os.Args[2], os.Args[3]); err != nil {
		log.Fatal(err)
	}
}

func publish(url, topic, list string) error {
	var messages []*message.Message
	if err := json.Unmarshal([]byte(list), &messages); err != nil {
		return err
	}
	db, err := sql.Open("pgx", url)
	if err != nil {
		return err
	}
	defer db.Close()
	config := wsql.PublisherConfig{SchemaAdapter: wsql.DefaultPostgreSQLSchema{}, AutoInitializeSchema: true}
	publisher, err := wsql.NewPublisher(wsql.BeginnerFromStdSQL(db), config, nil)
	if err != nil {
		return err
	}
	return publisher.Publish(topic, messages...)
}
