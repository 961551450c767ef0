//! Typed passwords are masked in every message, and restored for the servers.

use proptest::prelude::*;
use replab_cluster::command::{Command, CommandOrigin};
use replab_cluster::effect::Effect;
use replab_data::OpId;
use replab_data::action::Action;
use replab_data::nodes::psql::PsqlEvent;
use replab_data::nodes::sample::{LogLine, NodeObservation, Observation};
use replab_data::nodes::sql_result::{Execution, SqlResult};
use replab_data::outcome::{OpOutcome, OpOutput};
use replab_data::passwords::without_passwords;
use replab_lab::messages::{LabConfig, Msg};
use replab_recording::PasswordMask;

use crate::support::lesson_lab::name;

/// Masks a `shell` command, and returns its script. The server must get what was typed.
fn type_in(mask: &mut PasswordMask, text: &str) -> String {
    let mut command: Command = format!("shell p {text}").parse().unwrap();
    let typed = command.shell_script().unwrap().to_owned();
    mask.mask_command(&mut command);
    let masked = command.shell_script().unwrap().to_owned();

    let action = |script| {
        Effect::Run(
            OpId(1),
            Action::Shell {
                node: name("p"),
                script,
            },
        )
    };
    let mut effect = action(masked.clone());
    mask.restore(&mut effect);
    assert_eq!(effect, action(typed));
    masked
}

/// Whether this text is changed as a row, as a program's output, as an error and as a line of the log.
fn echo(mask: &mut PasswordMask, text: &str) -> [bool; 4] {
    let done = |output| {
        let outcome = OpOutcome {
            result: Ok(output),
            steps: Vec::new(),
        };
        Msg::Done(OpId(1), outcome)
    };
    let row = SqlResult {
        columns: vec![text.to_owned()],
        rows: vec![vec![Some(text.to_owned())]],
        ..SqlResult::default()
    };
    let error = SqlResult {
        error: Some(("42601".to_owned(), text.to_owned())),
        ..SqlResult::default()
    };
    let log = NodeObservation::Log(vec![LogLine::new("LOG", text)]);
    [
        done(OpOutput::Sql(row)),
        done(OpOutput::Printed(text.to_owned())),
        Msg::Psql(1, PsqlEvent::Ended(Ok(error), Execution::default())),
        Msg::Observed(Observation::Node(name("p"), log)),
    ]
    .map(|mut msg| mask.mask(&mut msg))
}

