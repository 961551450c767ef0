//! Architecture checks: layering, purity, and that the docs match the tables in the code.

use std::fs;
use std::path::{Path, PathBuf};

use crate::ROOT;

/// The crates that use no clock, threads, processes or network.
const PURE_CRATES: [&str; 11] = [
    "data",
    "cluster",
    "control",
    "lesson",
    "lab",
    "scenario",
    "recording",
    "report",
    "homework",
    "chaos",
    "ui",
];

fn sources() -> Vec<PathBuf> {
    let found = rust_files(&Path::new(ROOT).join("src"));
    assert!(found.len() > 30, "the sources were not found");
    found
}

/// The Rust files below a directory.
pub fn rust_files(folder: &Path) -> Vec<PathBuf> {
    files_with_extension(folder, "rs")
}

fn files_with_extension(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files_with_extension(&path, extension));
        } else if path.extension().is_some_and(|end| end == extension) {
            found.push(path);
        }
    }
    found
}

/// Whether a file is src/runtime/docker.rs or below src/runtime/docker, for "runtime/docker".
pub fn is_within(path: &Path, module: &str) -> bool {
    let inside = path.strip_prefix(Path::new(ROOT).join("src")).unwrap();
    inside.starts_with(module) || inside == Path::new(module).with_extension("rs")
}

/// "app" for src/app.rs and src/app/headless.rs.
fn top_module(path: &Path) -> String {
    let inside = path.strip_prefix(Path::new(ROOT).join("src")).unwrap();
    inside
        .iter()
        .next()
        .unwrap()
        .to_string_lossy()
        .trim_end_matches(".rs")
        .to_owned()
}

/// The code of a file without its tests and comments.
pub fn code(path: &Path) -> String {
    let text = fs::read_to_string(path).unwrap();
    let code = text.split("#[cfg(test)]\nmod tests").next().unwrap_or_default();
    code.lines()
        .filter(|l| !l.trim_start().starts_with("//"))
        .collect::<Vec<_>>()
        .join("\n")
}

/// The names of the dependencies of a crate in `src`. The compiler refuses imports from any other crate.
fn dependencies(name: &str) -> Vec<String> {
    let text = fs::read_to_string(format!("{ROOT}/src/{name}/Cargo.toml")).unwrap();
    let manifest: toml::Table = text.parse().unwrap();
    manifest["dependencies"].as_table().unwrap().keys().cloned().collect()
}

#[test]
fn pure_crates_depend_on_no_io() {
    for name in PURE_CRATES {
        for dependency in dependencies(name) {
            let is_pure = match dependency.strip_prefix("replab-") {
                Some(other) => PURE_CRATES.contains(&other),
                None => !dependency.starts_with("tokio"),
            };
            assert!(is_pure, "{name} depends on {dependency}");
        }
    }
}

#[test]
fn pure_crates_use_no_io_of_the_standard_library() {
    for path in sources() {
        if !PURE_CRATES.contains(&top_module(&path).as_str()) {
            continue;
        }

        let code = code(&path);
        for word in [
            "Instant::now",
            "SystemTime",
            ".await",
            "std::net",
            "std::process",
            "thread::",
        ] {
            assert!(!code.contains(word), "{} uses {word}", path.display());
        }
    }
}

#[test]
fn only_the_setup_names_the_concrete_runtimes() {
    let allowed = ["runtime", "app/setup", "app/cmd/clean", "app/cmd/doctor"];
    for path in sources() {
        if allowed.iter().any(|module| is_within(&path, module)) {
            continue;
        }
        let code = code(&path);
        for module in ["runtime::docker", "runtime::process"] {
            assert!(!code.contains(module), "{} imports {module}", path.display());
        }
    }
}

/// Any other start could undo a later `kill` or `stop`. A new node can't have had one.
#[test]
fn existing_nodes_are_only_started_by_launch() {
    let mut starters = sources();
    starters.retain(|path| is_within(path, "drive") && code(path).contains("runtime.start("));
    starters.sort();
    let drive = Path::new(ROOT).join("src/drive");
    assert_eq!(starters, [drive.join("halts.rs"), drive.join("member.rs")]);
}

