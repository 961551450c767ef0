//! Other container engines: Debian's newest Docker and Podman, and an old Podman, each run for the test alone.

use std::process::Output;

use crate::support::engines::{self, run};
use crate::support::env::{Backend, TestEnv};

/// Plays these lessons one after the other and says how each ended.
const PLAY: &str = r#"for lesson in $LESSONS; do
    "$0" play "$lesson" --headless --runtime docker --image replab/postgres:18 2>&1 | cat
    echo "lesson $lesson ended with ${PIPESTATUS[0]}"
done
echo "left: $(docker ps -aq | wc -l) containers""#;

fn play(engine: &str, lessons: &str) -> Option<Output> {
    run(engine, &format!("LESSONS='{lessons}'\n{PLAY}"))
}

fn output_text(output: &Output) -> String {
    [&output.stdout, &output.stderr]
        .map(|bytes| String::from_utf8_lossy(bytes).into_owned())
        .concat()
}

#[track_caller]
fn assert_played(engine: &str, lessons: &str) {
    let Some(output) = play(engine, lessons) else { return };
    let printed = output_text(&output);
    for lesson in lessons.split(' ') {
        assert!(printed.contains(&format!("lesson {lesson} ended with 0")), "{printed}");
    }
    assert!(printed.contains("left: 0 containers"), "{printed}");
}

/// A held container receives all its input, although the engine discards unforwarded data when the connection closes.
#[lab_test(extended)]
fn docker_28_plays_the_old_primarys_return() {
    assert_played("docker-28", "22");
}

/// A remote engine over ssh: only ssh is reachable, no node port is published, and nothing is left on either side. Key
/// and host errors are reported with the next step.
#[lab_test(extended)]
fn an_engine_by_ssh_plays_lessons_that_cut() {
    let script = format!(
        r#"LESSONS='07'
{PLAY}
log=$(mktemp)
"$0" up --headless --runtime docker --image replab/postgres:18 >"$log" 2>&1 &
for _ in $(seq 600); do ! grep -q 'nodes are up' "$log" || break; sleep 0.1; done
echo "running: $(docker ps -q | wc -l), published: $(docker ps --format '{{{{.Ports}}}}' | grep -c '>')"
rm "$log"
kill -9 %1; wait
"$0" clean >&2
echo "left: $(docker ps -aq | wc -l) containers after a kill"
for _ in $(seq 100); do pgrep -x ssh >/dev/null || break; sleep 0.1; done
echo "left: $(pgrep -xc ssh) ssh, $(find "${{TMPDIR:-/tmp}}" -maxdepth 1 -name 'replab-ssh.*' | wc -l) directories"
for host in stranger nobody; do
    DOCKER_HOST=ssh://root@$host "$0" play 01 --headless --runtime docker
done"#
    );
    let Some(output) = run("docker-28-ssh", &script) else {
        return;
    };

    let printed = output_text(&output);
    for part in [
        "a sidecar container relays the links between the nodes, because replab reaches the engine over the network",
        "lesson 07 ended with 0",
        "running: 4, published: 0",
        "left: 0 containers after a kill",
        "left: 0 ssh, 0 directories",
        "Host key verification failed.; log in once by hand",
        "Permission denied",
    ] {
        assert!(printed.contains(part), "no {part} in {printed}");
    }
}

/// An interactive lab on a remote engine over ssh leaves nothing behind.
#[lab_test(extended)]
fn remote_lab_is_interactive() {
    let Some(_) = run("docker-28-ssh", "true") else { return };
    let env = TestEnv::prepared(Backend::Docker(18));
    let script = r#""$0" up --runtime docker --image replab/postgres:18
echo "ended with $?; left: $(docker ps -aq | wc -l) containers, $(docker network ls -q --filter label=replab.lab | wc -l) networks"
while pgrep -x ssh >/dev/null; do sleep 0.1; done"#;
    let mut terminal = engines::in_terminal("docker-28-ssh", &env, script, (160, 45));
    terminal.until_text("● live");

    for (command, seen) in [
        ("freeze s1", "s1 is frozen"),
        ("thaw s1", "s1 was thawed and is running again"),
        ("cut p s2", "the link between p and s2 is cut"),
        ("heal", "every link is working again"),
        ("kill p", "p was killed"),
        ("promote s1", "s1 is a primary on timeline 2"),
    ] {
        terminal.command(command);
        terminal.until_text(seen);
    }

    terminal.keys("q");
    terminal.until_text("destroy the lab");
    terminal.keys("\r");
    terminal.until_text("ended with 0; left: 0 containers, 0 networks");
    assert_eq!(terminal.exit(), 0);
}

