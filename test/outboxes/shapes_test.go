package outboxes_test

// shape is a table in testdata, with what its user expects. An expectation has a value for each published row, separated by "|",
// or one value for all. A header with an empty value must be absent. A body that ends in … goes on.
type shape struct {
	file  string
	name  string // in docs/your-outbox.md
	table string
	// ids, keys and subjects are those of the rows that are published. Rows with the same key are one aggregate.
	ids, keys, subjects string
	headers             map[string]string
	bodies              string
	// finished is the condition of a row that polling has published; deleted if it deletes the row; "" if the table is not polled.
	finished string
	// release makes the one row due that polling has to hold; "" if there is none.
	release string
	// told is a part of what init prints.
	told string
	// quick is the source kind that make test runs, if any.
	quick string
}

const (
	deleted = "deleted"

	uuids       = "c1f0a6de-5b0e-4c57-9d11-000000000001|7a2b9c40-1e6f-4a83-8b22-000000000002|3e5d7f18-9c2a-4d6b-a733-000000000003"
	serials     = "1|2|3"
	orders      = "4711|4711|4712"
	stream4711  = "00000000-0000-4000-8000-000000004711"
	stream4712  = "00000000-0000-4000-8000-000000004712"
	types       = "OrderPlaced|OrderPaid|OrderPlaced"
	order4711   = `{"orderId":4711,"total":4999}`
	order4712   = `{"orderId":4712,"total":4999}`
	textBodies  = order4711 + "|" + order4711 + "|" + order4712
	jsonbBodies = `{"total": 4999, "orderId": 4711}|{"total": 4999, "orderId": 4711}|{"total": 4999, "orderId": 4712}`
	trace       = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
	contentType = "Content-Type"
	eventType   = "Tidegate-Event-Type"
	isJSON      = "application/json"
)

