//! A typed password reaches its server, and nothing else.

use std::fs;
use std::io::Read as _;

use flate2::read::MultiGzDecoder;
use rustix::process::Signal;

use super::share::Shared;
use crate::support::background::BackgroundLab;
use crate::support::env::{Backend, TestEnv};

/// Every password has this in it.
const MARK: &str = "zq7x";

/// Commands that give the role `app` a password, and that password.
const NEW_PASSWORDS: [(&str, &str); 8] = [
    ("sql p ALTER ROLE app PASSWORD 'a-zq7x'", "a-zq7x"),
    ("sql p alter user app with encrypted password 'b''s zq7x'", "b's zq7x"),
    (r"sql p ALTER ROLE app PASSWORD E'c\x2dzq7x'", "c-zq7x"),
    (r"sql p ALTER ROLE app PASSWORD /* new */ U&'d\002dzq7x'", "d-zq7x"),
    ("sql p:one ALTER ROLE app PASSWORD $pw$e'zq7x$pw$", "e'zq7x"),
    ("sql p ALTER ROLE app PASSWORD 'f-'\n'zq7x'", "f-zq7x"),
    (
        "sql p DO $$ BEGIN EXECUTE 'ALTER ROLE app PASSWORD ''g-zq7x'' '; END $$",
        "g-zq7x",
    ),
    (r#"shell p psql -c "ALTER ROLE app PASSWORD 'h-zq7x'""#, "h-zq7x"),
];

/// Commands that use a password or echo one, and whether they succeed.
const OTHER_USES: [(&str, bool); 12] = [
    (
        "shell p PGPASSWORD=h-zq7x psql -U app -d postgres -h 127.0.0.1 -c 'SELECT 1'",
        true,
    ),
    (
        "shell p psql postgresql://app:h%2Dzq7x@127.0.0.1/postgres -c 'SELECT 1'",
        true,
    ),
    (
        "shell p psql 'host=127.0.0.1 dbname=postgres user=app password=i-zq7x'",
        false,
    ),
    ("shell p echo '*:*:*:app:j zq7x' >> ~/.pgpass; tail -1 ~/.pgpass", true),
    (
        "sql p CREATE SUBSCRIPTION s CONNECTION 'password=''k zq7x'' ' PUBLICATION x WITH (connect = false)",
        true,
    ),
    ("sql p SELECT subconninfo FROM pg_subscription", true),
    ("watch SELECT 'password=a-zq7x'", true),
    ("sql p SELECT 'password=a-zq7x'::int", false),
    ("sql p ALTER ROLE app PASSWORD \"l-zq7x\"", false),
    ("set primary_conninfo 'host=p password=m-zq7x' on p", true),
    (
        "file p postgresql.conf primary_conninfo = 'host=p password=n-zq7x'",
        true,
    ),
    ("sql p SELECT current_setting('primary_conninfo'), 'the end'", true),
];

#[lab_test(ci)]
fn typed_passwords_reach_only_their_server() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let mut outputs = Vec::new();
    let mut run = |words: &[&str]| {
        let output = env.replab(words).current_dir(env.path()).output().unwrap();
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        outputs.push((words.join(" "), printed.clone()));
        (output.status.success(), printed)
    };

    let options =
        "up --headless --standbys 1 --share 127.0.0.1:0 --record lab.replab --report live.json --report live.html";
    let mut up = env.replab(&options.split(' ').collect::<Vec<_>>());
    up.args(["--set", "archive_command=true https://me:o-zq7x@store"]);
    let mut lab = BackgroundLab::spawn(&env, up.current_dir(env.path()));
    assert!(run(&["do", "sql p CREATE ROLE app LOGIN"]).0);

    // An interactive shell doesn't pass the model, so it shows what the server really has.
    let on_server = |script: &str, argument: &str| {
        let mut shell = env.replab(&["shell", "p", "--", "sh", "-c", script, argument]);
        shell.output().unwrap().status.success()
    };
    for (command, password) in NEW_PASSWORDS {
        let (has_succeeded, printed) = run(&["do", command]);
        assert!(has_succeeded, "{command}: {printed}");
        let log_in = "PGPASSWORD=$0 psql -w -U app -d postgres -h 127.0.0.1 -c 'SELECT 1'";
        assert!(on_server(log_in, password) && !on_server(log_in, "wrong"), "{command}");
    }
    for (command, succeeds) in OTHER_USES {
        let (has_succeeded, printed) = run(&["do", command]);
        assert_eq!(has_succeeded, succeeds, "{command}: {printed}");
    }
    for password in ["m-zq7x", "n-zq7x", "o-zq7x"] {
        assert!(
            on_server("grep -rq --include='*.conf' $0 $PGDATA", password),
            "{password}"
        );
    }

    assert!(run(&["do", "sql p SELECT 'all done'"]).0);
    let (_, printed) = run(&["share"]);
    let link = printed
        .split("http://")
        .nth(1)
        .unwrap()
        .split_whitespace()
        .next()
        .unwrap();
    let (address, word) = link.split_once('/').unwrap();
    let viewer = Shared {
        at: address.parse().unwrap(),
        word: word.to_owned(),
    };
    let events = viewer.sent_until("all done");
    lab.terminate(Signal::TERM);

    run(&[
        "export",
        "lab.replab",
        "--cast",
        "--page",
        "--scenario",
        "--size",
        "200x40",
    ]);
    run(&[
        "replay",
        "lab.replab",
        "--headless",
        "--report",
        "r.xml",
        "--report",
        "r.md",
    ]);
    outputs.push(("a viewer".to_owned(), events));
    for file in [
        "lab.cast",
        "lab.html",
        "lab.toml",
        "live.json",
        "live.html",
        "r.xml",
        "r.md",
    ] {
        outputs.push((file.to_owned(), fs::read_to_string(env.path().join(file)).unwrap()));
    }
    let mut recording = String::new();
    let file = fs::File::open(env.path().join("lab.replab")).unwrap();
    MultiGzDecoder::new(file).read_to_string(&mut recording).unwrap();
    assert!(recording.contains("hidden_password_"));
    outputs.push(("the recording".to_owned(), recording));

    for (source, text) in outputs {
        let leak = text.lines().find(|line| line.contains(MARK));
        assert_eq!(leak, None, "{source}");
    }
}

#[lab_test(ci)]
fn data_that_looks_like_a_password_stays_as_it_is() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let recording = env.path().join("lab.replab").display().to_string();
    let mut lab = BackgroundLab::start(&env, &["--standbys", "1", "--record", &recording]);
    let run = |words: &[&str]| String::from_utf8(env.replab(words).output().unwrap().stdout).unwrap();

    run(&["do", "sql p CREATE ROLE app PASSWORD '1234'"]);
    let query = "SELECT 1234 + 0.50, 'user:42:cart:items:count', count(*)";
    let printed = run(&["do", "--quiet", &format!("sql p {query}")]);
    let values: Vec<&str> = printed.lines().last().unwrap().split_whitespace().collect();
    assert_eq!(values, ["1234.50", "user:42:cart:items:count", "1"]);

    lab.terminate(Signal::TERM);
    let scenario = run(&["export", &recording, "--scenario", "-"]);
    assert!(
        scenario.contains(query) && scenario.contains("PASSWORD 'hidden_password_1'"),
        "{scenario}"
    );
}
