//! The layers inside the model: a module uses only its own layer, and those below it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::ROOT;
use crate::architecture::{code, rust_files};

/// From the bottom up.
const LAYERS: [&str; 6] = ["vocabulary", "cluster", "diagnosis", "commands", "lessons", "update"];

/// Each file that uses a higher layer, and that layer.
const EXCEPTIONS: [(&str, &str); 8] = [
    // These structs own all state, including that of the higher layers.
    ("cluster/state/group.rs", "diagnosis"),
    ("cluster/state/shared.rs", "lessons"),
    // Messages carry the lesson and its queries.
    ("cluster/messages.rs", "lessons"),
    // A decision may be a step's score.
    ("cluster/decisions.rs", "lessons"),
    // The lower layers ask about the lesson only here.
    ("cluster/state/lesson.rs", "lessons"),
    // Only the timeline knows when each write was acknowledged.
    ("cluster/restore/copies.rs", "diagnosis"),
    // Whatever suggests a rejoin asks the repairs what it would discard.
    ("cluster/wording.rs", "diagnosis"),
    // Advice names a command only if the lab would accept it.
    ("diagnosis/advice.rs", "commands"),
];

struct Source {
    /// The path below `src/model`.
    name: String,
    /// An index into [`LAYERS`].
    layer: usize,
    code: String,
}

fn sources() -> Vec<Source> {
    let root = Path::new(ROOT).join("src/model");
    let source = |path: &Path| {
        let name = path.strip_prefix(&root).unwrap().to_str().unwrap().to_owned();
        let top = name.split(['/', '.']).next().unwrap();
        let layer = LAYERS.iter().position(|layer| *layer == top);
        Source {
            layer: layer.unwrap_or_else(|| panic!("{name} is in no layer")),
            name,
            code: code(path),
        }
    };

    let files = rust_files(&root);
    let modules = files.iter().filter(|path| !path.ends_with("lib.rs"));
    modules.map(|path| source(path)).collect()
}

/// The identifier at the start of a text.
fn identifier(text: &str) -> &str {
    let mut words = text.split(|c: char| !c.is_alphanumeric() && c != '_');
    words.next().unwrap_or_default()
}

/// The lowest layer that defines a function of each name. A method of `Model` needs no import, wherever it is defined.
fn layers_of_functions(sources: &[Source]) -> BTreeMap<&str, usize> {
    let mut layers = BTreeMap::new();
    for source in sources {
        for name in source.code.split("fn ").skip(1).map(identifier) {
            let layer = layers.entry(name).or_insert(source.layer);
            *layer = source.layer.min(*layer);
        }
    }

    // Shorter names, such as `find`, may as well be those of the standard library.
    layers.retain(|name, _| name.contains('_') && name.len() > 10);
    layers
}

/// The names that `lib.rs` exports from a layer.
fn layers_of_exports() -> BTreeMap<String, usize> {
    let lib = code(&Path::new(ROOT).join("src/model/lib.rs"));
    let mut layers = BTreeMap::new();
    for path in lib.lines().filter_map(|line| line.strip_prefix("pub use ")) {
        let layer = LAYERS.iter().position(|layer| *layer == identifier(path)).unwrap();
        let (_, names) = path.rsplit_once("::").unwrap();
        for name in names.split([' ', '{']).map(identifier).filter(|name| !name.is_empty()) {
            layers.insert(name.to_owned(), layer);
        }
    }
    layers
}

#[test]
fn modules_use_only_the_layers_below_them() {
    let sources = sources();
    let functions = layers_of_functions(&sources);
    let mut imports = layers_of_exports();
    imports.extend(LAYERS.iter().map(ToString::to_string).zip(0..));

    let mut found: BTreeMap<(&str, &str), BTreeSet<&str>> = BTreeMap::new();
    for source in &sources {
        let mut note = |name, layer: Option<&usize>| {
            if let Some(&layer) = layer.filter(|layer| **layer > source.layer) {
                found.entry((&source.name, LAYERS[layer])).or_default().insert(name);
            }
        };

        for path in source.code.split("crate::").skip(1) {
            let list = path.strip_prefix('{').and_then(|list| list.split(';').next());
            let names = list.unwrap_or(identifier(path)).split(',');
            for name in names.map(|name| identifier(name.trim())) {
                note(name, imports.get(name));
            }
        }

        for call in source.code.split('.').skip(1) {
            let name = identifier(call);
            if call[name.len()..].starts_with('(') {
                note(name, functions.get(name));
            }
        }
    }

    let unused: Vec<_> = EXCEPTIONS.iter().filter(|pair| found.remove(*pair).is_none()).collect();
    assert!(found.is_empty(), "these files use a higher layer: {found:#?}");
    assert!(unused.is_empty(), "these exceptions aren't needed any more: {unused:?}");
}