/// The same by TCP with certificates; one that the engine doesn't know is refused.
#[lab_test(extended)]
fn an_engine_by_tcp_plays_the_old_primarys_return() {
    let script = format!(
        "LESSONS='22'\n{PLAY}\nDOCKER_CERT_PATH=$FAR_KEYS/wrong \"$0\" play 01 --headless --runtime docker\n\
         DOCKER_TLS_VERIFY= \"$0\" play 01 --headless --runtime docker"
    );
    let Some(output) = run("docker-28-tls", &script) else {
        return;
    };

    let printed = output_text(&output);
    for part in [
        "lesson 22 ended with 0",
        "left: 0 containers",
        "check that the certificates in DOCKER_CERT_PATH",
        "if it needs certificates",
    ] {
        assert!(printed.contains(part), "no {part} in {printed}");
    }
}

/// Rootless with cgroup v1 there is no freezer, but lesson 10 freezes a node all the same. Containers reach this host
/// by an address other than their gateway's, where other clients are rejected.
#[lab_test(extended)]
fn rootless_podman_5_needs_no_freezer() {
    let script = format!("LESSONS='01 22 10'\n{PLAY}");
    let Some(output) = run("podman-5-rootless", &script) else {
        return;
    };

    let printed = output_text(&output);
    assert!(
        printed.contains("lesson 01 ended with 0") && printed.contains("lesson 22 ended with 0"),
        "{printed}"
    );
    assert!(printed.contains("left: 0 containers"), "{printed}");
    assert!(printed.contains("lesson 10 ended with 0"), "{printed}");
}

