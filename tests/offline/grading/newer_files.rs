//! Hand-ins with messages that only a later release knows.

use flate2::Compression;
use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;
use replab_recording::ChainLink;

use super::*;

fn compress(text: &str) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(text.as_bytes()).unwrap();
    encoder.finish().unwrap()
}

/// A desk with a hand-in in which one text was replaced, and whose checksums are valid.
fn desk_with_rewritten(from: &str, to: &str) -> Desk {
    let text = std::io::read_to_string(MultiGzDecoder::new(&played("A", 1, 1)[..])).unwrap();
    let text = edited(&text, from, to);
    let mut file = compress(text.lines().next().unwrap());
    let mut chain = ChainLink::after_header(&file);
    let lines: Vec<&str> = text.lines().filter(|line| line.starts_with('[')).collect();
    for entry in lines.chunk_by(|_, next| next.contains("Decided")) {
        let message = entry.join("\n");
        let member = compress(&format!("{}\n{message}\n", json!(chain)));
        chain.advance_past(&member);
        file.extend(member);
    }
    file.extend(chain.encode_end_of_recording());
    Desk::new(&[("a", file)])
}

#[test]
fn a_newer_first_message_is_no_damage() {
    let desk = desk_with_rewritten("\"Ask\":", "\"Quiz\":");
    for command in [
        "grade in --lesson hw.toml",
        "replay in/a --headless",
        "export in/a --cast a.cast",
    ] {
        let output = desk.run(command);
        assert!(!output.status.success(), "{output:?}");
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(text.contains("newer replab") && !text.contains("damaged"), "{text}");
    }
}

#[test]
fn the_work_before_a_newer_message_counts() {
    for (message, expected) in [
        ("\"Tick\"", json!([["A", 5, []]])),
        ("\"Tock\"", json!([["A", 2, ["newer_replab"]]])),
        ("Tick", json!([["A", 2, ["damaged_file"]]])),
    ] {
        assert_eq!(desk_with_rewritten("\"Tick\"", message).results(HW), expected);
    }
}