var shapes = []shape{
	{
		file: "article-outbox", table: "outbox", quick: "poll",
		ids: uuids, keys: orders, subjects: "outbox.order.4711|outbox.order.4711|outbox.order.4712",
		headers: map[string]string{eventType: types, contentType: isJSON},
		bodies:  jsonbBodies, finished: "published_at IS NOT NULL",
	},
	{
		file: "article-feature-outbox", table: "feature_outbox",
		ids: serials, keys: orders,
		subjects: "geo.features.created.15.4.3.5.2.2.1.1.2|geo.features.moved.15.4.3.5.2.2.1.1.0|geo.features.created.15.4.3.5.2.2.1.1.2",
		headers:  map[string]string{eventType: "created|moved|created", "Tidegate-Version": "1|2|1"},
		bodies: `{"schema_version":2,"action":"created","feature_id":"4711","event_version":1,"geometry_version":2,"routing_key":"881f1d4895fffff",` +
			`"crs":"EPSG:4326","geometry":{"type":"Point","coordinates":[13.405,52.525]},…` + "|" +
			`{"schema_version":2,"action":"moved","feature_id":"4711","event_version":2,"geometry_version":2,"routing_key":"881f1d4891fffff",` +
			`"crs":"EPSG:4326","geometry":{"type":"Point","coordinates":[13.405,52.525]},…` + "|" +
			`{"schema_version":2,"action":"created","feature_id":"4712","event_version":1,"geometry_version":1,"routing_key":"881f1d4895fffff",` +
			`"crs":"EPSG:4326","geometry":{"type":"Point","coordinates":[13.404954,52.520008]},…`,
		finished: "published_at IS NOT NULL",
	},
	{
		file: "brighter", name: "Brighter", table: "outbox", quick: "wal",
		ids: uuids, keys: "4711|4711|all", subjects: "outbox.shop.order.placed|outbox.shop.order.paid|outbox.shop.order.placed",
		headers: map[string]string{eventType: types, contentType: isJSON, "tenant": "acme|acme|", "traceparent": trace + "|" + trace + "|"},
		bodies:  textBodies, finished: "dispatched IS NOT NULL",
	},
	{
		file: "cap", name: "CAP", table: "cap.published", quick: "poll",
		ids: "2000000000000000001|2000000000000000002|2000000000000000003", keys: "all",
		subjects: "outbox.shop.order.placed|outbox.shop.order.paid|outbox.shop.order.placed",
		headers:  map[string]string{contentType: isJSON, "cap-msg-type": types, "cap-callback-name": ""},
		bodies:   textBodies, finished: `"StatusName" = 'Succeeded'`,
	},
	{
		file: "debezium-quarkus", name: "Debezium, Quarkus", table: "outboxevent", quick: "wal",
		ids: uuids, keys: orders, subjects: "outbox.event.order",
		headers: map[string]string{"id": uuids, "type": types, eventType: types, contentType: isJSON, "traceparent": trace},
		bodies:  textBodies,
	},
	{
		file: "dotnet-template", name: ".NET templates", table: `"OutboxMessages"`, quick: "wal",
		ids: uuids, keys: "all", subjects: "outbox.Shop.Orders.OrderPlaced|outbox.Shop.Orders.OrderPaid|outbox.Shop.Orders.OrderPlaced",
		headers: map[string]string{eventType: "Shop.Orders.OrderPlaced|Shop.Orders.OrderPaid|Shop.Orders.OrderPlaced", contentType: isJSON},
		bodies:  textBodies, finished: `"ProcessedOnUtc" IS NOT NULL`,
	},
	{
		file: "eventuate-tram", name: "Eventuate Tram", table: "eventuate.message", quick: "poll",
		ids:  "0000019bc1000001-0242ac1100020000|0000019bc1000002-0242ac1100020000|0000019bc1000003-0242ac1100020000",
		keys: orders, subjects: "outbox.com.example.Order",
		headers: map[string]string{eventType: "com.example.OrderPlaced|com.example.OrderPaid|com.example.OrderPlaced", contentType: isJSON, "PARTITION_ID": orders},
		bodies:  textBodies, finished: "published = 1",
	},
	{
		file: "marten", name: "Marten", table: "mt_events", quick: "wal",
		ids: uuids, keys: stream4711 + "|" + stream4711 + "|" + stream4712,
		subjects: "outbox.%2ADEFAULT%2A.order_placed|outbox.%2ADEFAULT%2A.order_paid|outbox.%2ADEFAULT%2A.order_placed",
		headers: map[string]string{
			"user": "ann|ann|", "userId": "||17", "correlation_id": "c-4711|c-4711|c-4712", "causation_id": "", "Tidegate-Version": "1|2|1",
		},
		bodies: jsonbBodies,
	},
	{
		file: "masstransit", name: "MassTransit", table: `"OutboxMessage"`, quick: "poll",
		ids: uuids, keys: stream4711 + "|" + stream4711 + "|all", subjects: "outbox.urn:message:Shop.Contracts:OrderPlaced|outbox.urn:message:Shop.Contracts:OrderPaid|outbox.urn:message:Shop.Contracts:OrderPlaced",
		headers:  map[string]string{contentType: "application/vnd.masstransit+json", "MT-Activity-Id": trace + "|" + trace + "|"},
		bodies:   `{"message":` + order4711 + `}|{"message":` + order4711 + `}|{"message":` + order4712 + `}`,
		finished: deleted, told: "EnqueueTime",
	},
	{
		file: "message-db", name: "Message DB", table: "message_store.messages", quick: "wal",
		ids: uuids, keys: orders, subjects: "outbox.order.4711|outbox.order.4711|outbox.order.4712",
		headers: map[string]string{eventType: types, "Tidegate-Version": "0|1|0", "causationMessagePosition": "|0|"},
		bodies:  jsonbBodies,
	},
	{
		file: "oagudo", name: "oagudo/outbox", table: "outbox", quick: "poll",
		ids: uuids, keys: "all", subjects: "outbox.outbox",
		headers: map[string]string{contentType: "application/octet-stream", "correlation_id": "c-4711|c-4711|"},
		bodies:  order4711 + "|" + order4711 + "|\x08\xe8\x24\x10\x87\x27", finished: deleted, told: "scheduled_at",
	},
	{
		file: "prisma", name: "Prisma schemas", table: `"OutboxMessage"`, quick: "poll",
		ids: "cmkf000010000abcd1234efgh|cmkf000020000abcd1234efgh|cmkf000030000abcd1234efgh", keys: orders,
		subjects: "outbox.Order.4711|outbox.Order.4711|outbox.Order.4712",
		headers:  map[string]string{contentType: isJSON, "correlationId": "c-4711|c-4711|"},
		bodies:   jsonbBodies, finished: `status = 'PUBLISHED' AND "publishedAt" IS NOT NULL`,
	},
	{
		file: "spring-modulith", name: "Spring Modulith", table: "event_publication", quick: "wal",
		ids: "c1f0a6de-5b0e-4c57-9d11-000000000001|7a2b9c40-1e6f-4a83-8b22-000000000002", keys: "4711",
		subjects: "outbox.com.example.order.OrderPlaced|outbox.com.example.order.OrderPaid",
		headers:  map[string]string{eventType: "com.example.order.OrderPlaced|com.example.order.OrderPaid", contentType: isJSON},
		bodies:   order4711, finished: "completion_date IS NOT NULL",
	},
	{
		file: "symfony-messenger", name: "Symfony Messenger", table: "messenger_messages", quick: "poll",
		ids: "1|2", keys: "outbox", subjects: "outbox.outbox",
		headers: map[string]string{eventType: `App\Message\OrderPlaced|App\Message\OrderPaid`, contentType: isJSON},
		bodies:  order4711, finished: deleted, told: "available_at",
		release: "UPDATE messenger_messages SET available_at = created_at WHERE available_at > now()",
	},
	{
		file: "tobox", name: "tobox", table: "outbox", quick: "wal",
		ids: serials, keys: "all", subjects: "outbox.order_created|outbox.order_deleted|outbox.order_created",
		headers: map[string]string{contentType: isJSON},
		bodies: `{"data_before":null,"data_after":` + order4711 + `}|{"data_before":` + order4711 + `,"data_after":null}|` +
			`{"data_before":null,"data_after":` + order4712 + `}`,
		finished: deleted, told: "run_at",
	},
	{
		file: "watermill", name: "Watermill", table: "watermill_orders", quick: "wal",
		ids: uuids, keys: "all", subjects: "outbox.orders",
		headers: map[string]string{contentType: isJSON, "name": types, "correlation_id": "c-4711|c-4711|c-4712"},
		bodies:  textBodies,
	},
}