/// A wildcard pattern would silently ignore a new command, so the guide names every file that has one elsewhere.
#[test]
fn only_the_commands_module_matches_on_commands() {
    let modules = ["cluster/command", "control/commands"];
    let guide = include_str!("../../../docs/CONTRIBUTING.md");
    let (_, recipe) = guide.split_once("## Add a command").unwrap();
    let (recipe, _) = recipe.split_once("\n## ").unwrap();

    let mut wrong = Vec::new();
    for path in sources() {
        let name = path.strip_prefix(ROOT).unwrap().to_str().unwrap();
        if !modules.iter().any(|module| is_within(&path, module)) && !recipe.contains(name) {
            wrong.extend(
                command_patterns(&code(&path))
                    .iter()
                    .map(|line| format!("{name}: {line}")),
            );
        }
    }

    assert!(
        wrong.is_empty(),
        "ask `facts`, or a function of the command's module:\n{}",
        wrong.join("\n")
    );
}

#[test]
fn command_patterns_are_told_from_expressions() {
    for (code, is_pattern) in [
        ("Command::Trace(_) => 1,", true),
        ("Some(LabCommand::Reset) if is_open => 1,", true),
        ("(group, Command::Rule(rule), _) => 1,", true),
        ("Command::Why(_)\n    | Other => 1,", true),
        ("MemberCommand::Follow {\n    standby,\n} => 1,", true),
        ("if let Command::Rule(rule) = command {", true),
        ("matches!(\n    command.inner(),\n    Command::Link(_)\n)", true),
        ("1 => Command::Trace(trace),\n2 => other,", false),
        (
            "let is_one = matches!(a, 1) && command == LabCommand::Reset.into();",
            false,
        ),
        ("CliCommand::Up(args) => 1,", false),
    ] {
        assert_eq!(!command_patterns(code).is_empty(), is_pattern, "{code}");
    }
}

/// The rest of each line at which a pattern names a variant of `Command` or of one of its families.
fn command_patterns(code: &str) -> Vec<&str> {
    let families = include_str!("../../../src/cluster/command.rs");
    let is_name_part = |c: char| c.is_alphanumeric() || c == '_';

    let mut found = Vec::new();
    for (at, _) in code.match_indices("Command::") {
        let before = code[..at].trim_end_matches(is_name_part);
        let path = &code[before.len()..];
        let (type_name, variant) = path.split_once("::").unwrap();
        let is_ours = type_name == "Command" || families.contains(&format!(" {type_name} "));
        let is_variant = variant.starts_with(char::is_uppercase) && variant[1..].starts_with(char::is_lowercase);
        if !is_ours || !is_variant {
            continue;
        }

        let is_in_matches = before
            .rsplit_once("matches!")
            .is_some_and(|(_, arguments)| after_brackets(arguments).is_none());
        if is_in_matches || ends_as_pattern(variant.trim_start_matches(is_name_part)) {
            found.extend(path.lines().next());
        }
    }
    found
}

/// Whether this text, which follows a variant's name, leads to the end of a pattern.
fn ends_as_pattern(text: &str) -> bool {
    let mut rest = after_brackets(text).unwrap_or_default();
    // The variant may stand in a tuple, or in another variant.
    if rest.starts_with(", ") {
        rest = rest.trim_start_matches(|c| !matches!(c, ')' | '\n'));
    }
    let rest = rest.trim_start_matches([')', ']']).trim_start();
    ["=>", "| ", "if ", "= "].iter().any(|end| rest.starts_with(end))
}

/// The text after the brackets that it begins with, if any. None if they aren't closed.
fn after_brackets(text: &str) -> Option<&str> {
    if !text.starts_with('(') && !text.starts_with(" {") {
        return Some(text);
    }

    let mut depth = 0;
    for (at, character) in text.char_indices() {
        match character {
            '(' | '{' => depth += 1,
            ')' | '}' if depth == 1 => return Some(&text[at + 1..]),
            ')' | '}' => depth -= 1,
            _ => {}
        }
    }
    None
}

