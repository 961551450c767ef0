// A shop with two writers and a reader on pgxpool: shop URL [DURATION]. The duration is the deadline of each statement's context.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/jackc/pgx/v4/pgxpool"
)

const insert = "INSERT INTO orders VALUES ($1) ON CONFLICT DO NOTHING"

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func pool(url string) *pgxpool.Pool {
	config := must(pgxpool.ParseConfig(os.ExpandEnv(url)))
	config.MaxConns = 2
	return must(pgxpool.ConnectConfig(context.Background(), config))
}

func work(pool *pgxpool.Pool, name string, sql string) {
	limit := time.Hour
	if len(os.Args) > 2 {
		limit = must(time.ParseDuration(os.Args[2]))
	}
	for order := 0; ; time.Sleep(200 * time.Millisecond) {
		deadline, cancel := context.WithTimeout(context.Background(), limit)
		if _, err := pool.Exec(deadline, sql, fmt.Sprint(name, order)); err != nil {
			fmt.Println(err)
		} else {
			order++
		}
		cancel()
	}
}

func main() {
	writes := pool(os.Args[1])
	go work(writes, "a", insert)
	go work(writes, "b", insert)
	work(pool("postgresql://$REPLAB_STANDBY/lab"), "a", "SELECT id FROM orders WHERE id = $1")
}
