//! "On your own server": the commands that repeat a lesson without replab. They become the lesson's last texts, and are never run.

use std::sync::LazyLock;

use crate::model::commands::closest_spelling;
use crate::model::lessons::script::{RECIPE_HEADING, Step, StepKind};
use crate::scenario::fields;
use crate::scenario::table::TomlTable;
use crate::scenario::tree::FileReader;

/// A lesson ends with at most this many recipes.
const RECIPES_MAX: usize = 9;

/// How to do something on plain PostgreSQL servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recipe {
    /// What `own_server` calls it; empty for a lesson's own recipe.
    pub name: String,
    pub title: String,
    /// What to know first (markdown); may be empty.
    pub text: String,
    /// What to type.
    pub commands: String,
    /// The query that shows the effect; may be empty.
    pub query: String,
    /// The address of a page of the manual; may be empty.
    pub manual: String,
}

/// The recipes that ship with the program, in the order of the cheat sheet.
pub static SHIPPED_RECIPES: LazyLock<Vec<Recipe>> = LazyLock::new(|| {
    let source = include_str!("../../assets/recipes.toml");
    let mut reader = FileReader::new("assets/recipes.toml", source);
    let tree = reader.parse_and_check_toml(&fields::RECIPES);
    let all = tree.map(|tree| Recipe::all_in(&TomlTable { source, fields: &tree, heading: 0..0 }));
    let (all, diagnostics) = reader.finish(all);
    all.unwrap_or_else(|| unreachable!("the tests read this file: {diagnostics}"))
});

impl Recipe {
    fn all_in(file: &TomlTable<'_>) -> Vec<Self> {
        let read = |table: &TomlTable<'_>| {
            let [name, title, text, commands, query, manual] = ["name", "title", "text", "commands", "query", "manual"]
                .map(|field| table.text(field).map_or(String::new(), |value| value.text.trim().to_owned()));
            Self { name, title, text, commands, query, manual }
        };
        file.tables("recipe").iter().map(read).collect()
    }

    /// Its text, its code and its link, in markdown.
    pub fn markdown(&self) -> String {
        let code = format!("{}\n{}", self.commands, self.query);
        let longest_run = code.split(|c| c != '`').map(str::len).max().unwrap_or(0);
        let fence = "`".repeat(longest_run.max(2) + 1);
        format!("{}\n\n{fence}\n{}\n{fence}\n\n{}", self.text, code.trim(), self.manual).trim_end().to_owned()
    }
}

/// The texts that a lesson ends with: the shipped recipes that it names, and then its own.
pub(super) fn read_closing_steps(reader: &mut FileReader<'_>, file: &TomlTable<'_>) -> Vec<Step> {
    let count = file.texts("own_server").len() + file.items("recipe").len();
    if count > RECIPES_MAX {
        let span = file.key_span("own_server").or_else(|| file.key_span("recipe")).unwrap_or(0..0);
        reader.error(span, format!("a lesson ends with at most {RECIPES_MAX} recipes"));
        return Vec::new();
    }
    let mut recipes = Vec::new();
    for name in file.texts("own_server") {
        if let Some(recipe) = SHIPPED_RECIPES.iter().find(|recipe| recipe.name == name.text) {
            recipes.push(recipe.clone());
            continue;
        }
        let names = || SHIPPED_RECIPES.iter().map(|recipe| recipe.name.as_str());
        let hint = match closest_spelling(&name.text, names()) {
            Some(near) => format!("did you mean `{near}`?"),
            None => format!("write a [[recipe]], or name one of {}", names().collect::<Vec<_>>().join(", ")),
        };
        reader.error(name.span, format!("there is no recipe `{:.40}`; {hint}", name.text));
    }
    recipes.extend(Recipe::all_in(file));
    // The list of steps shows headings, so the title stays out of them: it could give an exercise away.
    let step = |(number, recipe): (usize, &Recipe)| {
        let part = if count > 1 { format!(" ({number} of {count})") } else { String::new() };
        let text = format!("# {RECIPE_HEADING}{part}\n\n**{}.** {}", recipe.title, recipe.markdown());
        Step::new(format!("{RECIPE_HEADING}{part}"), StepKind::Say(text))
    };
    (1..).zip(&recipes).map(step).collect()
}
