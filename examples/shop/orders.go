package main

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/exaring/otelpgx"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"go.opentelemetry.io/otel/trace"
)

// A database whose machine has died does not answer at all, so each request has a limit.
const queryTimeout = 30 * time.Second

const schema = `create table if not exists orders (
	id bigint generated always as identity primary key,
	item text not null
)`

// orders keeps the shop's orders in PostgreSQL.
type orders struct{ pool *pgxpool.Pool }

// openOrders takes all settings from the PG* variables. It connects at the first query.
func openOrders(ctx context.Context) orders {
	config := must(pgxpool.ParseConfig(""))
	config.ConnConfig.ConnectTimeout = queryTimeout
	config.ConnConfig.Tracer = otelpgx.NewTracer(otelpgx.WithDisableAcquireTracer())
	return orders{must(pgxpool.NewWithConfig(ctx, config))}
}

// migrate waits for the database, which may start at the same time.
func (o orders) migrate(ctx context.Context) error {
	for err := o.pool.Ping(ctx); err != nil && ctx.Err() == nil; err = o.pool.Ping(ctx) {
		logger.WarnContext(ctx, "The database does not answer yet.", "error", err)
		time.Sleep(2 * time.Second)
	}
	_, err := o.pool.Exec(ctx, schema)
	return err
}

// place answers with the status 201 only after PostgreSQL has committed the order.
func (o orders) place(response http.ResponseWriter, request *http.Request) {
	item := request.PostFormValue("item")
	if item == "" || len(item) > 100 {
		http.Error(response, "Name an item with 1 to 100 bytes.", http.StatusBadRequest)
		return
	}
	query := "insert into orders (item) values ($1) returning id"
	if fault == "sql" {
		query = "insert into orders (item, price) values ($1, 10) returning id"
	}
	ctx, cancel := context.WithTimeout(request.Context(), queryTimeout)
	defer cancel()
	var id int64
	if err := o.pool.QueryRow(ctx, query, item).Scan(&id); err != nil {
		fail(response, request, "The order was not saved.", err)
		return
	}
	response.WriteHeader(http.StatusCreated)
	fmt.Fprintf(response, "order %d by %s in trace %s\n", id, hostName(), trace.SpanContextFromContext(ctx).TraceID())
}

func (o orders) list(response http.ResponseWriter, request *http.Request) {
	ctx, cancel := context.WithTimeout(request.Context(), queryTimeout)
	defer cancel()
	// CollectRows also returns the error of the query.
	rows, _ := o.pool.Query(ctx, "select id || ' ' || item from orders order by id desc limit 20")
	lines, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		fail(response, request, "The orders cannot be read.", err)
		return
	}
	for _, line := range lines {
		fmt.Fprintln(response, line)
	}
}

func fail(response http.ResponseWriter, request *http.Request, message string, cause error) {
	logger.ErrorContext(request.Context(), message, "error", cause)
	http.Error(response, message, http.StatusInternalServerError)
}
