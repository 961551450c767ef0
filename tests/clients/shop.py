"""A shop with two writers and a reader: shop.py libpq|unprepared|sqlalchemy|pool URL [pre-ping]."""

import os
import sys
import threading
import time
import uuid

import psycopg

client, url, *options = sys.argv[1:]


def libpq(url, **options):
    own = threading.local()

    def run(sql, values):
        if not hasattr(own, "connection") or own.connection.closed:
            own.connection = psycopg.connect(url, autocommit=True, **options)
        own.connection.execute(sql, values)

    return run


def unprepared(url):
    """PgBouncer before 1.21 doesn't carry prepared statements from one transaction to the next."""
    return libpq(url, prepare_threshold=None)


def sqlalchemy(url):
    from sqlalchemy import create_engine

    engine = create_engine(url.replace("postgresql:", "postgresql+psycopg:"), pool_pre_ping="pre-ping" in options)

    def run(sql, values):
        with engine.begin() as connection:
            connection.exec_driver_sql(sql, values)

    return run


def pool(url):
    from psycopg_pool import ConnectionPool

    connections = ConnectionPool(url, min_size=2, check=ConnectionPool.check_connection, open=True)

    def run(sql, values):
        with connections.connection() as connection:
            connection.execute(sql, values)

    return run


def work(run, sql):
    order = uuid.uuid4()
    while True:
        try:
            run(sql, (str(order),))
            order = uuid.uuid4()
        except Exception as error:
            print(error, flush=True)
        time.sleep(0.2)


connect = {"libpq": libpq, "unprepared": unprepared, "sqlalchemy": sqlalchemy, "pool": pool}[client]
writes = connect(os.path.expandvars(url))
for _ in range(2):
    threading.Thread(target=work, args=(writes, "INSERT INTO orders VALUES (%s) ON CONFLICT DO NOTHING")).start()
work(connect(f"postgresql://{os.environ['REPLAB_STANDBY']}/lab"), "SELECT id FROM orders WHERE id = %s")
