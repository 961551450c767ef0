#!/usr/bin/env python3
"""Examines real drivers and pools, and prints the table of docs/applications/exam.md: table.py REPLAB [EXAMS_AT_ONCE [CLIENT...]].

It installs the clients into target/tmp/clients, and leaves each report there. It needs cargo, a JDK, Node.js, Python's venv, and Debian's apt-get.
"""

import json
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

HERE = Path(__file__).resolve().parent
WORK = HERE.parents[1] / "target/tmp/clients"
REPLAB = Path(sys.argv[1]).resolve()
TRIALS = ["crash", "frozen", "switchover", "cut", "outage", "full", "promotion", "restart"]

PYTHON = ["venv/bin/python", HERE / "shop.py"]
JARS = ":".join(["."] + [f"usr/share/java/{name}.jar" for name in ["HikariCP", "postgresql", "slf4j-api", "slf4j-nop"]])
JAVA = ["java", "-cp", JARS, "Shop"]
ASYNCPG = ["venv/bin/python", HERE / "shop_asyncpg.py"]
DJANGO = ["venv/bin/python", HERE / "shop_django.py"]
NODE = ["env", f"NODE_PATH={WORK}/usr/share/nodejs", "node", HERE / "shop.js"]
BOUNCER = "server_lifetime=5 server_login_retry=1 server_connect_timeout=2 query_timeout=3"
HOSTS = "postgresql://$REPLAB_HOSTS/lab"
WRITABLE = "target_session_attrs=read-write"
TIMEOUTS = "connect_timeout=2&tcp_user_timeout=3000&keepalives_idle=1&keepalives_interval=1"
CLIENTS = [
    ("libpq by psycopg", "all hosts", PYTHON + ["libpq", HOSTS]),
    ("libpq by psycopg", "all hosts, writable", PYTHON + ["libpq", f"{HOSTS}?{WRITABLE}"]),
    ("libpq by psycopg", "all hosts, writable, timeouts", PYTHON + ["libpq", f"{HOSTS}?{WRITABLE}&{TIMEOUTS}"]),
    ("SQLAlchemy", "defaults", PYTHON + ["sqlalchemy", "$DATABASE_URL"]),
    ("SQLAlchemy", "`pool_pre_ping`", PYTHON + ["sqlalchemy", "$DATABASE_URL", "pre-ping"]),
    ("SQLAlchemy", "`pool_pre_ping`, writable, timeouts", PYTHON + ["sqlalchemy", f"$DATABASE_URL?{WRITABLE}&{TIMEOUTS}", "pre-ping"]),
    ("psycopg_pool", "`check`", PYTHON + ["pool", "$DATABASE_URL"]),
    ("psycopg_pool", "`check`, all hosts, writable, timeouts", PYTHON + ["pool", f"{HOSTS}?{WRITABLE}&{TIMEOUTS}"]),
    ("HikariCP", "defaults", JAVA + ["REPLAB_PRIMARY", ""]),
    ("HikariCP", "all hosts, `targetServerType=primary`, `socketTimeout=3`, `connectTimeout=2`",
     JAVA + ["REPLAB_HOSTS", "targetServerType=primary&socketTimeout=3&connectTimeout=2"]),
    ("deadpool", "defaults", ["debug/shop", ""]),
    ("deadpool", "writable, and the application drops a connection that is silent for 3 s", ["debug/shop", WRITABLE, "3"]),
    ("asyncpg", "defaults", ASYNCPG + ["$DATABASE_URL"]),
    ("asyncpg", "all hosts, writable, `command_timeout=3`, `timeout=3`", ASYNCPG + [f"{HOSTS}?{WRITABLE}", "3"]),
    ("Django", "defaults", DJANGO + ["0"]),
    ("Django", "`CONN_MAX_AGE=600`, `CONN_HEALTH_CHECKS`", DJANGO + ["600"]),
    ("Django", "the same, writable, timeouts", DJANGO + ["600", f"{WRITABLE}&{TIMEOUTS}"]),
    ("node-postgres", "defaults", NODE),
    ("node-postgres", "`query_timeout` and `connectionTimeoutMillis` of 3 s", NODE + ["3"]),
    ("pgx", "defaults", ["./shop-pgx", "$DATABASE_URL"]),
    ("pgx", "all hosts, writable, `connect_timeout=2`, a context deadline of 3 s", ["./shop-pgx", f"{HOSTS}?{WRITABLE}&connect_timeout=2", "3s"]),
    ("PgBouncer", "defaults", [HERE / "pgbouncer.sh", ""] + PYTHON + ["unprepared", "$DATABASE_URL"]),
    ("PgBouncer", f"`{BOUNCER}`", [HERE / "pgbouncer.sh", BOUNCER] + PYTHON + ["unprepared", "$DATABASE_URL"]),
]


def run(*words, **variables):
    subprocess.run(words, cwd=WORK, check=True, stdout=sys.stderr, env=os.environ | variables)


def is_selected(client):
    return client in sys.argv[3:] or not sys.argv[3:]


def install():
    WORK.mkdir(parents=True, exist_ok=True)
    run(sys.executable, "-m", "venv", "venv")
    run("venv/bin/pip", "install", "psycopg[binary,pool]", "sqlalchemy", "asyncpg", "django")
    run(HERE / "unpack.sh", ".", "libhikaricp-java", "libpostgresql-jdbc-java", "libslf4j-java", "pgbouncer", "node-pg", "golang-go", "golang-github-jackc-pgx-v4-dev")
    go = next(WORK.glob("usr/lib/go-*/bin/go"), "go")
    run(go, "build", "-o", "shop-pgx", HERE / "shop.go", GO111MODULE="off", CGO_ENABLED="0", GOPATH=f"{WORK}/usr/share/gocode", GOCACHE=f"{WORK}/go-cache")
    run("javac", "-cp", JARS, "-d", ".", HERE / "Shop.java")
    if is_selected("deadpool"):
        run("cargo", "build", "--manifest-path", HERE / "deadpool/Cargo.toml", "--target-dir", ".")


def examine(number):
    client, settings, program = CLIENTS[number]
    words = [REPLAB, "exam", "--runtime", "process", "--schema", HERE / "schema.sql", "--start", "90s", "--json", "--report", f"{number}.json", "--"]
    report = json.loads(subprocess.run(words + program, cwd=WORK, stdout=subprocess.PIPE).stdout)
    if report["error"]:
        return [client, settings, "**not examined**: " + " ".join(report["error"].split())]
    return [client, settings] + summarise(report["trials"])


def summarise(trials):
    """Returns two cells: the trials that didn't pass, and the longest recovery time of those that did."""
    by_name = {one["trial"]: one for one in trials}
    not_passed = []
    slowest_ms = None
    for name in TRIALS:
        trial = by_name[name]
        if trial["grade"] == "passed":
            slowest_ms = max(slowest_ms or 0, trial["recovered_ms"])
        elif trial["grade"] == "failed":
            not_passed.append(name)
        else:
            not_passed.append(f"{name} ({trial['grade']})")
    return [", ".join(not_passed) or "none", "" if slowest_ms is None else f"{slowest_ms / 1000:.1f}"]


install()
print("| client | settings | failed trials | recovery (s) |\n|---|---|---|---|")
with ThreadPoolExecutor(int(sys.argv[2]) if sys.argv[2:] else 2) as exams:
    for row in exams.map(examine, [number for number, (client, *_) in enumerate(CLIENTS) if is_selected(client)]):
        print("| " + " | ".join(row) + " |", flush=True)
