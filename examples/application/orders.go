// Package shop places an order with each of four database libraries. The order and its event are committed together, or not at all.
package shop

import (
	"context"

	"example.com/shop/queries"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jmoiron/sqlx"
	"github.com/uptrace/bun"
	"gorm.io/gorm"

	"github.com/tidegate-cdc/tidegate/outbox"
)

// Order is a row of the table orders.
type Order struct {
	ID    string
	Total int64
}

func placed(o Order) outbox.Event {
	return outbox.Event{AggregateType: "order", AggregateID: o.ID, Type: "OrderPlaced", Payload: map[string]int64{"total": o.Total}}
}

// PlaceWithGORM passes the *gorm.DB of the transaction. That of a hook such as AfterCreate works too.
func PlaceWithGORM(ctx context.Context, db *gorm.DB, o Order) error {
	return db.WithContext(ctx).Transaction(func(tx *gorm.DB) error {
		if err := tx.Create(&o).Error; err != nil {
			return err
		}
		return outbox.Write(ctx, tx, placed(o))
	})
}

// PlaceWithSqlx passes the *sqlx.Tx.
func PlaceWithSqlx(ctx context.Context, db *sqlx.DB, o Order) error {
	tx, err := db.BeginTxx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()
	if _, err := tx.NamedExecContext(ctx, "INSERT INTO orders VALUES (:id, :total)", o); err != nil {
		return err
	}
	if err := outbox.Write(ctx, tx, placed(o)); err != nil {
		return err
	}
	return tx.Commit()
}

// PlaceWithBun passes the bun.Tx.
func PlaceWithBun(ctx context.Context, db *bun.DB, o Order) error {
	return db.RunInTx(ctx, nil, func(ctx context.Context, tx bun.Tx) error {
		if _, err := tx.NewInsert().Model(&o).Exec(ctx); err != nil {
			return err
		}
		return outbox.Write(ctx, tx, placed(o))
	})
}

// PlaceWithSqlc passes the transaction that the generated queries use.
func PlaceWithSqlc(ctx context.Context, pool *pgxpool.Pool, o Order) error {
	return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
		if err := queries.New(tx).CreateOrder(ctx, queries.CreateOrderParams(o)); err != nil {
			return err
		}
		return outbox.Write(ctx, tx, placed(o))
	})
}