/// The files of `eject` also run on a current engine.
#[lab_test(short)]
fn compose_2_runs_ejected_cluster() {
    let script = r#"set -e
compose=$(find "$REPLAB_ENGINES/sid/usr" -path '*cli-plugins/docker-compose')
# The engine has another root, so this needs a directory that both see by one name. A new one hides nothing.
directory=$(mktemp -d /var/tmp/replab-compose.XXXXXX)
for_engine=$REPLAB_ENGINES/sid$directory
clean_up() {
    (cd "$directory"/*/ && "$compose" --progress quiet down -v) || :
    umount --lazy "$directory"
    rm -rf "$directory" "$for_engine"
}
mkdir "$for_engine"
mount --bind "$for_engine" "$directory"
trap clean_up EXIT
"$0" eject "$directory/replab-ejected" --image replab/postgres:18 --sync 'first 1 (s1, s2)'
cd "$directory/replab-ejected"
"$compose" version --short
"$compose" --progress plain up -d
states="SELECT string_agg(application_name || ' ' || sync_state, ', ' ORDER BY application_name) FROM pg_stat_replication"
for _ in $(seq 100); do
    seen=$("$compose" exec -T p psql -U postgres -Atc "$states" || true)
    [ "$seen" != 's1 sync, s2 potential' ] || break
    sleep 0.2
done
echo "seen: $seen"
[ "$seen" = 's1 sync, s2 potential' ] || "$compose" logs --tail 30
"$compose" --progress plain down -v
echo "left: $(docker ps -aq | wc -l) containers""#;
    let Some(output) = run("docker-28", script) else { return };
    let printed = output_text(&output);
    assert!(
        printed.contains("seen: s1 sync, s2 potential") && printed.contains("left: 0 containers"),
        "{printed}"
    );
    assert!(
        printed.lines().any(|line| line.starts_with("2.")),
        "the second Compose: {printed}"
    );
}

/// Waits for a message in the lab's output: a connection dropped by a firewall is retried up to 32 s later.
const WAIT: &str = r#"wait_for() {
    for _ in $(seq 800); do
        grep -q "$1" "$log" && return
        sleep 0.1
    done
    echo "never logged: $1"
}
log=$(mktemp)
trap 'cat "$log"; rm -f "$log"' EXIT
"#;

/// A firewall appears under a running lab. It is reported once after a `heal`, once after a `start`, and when it is
/// removed. It is in the engine's own network, not this machine's.
#[lab_test(extended)]
fn late_firewall_is_reported() {
    let script = format!(
        r#"{WAIT}
"$0" up --headless --runtime docker --image replab/postgres:18 >"$log" 2>&1 &
wait_for 'nodes are up'
iptables -w 10 -I INPUT -i br-+ -p tcp --syn -j DROP
"$0" do 'refuse s1 -> p'
wait_for 'refuse'
"$0" do 'heal'
wait_for 'no connection from s1 has reached this host'
"$0" do 'kill s2' && "$0" do 'start s2'
wait_for 'no connection from s2 has reached this host'
iptables -w 10 -D INPUT -i br-+ -p tcp --syn -j DROP
wait_for 'connections from s1 are reaching this host again'
wait_for 'connections from s2 are reaching this host again'
kill %1
wait %1
echo "ended with $?""#
    );
    let Some(output) = run("docker-28", &script) else {
        return;
    };

    let printed = output_text(&output);
    assert!(
        !printed.contains("never logged") && printed.contains("ended with 143"),
        "{printed}"
    );
    for standby in ["s1", "s2"] {
        let text =
            format!("no connection from {standby} has reached this host, though nothing is wrong with its link to p");
        assert_eq!(printed.matches(&text).count(), 1, "{printed}");
    }

    assert!(
        printed.contains("(sudo iptables -I INPUT -i br-+ -p tcp -j ACCEPT)"),
        "the fix is missing: {printed}"
    );
}

/// Here several log lines share a timestamp, and refusals are worded differently. Then a firewall drops traffic from
/// containers to this host. Published ports still work through its rules, without a listening process, so links fail
/// while ports don't, and sidecar relays are used.
#[lab_test(extended)]
fn podman_5_plays_lessons_with_and_without_a_firewall() {
    let script = format!(
        r#"LESSONS='22'
{PLAY}
iptables -w 10 -I INPUT -i podman+ -p tcp --syn -j DROP
LESSONS='07'
{PLAY}
"$0" doctor --relays host | grep -A 1 -E ' (ports|links) '"#
    );
    let Some(output) = run("podman-5", &script) else { return };
    let printed = output_text(&output);
    let (before, after) = printed.split_once("lesson 22 ended with 0").expect(&printed);
    let sidecar = "a sidecar container relays the links between the nodes";
    assert!(!before.contains(sidecar) && after.contains(sidecar), "{printed}");
    assert!(
        after.contains("lesson 07 ended with 0") && after.contains("a firewall is probably dropping"),
        "{printed}"
    );
    assert_eq!(after.matches("left: 0 containers").count(), 2, "{printed}");
    assert!(
        after.contains("ok   ports") && after.contains("no   links"),
        "{printed}"
    );
    assert!(after.contains("sudo iptables -I INPUT -i podman+"), "{printed}");
}

/// The template of the first lab is found by the second, and goes with all the rest: there an image takes no labels
/// from a configuration.
#[lab_test(extended)]
fn podman_4_reuses_its_template() {
    // Nothing of this machine's own labs is seen, nor of other tests' templates; and nothing of an earlier run is left.
    let script = format!(
        "mount -t tmpfs tmpfs /var/tmp\nexport XDG_CACHE_HOME=/var/tmp/cache\n\"$0\" clean --all >&2\nLESSONS='01 01'\n{PLAY}\n\
         docker images --format '{{{{.Repository}}}}' | grep -c replab/template\n\
         \"$0\" clean --all\necho \"cleaned with $?\"\ndocker images --format '{{{{.Repository}}}}' | grep -c replab/template"
    );
    let Some(output) = run("podman-4", &script) else { return };
    let printed = String::from_utf8_lossy(&output.stdout);
    assert_eq!(printed.matches("lesson 01 ended with 0").count(), 2, "{printed}");
    assert!(printed.contains("left: 0 containers\n1\n"), "one template: {printed}");
    assert!(
        printed.contains("cleaned with 0") && printed.ends_with("\n0\n"),
        "no template is left: {printed}"
    );
}
