//! No command's output replaces a recording or a lesson with another kind of file.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use clap::Parser as _;
use flate2::read::MultiGzDecoder;
use replab::cli::Cli;
use replab::cli::output_file::{self, FileKind};
use replab_recording::{FORMAT, Header, RecordingIndex, encode_header};
use zip::write::{SimpleFileOptions, ZipWriter};

const HAND_IN: &[u8] = include_bytes!("../released/901b8b00/homework/in/part-1.replab");
const LESSON: &str = include_str!("../released/901b8b00/homework/course/01-basics.toml");
const COURSE: &str = include_str!("../released/901b8b00/homework/course/course.toml");
const GRADEBOOK: &str = "grade a.replab --lesson hw.toml --quiet --gradebook";

/// A working directory with a hand-in, `a.replab`, and its lesson, `hw.toml`.
struct Folder(tempfile::TempDir);

impl Folder {
    fn new() -> Self {
        let folder = Self(tempfile::tempdir().unwrap());
        fs::write(folder.path("a.replab"), HAND_IN).unwrap();
        fs::write(folder.path("hw.toml"), LESSON).unwrap();
        folder
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Runs replab with a runtime that can't start a lab.
    fn run(&self, command: &str) -> Output {
        Command::new(env!("CARGO_BIN_EXE_replab"))
            .args(["--runtime", "docker"])
            .args(command.split(' '))
            .env("DOCKER_HOST", format!("unix://{}", self.path("no-engine").display()))
            .env("XDG_STATE_HOME", self.path("state"))
            .current_dir(self.0.path())
            .output()
            .unwrap()
    }

    /// Asserts that the command ends with a usage error that names the file, before it has written anything.
    fn assert_refused(&self, command: &str, file: &str) {
        let count_files = || fs::read_dir(self.0.path()).unwrap().count();
        let file_count = count_files();
        let contents = fs::read(self.path(file)).unwrap();

        let output = self.run(command);

        assert_eq!(output.status.code(), Some(2), "{command}: {output:?}");
        assert!(
            String::from_utf8_lossy(&output.stderr).contains(file),
            "{command}: {output:?}"
        );
        assert!(output.stdout.is_empty(), "{command}: {output:?}");
        assert_eq!(fs::read(self.path(file)).unwrap(), contents, "{command}");
        assert_eq!(count_files(), file_count, "{command}");
    }
}

#[test]
fn every_command_refuses_to_replace_another_kind_of_file() {
    let recording: &[&[u8]] = &[HAND_IN];
    let both: &[&[u8]] = &[HAND_IN, LESSON.as_bytes()];

    for (command, file, protected) in [
        ("grade --gradebook b.replab a.replab", "b.replab", both),
        ("grade a.replab --report new.csv --report b.csv", "b.csv", both),
        ("replay a.replab --report b.json", "b.json", both),
        ("play hw.toml --report b.md", "b.md", both),
        ("up --report b.html", "b.html", both),
        ("exam --report b.xml -- true", "b.xml", both),
        ("chaos --report b.json", "b.json", both),
        ("chaos --write b.toml", "b.toml", recording),
        ("chaos --seed 1", "chaos-1.toml", recording),
        ("up --record b.replab", "b.replab", both),
        ("play hw.toml --headless --record b", "b", both),
        ("export a.replab --cast b.cast", "b.cast", both),
        ("export a.replab --cast new.cast --page b.html", "b.html", both),
        ("export a.replab --svg 1s -o b.svg", "b.svg", both),
        ("export a.replab --svg 1s --moving -o b.svg", "b.svg", both),
        ("export a.replab --scenario b.toml", "b.toml", recording),
        ("course . hw.toml", "index.html", both),
        ("course . hw.toml", "hw.html", both),
        ("course . hw.toml", "hw.replab", both),
        ("student-copy hw.toml b.toml", "b.toml", both),
        ("new b.toml", "b.toml", both),
        ("eject b.toml", "b.toml", both),
    ] {
        for contents in protected {
            let folder = Folder::new();
            fs::write(folder.path(file), contents).unwrap();
            folder.assert_refused(command, file);
        }
    }
}

fn zipped_hand_in() -> Vec<u8> {
    let mut zip = ZipWriter::new(io::Cursor::new(Vec::new()));
    zip.start_file("a.replab", SimpleFileOptions::default()).unwrap();
    zip.write_all(HAND_IN).unwrap();
    zip.finish().unwrap().into_inner()
}

#[test]
fn files_are_recognised_by_their_contents() {
    let format_1 = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/recordings/format-1/01-first-steps.replab");
    let newer_header = Header {
        replab_recording: FORMAT + 1,
        ..Header::default()
    };
    let decompressed = io::read_to_string(MultiGzDecoder::new(HAND_IN)).unwrap();
    let from_windows = format!("\u{feff}{}", LESSON.replace('\n', "\r\n"));
    let folder = Folder::new();

    for (file, contents) in [
        ("format-1", fs::read(format_1).unwrap()),
        ("newer-format", encode_header(&newer_header)),
        ("truncated", HAND_IN[..1_000].to_vec()),
        ("decompressed", decompressed.into()),
        ("download", zipped_hand_in()),
        (
            "utf-16",
            from_windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        ),
        ("bom-and-crlf", from_windows.into()),
        ("misspelt-key", LESSON.replace("title", "titel").into()),
        ("missing-quote", LESSON.replacen('"', "", 1).into()),
        ("course-file", COURSE.into()),
    ] {
        fs::write(folder.path(file), contents).unwrap();
        folder.assert_refused(&format!("{GRADEBOOK} {file}"), file);
    }

    symlink("a.replab", folder.path("link.csv")).unwrap();
    folder.assert_refused(&format!("{GRADEBOOK} link.csv"), "link.csv");
}

#[test]
fn a_file_is_checked_again_when_it_is_written() {
    let folder = Folder::new();
    let path = folder.path("hw.toml");
    assert!(output_file::write(&path, FileKind::Other, "a report").is_err());
    assert_eq!(fs::read_to_string(path).unwrap(), LESSON);
}

#[test]
fn a_command_may_replace_its_earlier_output() {
    let folder = Folder::new();
    let by_hand = include_bytes!("../recordings/format-2/by-hand.replab");
    fs::write(folder.path("by-hand.replab"), by_hand).unwrap();

    for command in [
        "grade a.replab --lesson hw.toml --gradebook book --report g.csv --report g.json --report g.html",
        "replay a.replab --report r.json --report r.xml --report r.md --report r.html",
        "export a.replab --cast e.cast --page e.html --svg 1s -o e.svg",
        "export by-hand.replab --scenario e.toml",
    ] {
        let first = folder.run(command);
        assert!(matches!(first.status.code(), Some(0 | 1)), "{command}: {first:?}");
        assert_eq!(folder.run(command), first, "{command}");
    }

    let recording = folder.path("by-hand.replab");
    Cli::try_parse_from(["replab", "up", "--record", recording.to_str().unwrap()]).unwrap();
}

#[test]
fn an_extension_never_names_another_format() {
    let folder = Folder::new();
    for command in [
        "export 07 --svg 1s -o slide.png",
        "export 07 --svg 1s --moving -o slide.GIF",
        "export 07 --svg 1s -o fine.svg --cast talk.mp4",
        "export 07 --page talk.pdf",
        "export 07 --scenario talk.json",
        "grade a.replab --gradebook book.xlsx",
        "student-copy hw.toml copy.pdf",
        "play hw.toml --name Ada --hand-in ada.zip",
        "up --record talk.cast",
        "chaos --write failure.json",
    ] {
        let output = folder.run(command);
        let file = command.rsplit(' ').next().unwrap();
        assert_eq!(output.status.code(), Some(2), "{command}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(file), "{output:?}");
        assert_eq!(fs::read_dir(folder.0.path()).unwrap().count(), 2, "{command}");
    }

    for name in ["slide.SVG", "slide", "slide.v2"] {
        assert!(folder.run(&format!("export 07 --svg 1s -o {name}")).status.success());
        assert!(fs::read_to_string(folder.path(name)).unwrap().contains("<svg"));
    }
}

#[test]
fn the_default_asciicast_is_the_version_that_every_asciinema_plays() {
    let output = Folder::new().run("export a.replab --size 50x12 --cast -");
    let header = output.stdout.split(|byte| *byte == b'\n').next().unwrap();
    assert_eq!(
        serde_json::from_slice::<serde_json::Value>(header).unwrap()["version"],
        2
    );
}

#[test]
fn an_ejected_cluster_has_the_version_of_its_image() {
    let folder = Folder::new();
    assert!(folder.run("eject by-image --image postgres:17").status.success());
    assert!(folder.run("eject by-version --postgres 17").status.success());
    let compose = |name: &str| {
        let text = fs::read_to_string(folder.path(name).join("compose.yaml")).unwrap();
        text.replace(name, "")
    };
    assert_eq!(compose("by-image"), compose("by-version"));
    assert_eq!(
        folder.run("eject both --image postgres:17 --postgres 18").status.code(),
        Some(2)
    );
}

#[test]
fn a_published_course_has_no_presenters_notes_and_keeps_the_users_recording() {
    let folder = Folder::new();
    let recordings = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/recordings");
    let notes_in = |path: PathBuf| -> Vec<String> {
        let (index, lab) = RecordingIndex::load(&fs::read(path).unwrap()).unwrap();
        assert_eq!(index.damage, None);
        let steps = lab.script().unwrap().steps.clone();
        steps.into_iter().filter_map(|step| step.note).collect()
    };

    let sandbox = fs::read(format!("{recordings}/format-2/by-hand.replab")).unwrap();
    fs::create_dir(folder.path("site")).unwrap();
    fs::write(folder.path("site/08-sync-blocks.replab"), &sandbox).unwrap();
    for _ in 0..2 {
        let output = folder.run(&format!("course site 08 --from {recordings}"));
        assert!(output.status.success(), "{output:?}");
    }
    assert!(fs::read(folder.path("site/08-sync-blocks.backup-1.replab")).unwrap() == sandbox);
    assert!(!folder.path("site/08-sync-blocks.backup-2.replab").exists());

    let notes = notes_in(Path::new(recordings).join("08-sync-blocks.replab"));
    assert!(!notes.is_empty() && notes_in(folder.path("site/08-sync-blocks.replab")).is_empty());
    let page = fs::read_to_string(folder.path("site/08-sync-blocks.html")).unwrap();
    assert!(notes.iter().all(|note| !page.contains(note)));
}

#[test]
fn output_may_go_to_a_device_or_a_pipe() {
    let folder = Folder::new();
    let printed = folder.run(&format!("{GRADEBOOK} /dev/stdout"));
    assert!(printed.stdout.starts_with(b"Student,"), "{printed:?}");

    let fifo = folder.path("fifo");
    assert!(Command::new("mkfifo").arg(&fifo).status().unwrap().success());
    let reader = std::thread::spawn(move || fs::read(fifo).unwrap());
    assert!(folder.run(&format!("{GRADEBOOK} fifo")).status.success());
    assert_eq!(reader.join().unwrap(), printed.stdout);
}

#[test]
fn exporting_a_scenario_again_keeps_each_narration() {
    let folder = Folder::new();
    let by_hand = include_bytes!("../recordings/format-2/by-hand.replab");
    fs::write(folder.path("try.replab"), by_hand).unwrap();
    let read = |name| fs::read_to_string(folder.path(name)).unwrap();

    for backup in ["hw.backup-1.toml", "hw.backup-2.toml"] {
        let narrated = read("hw.toml") + "[[step]]\nsay = 'My own narration.'\n";
        fs::write(folder.path("hw.toml"), &narrated).unwrap();

        let output = folder.run("export try.replab --scenario hw.toml");

        assert!(output.status.success(), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(backup), "{output:?}");
        assert_eq!(read(backup), narrated);
        assert_ne!(read("hw.toml"), narrated);
    }
}

#[test]
fn a_scenario_is_exported_if_only_its_file_is_writable() {
    let folder = Folder::new();
    fs::write(
        folder.path("try.replab"),
        include_bytes!("../recordings/format-2/by-hand.replab"),
    )
    .unwrap();
    fs::create_dir(folder.path("shared")).unwrap();
    fs::write(folder.path("shared/hw.toml"), LESSON).unwrap();
    let set_mode = |mode| fs::set_permissions(folder.path("shared"), fs::Permissions::from_mode(mode)).unwrap();
    set_mode(0o555);

    // Root needs this capability to write to any folder.
    let is_root = fs::metadata(folder.path("shared")).unwrap().uid() == 0;
    let prefix = if is_root {
        "setpriv --bounding-set=-dac_override"
    } else {
        ""
    };
    let output = Command::new("sh")
        .args([
            "-c",
            &format!("{prefix} \"$0\" export try.replab --scenario shared/hw.toml"),
        ])
        .arg(env!("CARGO_BIN_EXE_replab"))
        .env("XDG_STATE_HOME", folder.path("state"))
        .current_dir(folder.0.path())
        .output()
        .unwrap();
    set_mode(0o755);

    assert!(output.status.success(), "{output:?}");
    let read = |name| fs::read_to_string(folder.path(name)).unwrap();
    assert_eq!(read("state/replab/backups/hw.backup-1.toml"), LESSON);
    assert_ne!(read("shared/hw.toml"), LESSON);
}

#[test]
fn a_screenshot_takes_its_time_as_the_clock_shows_it() {
    let folder = Folder::new();
    for (clock, duration) in [("00:01", "1s"), ("00:01.5", "1.5s")] {
        let output = folder.run(&format!("export 07 --svg {clock} -o -"));
        assert!(output.status.success(), "{output:?}");
        assert_eq!(output, folder.run(&format!("export 07 --svg {duration} -o -")));
    }
}
