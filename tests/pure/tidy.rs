//! The house's rules that a test can hold: floors, who may know what, sizes, and that docs keep up with the tables.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// Floors, top to bottom: a module may import only from its own floor or from those after it.
const FLOORS: [&[&str]; 6] = [
    &["main", "cli", "app", "lib"],
    &["observe", "workload", "drive"],
    &["runtime", "relay", "pg"],
    &["ui", "scenario", "report", "recording", "chaos", "exam"],
    &["keys"],
    &["model"],
];

fn sources() -> Vec<PathBuf> {
    let found = below(&Path::new(ROOT).join("src"));
    assert!(found.len() > 30, "the sources were not found");
    found
}

/// The files of Rust below a folder.
fn below(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let found = entries.flat_map(|path| if path.is_dir() { below(&path) } else { vec![path] });
    found.filter(|path| path.extension().is_some_and(|e| e == "rs")).collect()
}

/// Whether a file is src/runtime/docker.rs or below src/runtime/docker, for "runtime/docker".
fn is_within(path: &Path, place: &str) -> bool {
    let inside = path.strip_prefix(Path::new(ROOT).join("src")).unwrap();
    inside.starts_with(place) || inside == Path::new(place).with_extension("rs")
}

/// "app" for src/app.rs and src/app/plain.rs.
fn room(path: &Path) -> String {
    let inside = path.strip_prefix(Path::new(ROOT).join("src")).unwrap();
    inside.iter().next().unwrap().to_string_lossy().trim_end_matches(".rs").to_owned()
}

fn floor(room: &str) -> usize {
    FLOORS
        .iter()
        .position(|rooms| rooms.contains(&room))
        .unwrap_or_else(|| panic!("`{room}` has no floor: give it one"))
}

/// The code of a file without its tests and comments.
fn code(path: &Path) -> String {
    let text = fs::read_to_string(path).unwrap();
    let code = text.split("#[cfg(test)]\nmod tests").next().unwrap_or_default();
    code.lines().filter(|l| !l.trim_start().starts_with("//")).collect::<Vec<_>>().join("\n")
}