/// Lessons name panels in italics (*Replication*) and keys in backticks.
#[test]
fn lessons_name_panels_and_keys_that_exist() {
    use replab_lesson::script::StepKind;
    use replab_ui::input::bindings::TABLE;
    use replab_ui::input::keys::Key;
    let panels: Vec<&str> = replab_ui::view::Panel::ALL
        .iter()
        .flat_map(|p| [p.title(), p.tab_label()])
        .collect();
    let is_key = |c: char| TABLE.iter().any(|row| row.keys.contains(&Key::Char(c)));
    let mut wrong = Vec::new();
    let mut named = 0;

    for (name, _) in replab_scenario::SHIPPED {
        let script = replab_scenario::load(name).unwrap().script;
        let mut texts = vec![script.summary];
        for step in script.steps {
            texts.extend(step.note.into_iter().chain(step.hints));
            match step.kind {
                StepKind::Say(text) | StepKind::Observe(text) => texts.push(text),
                StepKind::Ask(ask) => texts.extend([vec![ask.text, ask.why], ask.choices].concat()),
                _ => {}
            }
        }

        for text in texts
            .iter()
            .map(|text| text.split_whitespace().collect::<Vec<_>>().join(" "))
        {
            for (end, _) in text.match_indices("* panel") {
                let panel = text[..end].rsplit('*').next().unwrap_or_default();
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
        }
    }

    assert!(wrong.is_empty(), "{wrong:#?}");
    assert!(named > 4, "{named} panels named");
}

#[test]
fn sql_is_only_in_pg() {
    let modules = ["data", "cluster", "control", "lesson", "lab", "ui", "scenario"];
    for path in sources().iter().filter(|p| !modules.contains(&top_module(p).as_str())) {
        if top_module(path) == "pg" || is_within(path, "exam/audit/sql") {
            continue;
        }
        let code = code(path);
        for word in ["SELECT ", "INSERT INTO", "UPDATE ", "ALTER SYSTEM"] {
            assert!(!code.contains(word), "{} has SQL ({word})", path.display());
        }
    }
}

/// Asserts that the table of a page whose first row starts with `first_cell` has these rows. `REPLAB_BLESS=1` writes
/// them.
fn assert_table(page: &str, first_cell: &str, rows: &str) {
    let path = Path::new(ROOT).join(page);
    let text = fs::read_to_string(&path).unwrap();
    let start = text
        .find(&format!("\n{first_cell}"))
        .unwrap_or_else(|| panic!("{page} has no row {first_cell}"))
        + 1;
    let end = text[start..]
        .find("\n\n")
        .map_or(text.trim_end().len(), |length| start + length);

    if std::env::var_os("REPLAB_BLESS").is_some() {
        fs::write(path, format!("{}{}{}", &text[..start], rows.trim_end(), &text[end..])).unwrap();
    } else {
        assert_eq!(
            &text[start..end],
            rows.trim_end(),
            "{page}: REPLAB_BLESS=1 cargo test --test model docs_"
        );
    }
}

#[test]
fn docs_list_every_command_quantity_field_and_key() {
    use replab_scenario::fields::{ACTIONS, STEP};
    let page = "docs/reference/scenario-format.md";
    let row = |name: &str, help: &str| format!("| `{}` | {help} |\n", name.trim().replace('|', "\\|"));
    let commands =
        replab_cluster::command::all_command_specs().map(|c| row(&format!("{} {}", c.verb, c.usage), c.help));
    assert_table(
        "docs/reference/lab-commands.md",
        "| `sync off",
        &commands.collect::<String>(),
    );
    let quantities = replab_lesson::condition::QUANTITIES.iter().map(|q| {
        row(
            &q.of
                .placeholder_name()
                .map_or_else(|| q.name.to_owned(), |of| format!("{}({of})", q.name)),
            q.help,
        )
    });
    assert_table(page, "| `state(node)`", &quantities.collect::<String>());
    let (actions, others): (Vec<_>, Vec<_>) = STEP.fields.iter().partition(|field| ACTIONS.contains(&field.name));
    assert_table(
        page,
        "| `say`",
        &actions
            .iter()
            .map(|field| row(field.name, field.help))
            .collect::<String>(),
    );

    let others = others.iter().map(|field| {
        let with = if field.with.is_empty() {
            "all".to_owned()
        } else {
            field.with.join(", ")
        };
        row(field.name, &format!("{with} | {}", field.help))
    });
    assert_table(page, "| `chapter`", &others.collect::<String>());

    for (page, table) in [
        ("docs/learning/recordings.md", replab_ui::past::seek_keys_markdown()),
        ("docs/reference/keys.md", replab_ui::input::bindings::markdown_table()),
    ] {
        for table in table.split("\n\n") {
            assert_table(page, table.lines().next().unwrap(), table);
        }
    }
}

#[test]
fn docs_list_every_symptom() {
    use replab_cluster::symptom::{Level, Question, Symptom};
    let of_level = |level| Symptom::ALL.into_iter().filter(move |symptom| symptom.level() == level);

    let questions = Question::ALL.map(|question| {
        let [problems, warnings] = [Level::Problem, Level::Warning].map(|level| {
            let answers = of_level(level).filter(|symptom| symptom.spec().questions.contains(&question));
            answers
                .map(|symptom| format!("`{symptom}`"))
                .collect::<Vec<_>>()
                .join(", ")
        });
        format!("| {question} | {problems} | {warnings} |\n")
    });
    assert_table(
        "docs/reference/findings.md",
        "| Are commits finishing?",
        &questions.concat(),
    );

    for (level, heading) in [(Level::Problem, "| problem |"), (Level::Warning, "| warning |")] {
        let mut table = format!("{heading} when | counts after |\n|---|---|---|\n");
        for symptom in of_level(level) {
            let grace = match symptom.spec().grace_ms {
                0 => String::new(),
                ms => format!("{} s ", ms as f64 / 1e3),
            };
            table += &format!("| `{symptom}` | {} | {grace}|\n", symptom.spec().when);
        }
        assert_table("docs/reference/findings.md", heading, &table);
    }
}

/// A file or folder in backticks, by the end of its path: `relay/faults.rs`, `control/commands/`.
#[test]
fn docs_name_files_that_exist() {
    let root = Path::new(ROOT);
    let generated = ["docs/learning/course", "docs/learning/cheat-sheet.md"].map(|path| root.join(path));
    let mut pages = files_with_extension(&root.join("docs"), "md");
    pages.retain(|page| !generated.iter().any(|path| page.starts_with(path)));
    pages.push(root.join("README.md"));
    assert!(pages.len() > 30, "the pages were not found");

    let texts: Vec<String> = pages.iter().map(|page| fs::read_to_string(page).unwrap()).collect();
    let files = sources().into_iter().chain(rust_files(&root.join("tests")));
    let there: Vec<String> = files.map(|path| format!("/{}", path.display())).collect();

    for name in texts.iter().flat_map(|text| text.split('`').skip(1).step_by(2)) {
        let file = Path::new(name).extension().is_some_and(|end| end == "rs") && !name.contains(' ');
        let plain = |c: char| c.is_ascii_lowercase() || "_/".contains(c);
        let folder = name.len() > 1 && name.ends_with('/') && !name.contains("//") && name.chars().all(plain);
        let ends_so = |path: &String| path.ends_with(&format!("/{name}"));
        let is_below = |path: &String| path.contains(&format!("/{name}"));
        let known =
            file && there.iter().any(ends_so) || folder && (root.join(name).is_dir() || there.iter().any(is_below));
        assert!(
            known || !(file || folder),
            "README.md or docs name {name}, which isn't there"
        );
    }
}

/// Cargo ignores a profile's `strip` for a package that has an override.
#[test]
fn the_programs_overrides_strip_it() {
    let manifest: toml::Table = include_str!("../../../Cargo.toml").parse().unwrap();
    for profile in ["release", "dist"] {
        let program = &manifest["profile"][profile]["package"]["replab"];
        assert_eq!(program["strip"].as_str(), Some("symbols"), "{profile}");
    }
}
