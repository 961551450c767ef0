//! What `clean` removes, and how it reports what it couldn't inspect.

use std::os::unix::fs::PermissionsExt as _;

use super::replab;

/// An engine that can't be inspected isn't reported as clean.
#[lab_test]
fn clean_reports_an_unreachable_engine() {
    let _turn = crate::support::env::lock_leftovers();
    let dir = tempfile::tempdir().unwrap();
    let dead = dir.path().join("dead.sock");

    // A socket file remains after its listener exits.
    drop(std::os::unix::net::UnixListener::bind(&dead).unwrap());
    for (host, why) in [
        (format!("unix://{}", dead.display()), "nothing is listening"),
        (
            format!("unix://{}/none.sock", dir.path().display()),
            "there is no socket",
        ),
        ("npipe:////./pipe/docker".to_owned(), "an engine's address"),
        ("tcp://127.0.0.1:9".to_owned(), "refused"),
    ] {
        for words in [
            &["clean"][..],
            &["clean", "--dry-run"],
            &["clean", "--json"],
            &["clean", "--quiet"],
        ] {
            let out = replab(words, |command| _ = command.env("DOCKER_HOST", &host));
            assert_eq!(out.code, 4, "{host} {words:?}: {}{}", out.out, out.err);
            assert!(!out.out.contains("nothing was left"), "{host}: {}", out.out);
            for part in ["the Docker engine was not checked: ", why] {
                assert!(
                    out.err.to_lowercase().contains(&part.to_lowercase()),
                    "{host}: no {part} in {}",
                    out.err
                );
            }
        }
    }
}

/// A build that was killed leaves its directory; similarly named paths aren't touched.
#[lab_test]
fn clean_removes_what_a_killed_image_build_left() {
    let _turn = crate::support::env::lock_leftovers();
    let tmp = tempfile::tempdir().unwrap();
    let mine = |name: &str| {
        let dir = tmp.path().join(name);
        std::fs::create_dir_all(dir.join("root/etc")).unwrap();
        std::fs::set_permissions(&dir, std::fs::Permissions::from_mode(0o700)).unwrap();
        std::fs::write(dir.join("root/etc/passwd"), "x").unwrap();
        dir
    };
    let left = mine("replab-image.replab_test_1.a1B2c3D4");
    let other = mine("replab-image.mine");
    let open = mine("replab-image.replab_test_1.00000000");
    std::fs::set_permissions(&open, std::fs::Permissions::from_mode(0o777)).unwrap();
    let link = tmp.path().join("replab-image.replab_test_1.11111111");
    std::os::unix::fs::symlink(&other, &link).unwrap();
    let clean = |words: &[&str]| replab(words, |command| _ = command.env("TMPDIR", tmp.path()));
    let text = format!("image build {}\n", left.display());
    let would = clean(&["clean", "--dry-run"]);
    assert!(
        would.code == 0 && would.out.contains(&format!("would remove {text}")),
        "{}{}",
        would.out,
        would.err
    );
    assert!(left.is_dir(), "a dry run removes nothing");
    let cleaned = clean(&["clean"]);
    assert!(
        cleaned.out.contains(&format!("removed {text}")),
        "{}{}",
        cleaned.out,
        cleaned.err
    );
    assert!(!left.exists() && !clean(&["clean", "--dry-run"]).out.contains("image build"));

    for spared in [&other, &open] {
        assert!(
            spared.join("root/etc/passwd").is_file(),
            "{} was touched",
            spared.display()
        );
    }

    assert!(link.is_symlink());
}