#[test]
fn imports_run_downward() {
    let mut wrong = Vec::new();
    for path in sources() {
        let own = floor(&room(&path));
        for part in code(&path).split("crate::").skip(1) {
            let named: String = part.chars().take_while(|c| c.is_ascii_alphanumeric() || *c == '_').collect();
            if FLOORS.iter().any(|rooms| rooms.contains(&named.as_str())) && floor(&named) < own {
                wrong.push(format!("{} imports {named}", path.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn each_outside_thing_is_known_to_its_rooms_only() {
    let rules: [(&str, &[&str]); 7] = [
        ("runtime::docker", &["runtime", "app/setup"]),
        ("runtime::process", &["runtime", "app/setup"]),
        ("ratatui", &["ui", "app"]),
        ("crossterm", &["keys", "app"]),
        ("bollard", &["runtime/docker"]),
        ("tokio_postgres", &["pg"]),
        ("postgres_protocol", &["pg"]),
    ];
    for path in sources() {
        let code = code(&path);
        for (name, places) in rules {
            let known = code.contains(&format!("{name}::"));
            let may = places.iter().any(|place| is_within(&path, place));
            assert!(!known || may, "{} knows {name}", path.display());
        }
    }
}

#[test]
fn the_model_and_the_first_floor_are_pure() {
    for path in sources().iter().filter(|p| floor(&room(p)) >= 3) {
        let code = code(path);
        for word in ["Instant::now", "SystemTime", "tokio::", ".await", "std::net", "std::process", "thread::"] {
            assert!(!code.contains(word), "{} uses {word}", path.display());
        }
    }
}

#[test]
fn files_stay_small_and_say_what_they_are_for() {
    for path in sources() {
        let text = fs::read_to_string(&path).unwrap();
        assert!(text.starts_with("//!"), "{} doesn't say what it is for", path.display());
        let lines = text.lines().count();
        assert!(lines <= 560, "{} has {lines} lines: is there a second room in it?", path.display());
    }
}

/// Somebody who looks for a subject finds one room, and a command has its own few files.
#[test]
fn a_subject_has_one_room_and_a_command_few_files() {
    let rooms =
        fs::read_dir(Path::new(ROOT).join("src/model")).unwrap().filter(|e| e.as_ref().unwrap().path().is_dir());
    assert!((8..=14).contains(&rooms.count()), "model has too many rooms to remember");
    let engines = ["runtime/docker", "runtime/process"];
    let others = sources().into_iter().filter(|path| !engines.iter().any(|engine| is_within(path, engine)));
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let speaks = |path: &PathBuf| fs::read_to_string(path).unwrap().split(|c| !is_word(c)).any(|word| word == "freeze");
    let found: Vec<PathBuf> = others.filter(speaks).collect();
    assert!((3..=9).contains(&found.len()), "a change of `freeze` would touch {found:#?}");
}

/// Names that had to be decoded, and the field's terms that stand in their place.
#[test]
fn files_types_and_functions_have_the_names_of_the_field() {
    let dictionary = [
        ("refuge", "client failover"),
        ("canvass", "poll standbys"),
        ("laggard", "promotion check"),
        ("deeds", "steps"),
        ("booking", "write results"),
        ("stragglers", "late standbys"),
        ("confirmers", "sync candidates"),
        ("succession", "subscription failover"),
        ("climb", "startup"),
        ("telling", "progress"),
        ("walls", "firewall check"),
        ("books", "ledger"),
        ("desk", "shared"),
        ("wish", "requirements"),
        ("flows", "subscriptions"),
    ];
    for path in sources() {
        let code = code(&path).to_lowercase();
        let words: Vec<&str> = code.split(|c: char| !c.is_alphanumeric() && c != '_').collect();
        let declared = words.windows(2).filter(|two| ["fn", "struct", "enum", "mod", "trait"].contains(&two[0]));
        for name in declared.map(|two| two[1]) {
            let better = dictionary.iter().find(|(word, _)| name.split('_').any(|part| part == *word));
            assert!(better.is_none(), "{}: {name}: {better:?}", path.display());
        }
    }
}

/// Which files a file takes names from, by its imports and by the paths in its code. What a module's own parent hands on isn't followed.
fn graph() -> BTreeMap<Vec<String>, BTreeSet<Vec<String>>> {
    let place = |path: &Path| -> Vec<String> {
        let inside = path.strip_prefix(Path::new(ROOT).join("src")).unwrap().with_extension("");
        inside.iter().map(|part| part.to_string_lossy().into_owned()).collect()
    };
    let files: BTreeMap<Vec<String>, String> = sources().iter().map(|path| (place(path), code(path))).collect();
    let target = |from: &[String], path: &str| {
        let mut base = from.to_vec();
        let mut full: Vec<String> = Vec::new();
        for part in path.split("::").map(str::trim) {
            match part {
                "crate" => base.clear(),
                "super" => drop(base.pop()),
                "self" => {}
                part => full.push(part.to_owned()),
            }
        }
        let full = [base, full].concat();
        (1..=full.len()).rev().map(|n| full[..n].to_vec()).find(|place| files.contains_key(place))
    };
    let edges = files.iter().map(|(from, code)| {
        let children = files.keys().filter(|place| place.len() == from.len() + 1 && place.starts_with(from));
        let named = |child: &&Vec<String>| {
            let call = format!("{}::", child.last().unwrap());
            let whole = |at: usize| !code[..at].ends_with(|c: char| c.is_alphanumeric() || "_:".contains(c));
            code.match_indices(&call).any(|(at, _)| whole(at))
        };
        // The table of commands names each family; who uses a command depends on that table alone.
        let called = children.filter(|_| from.join("/") != "model/commands").filter(named).cloned();
        let imported = paths(code).into_iter().filter_map(|path| target(from, &path));
        let own = |to: &Vec<String>| from.starts_with(to);
        (from.clone(), called.chain(imported).filter(|to| !own(to)).collect())
    });
    edges.collect()
}

/// Every path in some code that begins with `crate`, `super` or `self`, braces opened.
fn paths(code: &str) -> Vec<String> {
    let mut found = Vec::new();
    for root in ["crate::", "super::", "self::"] {
        for (at, _) in code.match_indices(root) {
            if code[..at].ends_with(|c: char| c.is_alphanumeric() || "_:".contains(c)) {
                continue;
            }
            let end = |c: char| !(c.is_alphanumeric() || "_:".contains(c));
            let path: String = code[at..].split(end).next().unwrap_or_default().to_owned();
            let rest = &code[at + path.len()..];
            if rest.starts_with('{') && path.ends_with("::") { open(&path, rest, &mut found) } else { found.push(path) }
        }
    }
    found
}

/// `{a, b::{c, d}}` after a path.
fn open(path: &str, braces: &str, found: &mut Vec<String>) {
    let (mut depth, mut part) = (0, String::new());
    for c in braces.chars() {
        depth += i32::from(c == '{') - i32::from(c == '}');
        match (c, depth) {
            ('{', 1) => {}
            (',', 1) | ('}', 0) => {
                let inner = part.trim();
                match inner.split_once('{') {
                    Some((before, after)) => open(&format!("{path}{before}"), &format!("{{{after}"), found),
                    None => found.push(format!("{path}{inner}")),
                }
                part.clear();
            }
            _ => part.push(c),
        }
        if depth == 0 {
            break;
        }
    }
}

/// A file that takes names from another gives it none, however long the way round: each can be read after those below it. A module and its own
/// children are one.
#[test]
fn no_files_import_each_other_in_a_circle() {
    let mut graph = graph();
    assert!(graph.values().map(BTreeSet::len).sum::<usize>() > 500, "the imports were not found");
    // Who needs nobody that is left, or is needed by nobody, is no part of a circle.
    loop {
        let needed: BTreeSet<Vec<String>> = graph.values().flatten().cloned().collect();
        let before = graph.len();
        graph.retain(|from, to| !to.is_empty() && needed.contains(from));
        let left: BTreeSet<Vec<String>> = graph.keys().cloned().collect();
        for to in graph.values_mut() {
            to.retain(|place| left.contains(place));
        }
        if graph.len() == before {
            break;
        }
    }
    let named = |place: &Vec<String>| place.join("/");
    let left: Vec<String> = graph
        .iter()
        .map(|(from, to)| format!("{} -> {}", named(from), to.iter().map(named).collect::<Vec<_>>().join(" ")))
        .collect();
    assert!(left.is_empty(), "these files, or some of them, import each other:\n{}", left.join("\n"));
}

/// What a command is its rooms know: its facts, its words and its handler. Elsewhere a new
/// command would be forgotten by a pattern that passes it over.
#[test]
fn only_its_rooms_take_a_command_apart() {
    let rooms = ["model/commands"];
    let families = [
        "Command::",
        "RuleCommand::",
        "WorkloadCommand::",
        "NodeCommand::",
        "HandoverCommand::",
        "MemberCommand::",
        "LinkCommand::",
        "LabCommand::",
    ];
    let mut wrong = Vec::new();
    for path in sources().iter().filter(|path| !rooms.iter().any(|room| is_within(path, room))) {
        for (at, line) in code(path).lines().enumerate() {
            let pattern = line.split_once("matches!(").map(|(_, after)| after).or_else(|| {
                line.split_once("let ").and_then(|(_, after)| after.split_once(" = ")).map(|(pattern, _)| pattern)
            });
            let of_std = |text: &str| text.contains("process::Command");
            if pattern.is_some_and(|p| families.iter().any(|f| p.contains(f)) && !of_std(p)) {
                wrong.push(format!("{}, line of code {}: {}", path.display(), at + 1, line.trim()));
            }
        }
    }
    assert!(wrong.is_empty(), "ask `facts`, or a function of the command's room:\n{}", wrong.join("\n"));
}

/// A lesson speaks of a panel by its name (*Replication*), and of a key by its letter in backticks: both are there.
#[test]
fn lessons_name_panels_and_keys_that_there_are() {
    use replab::keys::Key;
    use replab::model::lessons::script::StepKind;
    use replab::ui::bindings::TABLE;
    let panels: Vec<&str> = replab::ui::view::Panel::ALL.iter().flat_map(|p| [p.title(), p.short()]).collect();
    let is_key = |c: char| TABLE.iter().any(|row| row.keys.contains(&Key::Char(c)));
    let (mut wrong, mut named) = (Vec::new(), 0);
    for (name, _) in replab::scenario::SHIPPED {
        let script = replab::scenario::load(name).unwrap().script;
        let mut texts = vec![script.summary];
        for step in script.steps {
            texts.extend(step.note.into_iter().chain(step.hints));
            match step.kind {
                StepKind::Say(text) | StepKind::Look(text) => texts.push(text),
                StepKind::Ask(ask) => texts.extend([vec![ask.text, ask.why], ask.choices].concat()),
                _ => {}
            }
        }
        for text in texts.iter().map(|text| text.split_whitespace().collect::<Vec<_>>().join(" ")) {
            for after in text.split("panel ").skip(1).chain(text.split("panels ").skip(1)) {
                // "the panel that Tab chose" speaks of any.
                let Some(rest) = after.strip_prefix('*') else { continue };
                let panel = rest.split('*').next().unwrap_or_default();
                named += 1;
                if !panels.contains(&panel) {
                    wrong.push(format!("{name}: there is no panel {panel}"));
                }
            }
            let quoted: Vec<&str> = text.split('`').skip(1).step_by(2).collect();
            wrong.extend(quoted.iter().filter_map(|word| {
                let mut letters = word.chars();
                let key = letters.next().filter(|_| letters.next().is_none())?;
                (!is_key(key)).then(|| format!("{name}: `{key}` is no key"))
            }));
            for part in ["ladder", "gauge has", "the journal", "at the right"] {
                if text.contains(part) {
                    wrong.push(format!("{name}: \"{part}\" is no name of a panel: {text}"));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert!(named > 4, "{named} panels named");
}

#[test]
fn sql_lives_with_pg() {
    let rooms = ["model", "ui", "scenario"];
    for path in sources().iter().filter(|p| !rooms.contains(&room(p).as_str())) {
        if room(path) == "pg" {
            continue;
        }
        let code = code(path);
        for word in ["SELECT ", "INSERT INTO", "UPDATE ", "ALTER SYSTEM"] {
            assert!(!code.contains(word), "{} has SQL ({word})", path.display());
        }
    }
}

#[test]
fn the_documents_name_every_word_of_the_tables() {
    let read = |name: &str| fs::read_to_string(Path::new(ROOT).join(name)).unwrap_or_else(|e| panic!("{name}: {e}"));
    let format = read("docs/scenario-format.md");
    for row in replab::model::commands::spellings() {
        let line = format!("| `{}` | {} |", format!("{} {}", row.verb, row.usage).trim().replace('|', "\\|"), row.help);
        assert!(format.contains(&line), "docs/scenario-format.md lacks:\n{line}");
    }
    for q in replab::model::lessons::condition::QUANTITIES {
        let name = q.of.word().map_or_else(|| q.name.to_owned(), |of| format!("{}({of})", q.name));
        let line = format!("| `{name}` | {} |", q.help);
        assert!(format.contains(&line), "docs/scenario-format.md lacks:\n{line}");
    }
    for field in replab::scenario::fields::STEP.fields {
        let said = format.lines().any(|l| l.starts_with(&format!("| `{}` |", field.name)) && l.contains(field.help));
        assert!(said, "docs/scenario-format.md lacks the field {}: {}", field.name, field.help);
    }
    let past = replab::ui::past::markdown_table();
    assert!(read("docs/recordings.md").contains(&past), "docs/recordings.md lacks the present table of keys:\n{past}");
    let keys = replab::ui::bindings::markdown_table();
    assert!(read("docs/keys.md").contains(&keys), "docs/keys.md lacks the present table of keys:\n{keys}");
}

/// A file or folder in backticks, by the end of its path: `relay/faults.rs`, `model/commands/`.
#[test]
fn the_documents_name_files_that_there_are() {
    let root = Path::new(ROOT);
    let folders = ["docs", "docs/decisions"].map(|folder| fs::read_dir(root.join(folder)).unwrap());
    let pages = folders.into_iter().flatten().map(|entry| entry.unwrap().path()).chain([root.join("README.md")]);
    let texts: Vec<String> =
        pages.filter(|page| page.is_file()).map(|page| fs::read_to_string(page).unwrap()).collect();
    let files = sources().into_iter().chain(below(&root.join("tests")));
    let there: Vec<String> = files.map(|path| format!("/{}", path.display())).collect();
    for name in texts.iter().flat_map(|text| text.split('`').skip(1).step_by(2)) {
        let file = Path::new(name).extension().is_some_and(|end| end == "rs") && !name.contains(' ');
        let plain = |c: char| c.is_ascii_lowercase() || "_/".contains(c);
        let folder = name.len() > 1 && name.ends_with('/') && !name.contains("//") && name.chars().all(plain);
        let ends_so = |path: &String| path.ends_with(&format!("/{name}"));
        let is_below = |path: &String| path.contains(&format!("/{name}"));
        let known =
            file && there.iter().any(ends_so) || folder && (root.join(name).is_dir() || there.iter().any(is_below));
        assert!(known || !(file || folder), "README.md or docs name {name}, which isn't there");
    }
}
