//! `assets/install.sh` and `.ci/publish`, with an archive whose program is a small script.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Output};

use crate::ROOT;

fn write_program(path: &Path, script: &str) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, format!("#!/bin/sh\n{script}\n")).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
}

/// Writes this machine's archive and its checksum into `dir/release`, and returns the archive's name.
fn write_release(dir: &Path, version: &str) -> String {
    let os = if cfg!(target_os = "macos") { "darwin" } else { "linux" };
    let name = format!("replab-{os}-{}", std::env::consts::ARCH);
    write_program(&dir.join(&name).join("replab"), &format!("echo replab {version}"));
    let pack = format!(
        "mkdir -p release && cd release && tar -czf {name}.tar.gz -C .. {name} && \
         (sha256sum {name}.tar.gz || shasum -a 256 {name}.tar.gz) >{name}.tar.gz.sha256"
    );
    assert!(
        Command::new("sh")
            .args(["-c", &pack])
            .current_dir(dir)
            .status()
            .unwrap()
            .success()
    );
    format!("{name}.tar.gz")
}

fn install(dir: &Path) -> Output {
    let mut command = Command::new("sh");
    command.arg(format!("{ROOT}/assets/install.sh")).current_dir(dir);
    command
        .env("REPLAB_RELEASE", "release")
        .env("REPLAB_PREFIX", "my programs")
        .output()
        .unwrap()
}

fn installed_version(dir: &Path) -> String {
    String::from_utf8(
        Command::new(dir.join("my programs/bin/replab"))
            .output()
            .unwrap()
            .stdout,
    )
    .unwrap()
}

#[test]
fn install_script_upgrades_and_keeps_the_old_version_if_the_download_is_damaged() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    for version in ["1", "2"] {
        write_release(dir, version);
        let output = install(dir);
        assert!(output.status.success(), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stdout).contains("is not in your PATH"));
        assert_eq!(installed_version(dir), format!("replab {version}\n"));
    }

    fs::write(dir.join("release").join(write_release(dir, "3")), "damaged").unwrap();
    let output = install(dir);
    assert!(!output.status.success() && String::from_utf8_lossy(&output.stderr).contains("wrong checksum"));
    assert_eq!(installed_version(dir), "replab 2\n");
    assert_eq!(
        fs::read_dir(dir.join("my programs/lib")).unwrap().count(),
        1,
        "no temporary directory stays"
    );
}

#[test]
fn published_install_script_knows_its_release_and_the_tag_must_match_the_version() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let archive = write_release(dir, "1");
    write_program(&dir.join("bin/gh"), r#"echo "$@""#);
    let publish = |tag: &str| {
        let mut command = Command::new("bash");
        command
            .args([&format!("{ROOT}/.ci/publish"), "release"])
            .current_dir(dir);
        command.env(
            "PATH",
            format!("{}/bin:{}", dir.display(), std::env::var("PATH").unwrap()),
        );
        command
            .env("GITHUB_SERVER_URL", "https://git.example")
            .env("GITHUB_REPOSITORY", "someone/replab");
        command.env("GITHUB_REF_NAME", tag).output().unwrap()
    };
    let refused = publish("v999");
    assert!(!refused.status.success() && refused.stdout.is_empty());

    let tag = concat!("v", env!("CARGO_PKG_VERSION"));
    let arguments = String::from_utf8(publish(tag).stdout).unwrap();
    assert!(
        arguments.contains("release/install.sh") && arguments.contains(&archive),
        "{arguments}"
    );
    let script = fs::read_to_string(dir.join("release/install.sh")).unwrap();
    assert!(script.contains(&format!(
        "${{REPLAB_RELEASE:-https://git.example/someone/replab/releases/download/{tag}}}"
    )));
}