#[test]
fn every_form_is_masked_and_keeps_its_syntax() {
    for (before, password, after) in [
        ("CREATE ROLE a PASSWORD '", "x y", "' LOGIN"),
        ("alter user a with encrypted password'", "it''s", "';"),
        ("ALTER ROLE a PASSWORD E'", r"a\tb", "'"),
        ("ALTER ROLE a PASSWORD U&'", r"d\0061t", "'"),
        ("ALTER ROLE a PASSWORD $$", "a'b", "$$ LOGIN"),
        ("ALTER ROLE a PASSWORD $pw$", "a$$b", "$pw$ LOGIN"),
        ("ALTER ROLE a PASSWORD /* new */\n -- really\n'", "abc", "'"),
        ("ALTER ROLE a PASSWORD '", "abc'\n'def", "' LOGIN"),
        ("ALTER ROLE a PASSWORD \"", "a b", "\";"),
        ("ALTER ROLE a PASSWORD ", "abc", ";"),
        ("DO 'BEGIN ALTER ROLE a PASSWORD ''", "abc", "''; END'"),
        (r#"psql -c "ALTER ROLE a PASSWORD \$\$"#, "abc", r#"\$\$""#),
        (r"psql -c 'ALTER ROLE a PASSWORD '\''", "abc", r"'\'''"),
        ("OPTIONS (user 'a', \"password\" '", "abc", "')"),
        ("CONNECTION 'host=a password=", "a;b&c", "' PUBLICATION p"),
        ("CONNECTION 'host=a password = ''", "a b", "'' port=1'"),
        ("CONNECTION $$host=a sslpassword=", r"a\ b", "$$"),
        ("dblink('password=", "abc", "','SELECT 1')"),
        ("psql 'postgresql://a:", "p%40s@s", "@host/db'"),
        ("psql postgres://host/db?password=", "abc", "&user=a"),
        ("PGPASSWORD=", "abc", " psql"),
        ("export PGPASSWORD=", "abc", ";psql"),
        ("PGPASSWORD='", r#"a'"'"'b"#, "' psql"),
        ("ALTER ROLE a PASSWORD E'", r"a\'b", "' LOGIN"),
        ("ALTER ROLE a PASSWORD '", r"ab\", "' LOGIN"),
        ("/* it's new */ CREATE  ROLE a PASSWORD'", "abc", "'"),
        ("ALTER USER a SET PASSWORD TO '", "abc", "'"),
        ("ALTER USER a PASSWORD ", "‘abc’", ";"),
        (r"EXECUTE E'CREATE ROLE a PASSWORD \'", "abc", r"\''"),
        (r"CONNECTION E'host=a password=\'", "a b", r"\''"),
        ("CONNECTION $c$host=a password=", "abc", "$c$"),
        ("CONNECTION 'postgresql://a:", "two words", "@host/db'"),
        ("echo 'db:5432:my db:ada@example.com:", "abc", "'"),
        ("echo db:5432:db:ada:", "xyz", ">>file"),
        ("export PGPASSWORD=\"", "a b", "\"; psql"),
        ("CREATE USER a IDENTIFIED BY '", "abc", "';"),
        ("CREATE ROLE a LOGIN PASWORD '", "abc", "';"),
        ("ALTER ROLE a PASSOWRD '", "abc", "';"),
        ("SELECT 'server=a;pwd=", "abc", "'"),
        (r#"SELECT '{"user": "a", "password": ""#, "a b", r#""}'::json"#),
        (
            "EXECUTE format('ALTER ROLE %I PASSWORD %L', lower('a,b'), '",
            "abc",
            "')",
        ),
        ("EXECUTE format('ALTER ROLE a PASSWORD ''%s''', '", "abc", "')"),
        ("CONNECTION 'host=a scram_client_key=", "q83v+/8=", " port=1'"),
        ("OPTIONS (scram_server_key '", "q83v+/8=", "')"),
        ("SELECT '", "SCRAM-SHA-256$4096:c2FsdA==$a2V5:b3RoZXI=", "'"),
        ("psql 'host = a password = ", "abc", " port = 1'"),
        ("cat >> ~/.pgpass <<END\n*:*:*:a:", "two words", "\nEND"),
        ("echo db:6543:db:a:", "xyz", " >> ~/.pgpass"),
        ("echo '*:*:*:a:", "a b:c", "' >> ~/.pgpass"),
        ("echo localhost:5432:db:a:", "abc", " >> ~/.pgpass"),
    ] {
        let masked = type_in(&mut PasswordMask::default(), &format!("{before}{password}{after}"));
        assert_eq!(masked, format!("{before}hidden_password_1{after}"));
    }
}

#[test]
fn texts_without_a_password_stay_as_they_are() {
    for text in [
        "ALTER ROLE a PASSWORD NULL",
        "ALTER ROLE a PASSWORD '';",
        "SET password_encryption = 'md5'",
        "SELECT 'wrong password', 'x'",
        "SELECT password FROM users",
        "UPDATE users SET password = NULL, old_password=crypt(a, b)",
        "UPDATE users SET a=1,password=NULL",
        "SELECT 1 FROM u JOIN v ON (u.password = v.password)",
        "CREATE ROLE a; CREATE TABLE t (id int, password text)",
        "SELECT 'http://host:8080/a@b'",
        "password authentication failed for user \"a\"",
        "User \"a\" has no password assigned.",
        "psql postgresql://a@host:5432/db",
        "psql host=2001:4860:abcd:ef:1 at 12:30:45",
        "SELECT 'user:42:cart:items:count'",
        "SELECT 'user:*:cart:items:count'",
        "INSERT INTO help VALUES ('Forgot password = click here'), ('Your password=your problem')",
        "PWD=/home/ada; cd $(pwd)",
        "CREATE ROLE a VALID UNTIL '2030-01-01'",
        "SELECT left(rolpassword, 14) = 'SCRAM-SHA-256$'",
        "SELECT '1'::text::int::text::int",
    ] {
        assert_eq!(without_passwords(text), text);
    }
}

#[test]
fn an_echo_is_masked_but_a_value_that_equals_a_password_is_not() {
    const NOWHERE: [bool; 4] = [false; 4];
    const IN_MESSAGES: [bool; 4] = [false, false, true, true];
    const EVERYWHERE: [bool; 4] = [true; 4];
    for (password, text, changes) in [
        ("hunter2", "hunter2 is wrong", IN_MESSAGES),
        ("hunter2", "hunter22", NOWHERE),
        ("it''s-mine", "it's-mine!", IN_MESSAGES),
        ("p%40ssword", "p@ssword is wrong", IN_MESSAGES),
        ("1234", "1234.50", NOWHERE),
        ("123456", "Key (id)=(123456) already exists at 12:00:00.123456", NOWHERE),
        ("1234", "syntax error at or near \"'1234'\"", EVERYWHERE),
        ("1234", "ERROR: no\nLINE 1: ...ORD '1234' LOGN", EVERYWHERE),
        ("admin", "role \"admin\" does not exist", NOWHERE),
        ("recovery", "consistent recovery state", NOWHERE),
        ("shop_1", "role \"shop_1\"", NOWHERE),
        ("orders2", "relation \"orders2\" exists", NOWHERE),
        ("1234", "host=p password=other", EVERYWHERE),
        ("1234", "user:42:cart:items:count", NOWHERE),
    ] {
        let mut mask = PasswordMask::default();
        type_in(&mut mask, "CREATE TABLE orders2 ()");
        type_in(&mut mask, &format!("CREATE ROLE shop_1 PASSWORD '{password}'"));
        assert_eq!(echo(&mut mask, text), changes, "{password} in {text}");
    }
}

#[test]
fn later_sql_keeps_what_happens_to_equal_a_password() {
    for password in ["1234", "admin", "test_2027"] {
        let mut mask = PasswordMask::default();
        let sent = |text: String| Msg::Psql(1, PsqlEvent::Sent(text));
        assert!(mask.mask(&mut sent(format!("ALTER ROLE a PASSWORD '{password}'"))));
        assert!(!mask.mask(&mut sent(format!("SELECT {password}, '{password}'"))));
        assert_eq!(echo(&mut mask, &format!("at or near \"{password}\"")), [false; 4]);
    }
}

#[test]
fn the_labs_own_passwords_are_masked_wherever_they_are() {
    let mut mask = PasswordMask::with_lab_passwords(vec!["9f3a77c1e0".to_owned()]);
    assert_eq!(echo(&mut mask, "9f3a77c1e0"), [true; 4]);
    assert_eq!(type_in(&mut mask, "echo 9f3a77c1e0"), "echo hidden_password_1");
}

#[test]
fn a_lesson_keeps_its_own_passwords_and_never_gets_a_typed_one() {
    let lesson = r#"
        title = "T"
        summary = "S"
        step = [{ sql = "CREATE ROLE a PASSWORD 'secret'", on = "p" }, { sql = "SELECT 'hidden_password_1'", on = "p" }]
    "#;
    let mut open = Msg::Open(Box::new(LabConfig {
        script: Some(replab_scenario::parse("t", lesson).unwrap().script),
        ..LabConfig::default()
    }));
    let mut mask = PasswordMask::default();
    assert!(!mask.mask(&mut open));

    assert_eq!(type_in(&mut mask, "PGPASSWORD=secret psql"), "PGPASSWORD=secret psql");
    assert_eq!(
        type_in(&mut mask, "PGPASSWORD=mine psql"),
        "PGPASSWORD=hidden_password_2 psql"
    );
    type_in(&mut mask, "echo hidden_password_1");
}

#[test]
fn every_command_with_free_text_is_masked_and_can_be_read_again() {
    for text in [
        "sql p:one ALTER ROLE a PASSWORD 'madeup1'",
        "ddl ALTER ROLE a PASSWORD 'madeup1'",
        "watch SELECT dblink('password=madeup1', 'SELECT 1')",
        "set primary_conninfo 'host=p password=madeup1' on s1",
        "file s1 postgresql.conf primary_conninfo = 'host=p password=madeup1'",
        "file s1 postgresql.conf primary_conninfo = 'host=p password=\"madeup1'",
        "exam crash host=p password=madeup1",
    ] {
        let mut msg = Msg::Command(text.parse().unwrap(), CommandOrigin::User);
        assert!(PasswordMask::default().mask(&mut msg));
        let recorded = serde_json::to_string(&msg).unwrap();
        assert!(!recorded.contains("madeup1"), "{recorded}");
        assert_eq!(serde_json::from_str::<Msg>(&recorded).unwrap(), msg);
    }
}

proptest! {
    #[test]
    fn the_server_gets_what_was_typed(
        texts in prop::collection::vec(r#"x(password|PASSWORD | |=|'|''|"|\$\$|\\|://|:|@|\*|abcd|hidden|create role |e|pg|;|:1:a:b:|_1|1|ü|\n){0,14}"#, 1..4)
    ) {
        let mut mask = PasswordMask::default();
        for text in texts {
            type_in(&mut mask, &text);
        }
    }
}
