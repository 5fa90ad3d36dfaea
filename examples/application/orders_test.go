package shop_test

import (
	"context"
	"database/sql"
	"os"
	"strings"
	"testing"

	"example.com/shop"
	"github.com/golang-migrate/migrate/v4"
	_ "github.com/golang-migrate/migrate/v4/database/pgx/v5"
	_ "github.com/golang-migrate/migrate/v4/source/file"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jmoiron/sqlx"
	"github.com/pressly/goose/v3"
	"github.com/uptrace/bun"
	"github.com/uptrace/bun/dialect/pgdialect"
	"github.com/uptrace/bun/driver/pgdriver"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"

	"github.com/tidegate-cdc/tidegate/outbox"
)

func withGoose(t *testing.T, s *system) {
	must(must(goose.NewProvider(goose.DialectPostgres, s.db, os.DirFS("migrations"))).Up(t.Context()))
}

func withGolangMigrate(_ *testing.T, s *system) {
	m := must(migrate.New("file://migrations", "pgx5"+s.url[strings.Index(s.url, ":"):]))
	defer m.Close()
	must(0, m.Up())
}

func (s *system) gorm(prepared bool) *gorm.DB {
	return must(gorm.Open(postgres.New(postgres.Config{Conn: s.db}), &gorm.Config{PrepareStmt: prepared}))
}

var libraries = map[string]func(context.Context, *system, shop.Order) error{
	"GORM": func(ctx context.Context, s *system, o shop.Order) error {
		return shop.PlaceWithGORM(ctx, s.gorm(false), o)
	},
	"sqlx": func(ctx context.Context, s *system, o shop.Order) error {
		return shop.PlaceWithSqlx(ctx, sqlx.NewDb(s.db, "pgx"), o)
	},
	"Bun": func(ctx context.Context, s *system, o shop.Order) error {
		db := bun.NewDB(sql.OpenDB(pgdriver.NewConnector(pgdriver.WithDSN(s.url))), pgdialect.New())
		defer db.Close()
		return shop.PlaceWithBun(ctx, db, o)
	},
	"sqlc": func(ctx context.Context, s *system, o shop.Order) error {
		pool := must(pgxpool.New(ctx, s.url))
		defer pool.Close()
		return shop.PlaceWithSqlc(ctx, pool, o)
	},
}

func TestAnOrderIsAnnounced(t *testing.T) {
	for library, place := range libraries {
		for kind, tool := range map[string]func(*testing.T, *system){"poll": withGoose, "wal": withGolangMigrate} {
			t.Run(library+"/"+kind, func(t *testing.T) {
				t.Parallel()
				s := start(t, kind, tool)
				must(0, place(t.Context(), s, shop.Order{ID: "it's?$2", Total: 4999}))
				if got := s.next(t); got != `outbox.order.it's?$2 {"total": 4999}` {
					t.Error(got)
				}
			})
		}
	}
}

func TestOnlyCommittedOrdersAreAnnounced(t *testing.T) {
	t.Parallel()
	s := start(t, "poll", withGoose)
	db := s.gorm(true)
	if err := outbox.Write(t.Context(), db, outbox.Event{AggregateType: "order", AggregateID: "1", Type: "OrderPlaced"}); err == nil {
		t.Error("an event was written outside a transaction")
	}
	tx := db.Begin()
	must(0, shop.PlaceWithGORM(t.Context(), tx, shop.Order{ID: "1", Total: 1}))
	must(0, tx.Rollback().Error)
	must(0, shop.PlaceWithGORM(t.Context(), db, shop.Order{ID: "1", Total: 2}))
	if got := s.next(t); got != `outbox.order.1 {"total": 2}` { // an aggregate's events keep their order, so no other can follow
		t.Error(got)
	}
}
