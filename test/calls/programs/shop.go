// A server with pgx, go-sql-driver and go-redis, which speaks RESP3.
package main

import (
	"context"
	"database/sql"
	"fmt"
	"net"
	"net/http"
	"os"
	"path"
	"strconv"

	_ "github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/redis/go-redis/v9"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	ctx, secret, password := context.Background(), os.Getenv("SECRET"), os.Getenv("PASSWORD")
	os.Setenv("PGPASSWORD", password)
	postgres := must(pgxpool.New(ctx, "host=127.0.0.1 user=shop dbname=postgres port="+os.Getenv("POSTGRES")))
	maria := must(sql.Open("mysql", "shop:"+password+"@tcp(127.0.0.1:"+os.Getenv("MARIADB")+")/shop"))
	cache := redis.NewClient(&redis.Options{Addr: "127.0.0.1:" + os.Getenv("REDIS"), Password: password})
	listener := must(net.Listen("tcp", "127.0.0.1:"+os.Getenv("PORT")))
	fmt.Println("ready")
	panic(http.Serve(listener, http.HandlerFunc(func(response http.ResponseWriter, request *http.Request) {
		id := must(strconv.Atoi(path.Base(request.URL.Path)))
		must(postgres.Exec(ctx, "SELECT name FROM go WHERE id = $1 OR name = $2", id, secret))
		batch := &pgx.Batch{}
		batch.Queue("UPDATE go SET name = $1 WHERE id = 2", secret)
		batch.Queue("SELECT count(*) FROM go")
		must(0, postgres.SendBatch(ctx, batch).Close())
		must(postgres.CopyFrom(ctx, pgx.Identifier{"notes"}, []string{"text"}, pgx.CopyFromRows([][]any{{secret}})))
		must(maria.Query("SELECT name FROM go WHERE id = ? OR name = ?", id, secret)).Close()
		must(cache.HSet(ctx, "hash"+secret, secret, secret).Result())
		must(cache.HGetAll(ctx, "hash"+secret).Result())
		if id == 0 {
			if _, err := postgres.Exec(ctx, "INSERT INTO go VALUES (1, $1)", secret); err != nil {
				response.WriteHeader(500)
			}
		}
		fmt.Fprint(response, secret)
	})))
}
