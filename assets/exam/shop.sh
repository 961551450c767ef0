#!/bin/sh
# The sample application for the lessons: ten orders a second, over the connection string in $1.
# Like a pool, psql keeps its connection until the server closes it. The loop then reconnects.
command -v "${PSQL:=psql}" >/dev/null || { echo "psql is missing: install postgresql-client, or start replab with --runtime process"; exit 1; }

orders() {
    echo "CREATE TABLE IF NOT EXISTS shop_orders (item text);"
    order=0
    while echo "INSERT INTO shop_orders VALUES ('tea $round.$order');"; do
        order=$((order + 1))
        sleep 0.1
    done
}

round=0
while :; do
    round=$((round + 1))
    orders 2>/dev/null | "$PSQL" -Xw "$1"
    sleep 0.1
done
