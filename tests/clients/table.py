#!/usr/bin/env python3
"""Examines real drivers and pools, and prints the table of docs/exam.md: table.py REPLAB [EXAMS_AT_ONCE].

It installs the clients into target/tmp/clients, and leaves each report there. It needs cargo, a JDK, Python's venv, and Debian's apt-get.
"""

import json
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
    ("deadpool", "writable, and the program drops a connection that is silent for 3 s", ["debug/shop", WRITABLE, "3"]),
]


def run(*words):
    subprocess.run(words, cwd=WORK, check=True, stdout=sys.stderr)


def install():
    WORK.mkdir(parents=True, exist_ok=True)
    run(sys.executable, "-m", "venv", "venv")
    run("venv/bin/pip", "install", "psycopg[binary,pool]", "sqlalchemy")
    run("apt-get", "download", "libhikaricp-java", "libpostgresql-jdbc-java", "libslf4j-java")
    for package in WORK.glob("*.deb"):
        run("dpkg", "-x", package, ".")
    run("javac", "-cp", JARS, "-d", ".", HERE / "Shop.java")
    run("cargo", "build", "--manifest-path", HERE / "deadpool/Cargo.toml", "--target-dir", ".")


def examine(number):
    client, settings, program = CLIENTS[number]
    words = [REPLAB, "exam", "--runtime", "process", "--schema", HERE / "schema.sql", "--json", "--report", f"{number}.json", "--"]
    report = json.loads(subprocess.run(words + program, cwd=WORK, stdout=subprocess.PIPE).stdout)
    if report["error"]:
        sys.exit(f"{client}, {settings}: {report['error']}")
    cells = {one["trial"]: f"{one['recovered_ms'] / 1000:.1f}" if one["grade"] == "passed" else f"**{one['grade']}**" for one in report["trials"]}
    return [client, settings] + [cells[trial] for trial in TRIALS]


install()
print("| client | settings | " + " | ".join(TRIALS) + " |\n" + "|---" * (2 + len(TRIALS)) + "|")
with ThreadPoolExecutor(int(sys.argv[2]) if sys.argv[2:] else 2) as exams:
    for row in exams.map(examine, range(len(CLIENTS))):
        print("| " + " | ".join(row) + " |", flush=True)
