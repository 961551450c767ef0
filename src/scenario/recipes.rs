//! "On your own server": the commands that repeat a lesson without replab. They become the lesson's last texts, and are
//! never run.

use std::sync::LazyLock;

use replab_cluster::command::closest_spelling;
use replab_data::text::joined;
use replab_lesson::script::{RECIPE_HEADING, Script, Step, StepKind};

use crate::fields;
use crate::markdown::remove_common_indentation;
use crate::table::TomlTable;
use crate::tree::FileReader;

/// A lesson ends with at most this many recipes.
const RECIPES_MAX: usize = 9;

/// How to do something on plain PostgreSQL servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recipe {
    /// What `own_server` calls it; empty for a lesson's own recipe.
    pub name: String,
    pub title: String,
    /// One sentence that says what it is for; may be empty.
    pub purpose: String,
    /// The explanation (markdown); may be empty. It follows the commands if there is a purpose.
    text: String,
    /// The names of the shipped recipes that must be followed before it.
    pub needs: Vec<String>,
    /// The harm that it can do on a cluster in use (markdown); may be empty.
    pub warning: String,
    /// What to do differently on other setups (markdown).
    pub differences: Vec<String>,
    /// The query that shows whether the differences apply, or else the warning; may be empty.
    pub check: String,
    /// What to type.
    pub commands: String,
    /// The query that shows the effect; may be empty.
    pub query: String,
    /// The address of a page of the manual; may be empty.
    pub manual: String,
}

/// The recipes that ship with the program.
pub static SHIPPED_RECIPES: LazyLock<Vec<Recipe>> = LazyLock::new(|| {
    let source = include_str!("assets/recipes.toml");
    let mut reader = FileReader::new("assets/recipes.toml", source);
    let tree = reader.parse_and_check_toml(&fields::RECIPES);
    let all = tree.map(|tree| {
        Recipe::all_in(&TomlTable {
            source,
            fields: &tree,
            heading: 0..0,
        })
    });
    let (all, diagnostics) = reader.finish(all);
    all.unwrap_or_else(|| unreachable!("the tests read this file: {diagnostics}"))
});

impl Recipe {
    fn all_in(file: &TomlTable<'_>) -> Vec<Self> {
        let read = |table: &TomlTable<'_>| {
            let text_of = |field| match table.text(field) {
                Some(value) => remove_common_indentation(&value.text).trim().to_owned(),
                None => String::new(),
            };
            let list_of = |field| table.texts(field).into_iter().map(|value| value.text).collect();
            Self {
                name: text_of("name"),
                title: text_of("title"),
                purpose: text_of("purpose"),
                text: text_of("text"),
                needs: list_of("needs"),
                differences: list_of("differences"),
                warning: text_of("warning"),
                check: text_of("check"),
                commands: text_of("commands"),
                query: text_of("query"),
                manual: text_of("manual"),
            }
        };
        file.tables("recipe").iter().map(read).collect()
    }

    /// The shipped recipe of this name.
    pub fn shipped(name: &str) -> Option<&'static Self> {
        SHIPPED_RECIPES.iter().find(|recipe| recipe.name == name)
    }

    /// Its title, and then [`Self::markdown`].
    pub fn markdown_with_title(&self) -> String {
        format!("**{}.** {}", self.title, self.markdown())
    }

    /// Everything but its title, in markdown.
    pub fn markdown(&self) -> String {
        let code = code_block(&format!("{}\n{}", self.commands, self.query));
        let introduction = self.introduction();
        let warning = self.warning_paragraphs();
        let mut paragraphs = if self.purpose.is_empty() {
            vec![format!("{introduction}{warning}{}\n\n{code}", self.text)]
        } else {
            vec![
                format!("{}\n\n{warning}{code}", introduction.trim_end()),
                self.text.clone(),
            ]
        };

        if !self.differences.is_empty() {
            paragraphs.push(format!("**Other setups**\n\n- {}", self.differences.join("\n- ")));
            paragraphs.extend(self.check_block());
        }

        let is_address = self.manual.starts_with("http") && !self.manual.contains([' ', '<', '>']);
        paragraphs.push(if is_address {
            format!("<{}>", self.manual)
        } else {
            self.manual.clone()
        });

        paragraphs.retain(|paragraph| !paragraph.is_empty());
        paragraphs.join("\n\n")
    }

    /// Its purpose, and what to do and to read first. Each sentence ends with a space.
    fn introduction(&self) -> String {
        let mut text = String::new();
        if !self.purpose.is_empty() {
            text += &format!("{} ", self.purpose);
        }
        if !self.needs.is_empty() {
            let needed = self.needs.iter().filter_map(|name| Self::shipped(name));
            let titles = needed.map(|recipe| format!("\"{}\"", recipe.title));
            text += &format!("Do {} first. ", joined(titles, " and "));
        }
        if !self.differences.is_empty() {
            text += "Read *Other setups* below before you start. ";
        }
        text
    }

    fn warning_paragraphs(&self) -> String {
        let mut text = String::new();
        if !self.warning.is_empty() {
            text += &format!("**Warning:** {}\n\n", self.warning);
        }
        match self.check_block() {
            Some(check) if self.differences.is_empty() => format!("{}\n\n{check}\n\n", text.trim_end()),
            _ => text,
        }
    }

    fn check_block(&self) -> Option<String> {
        (!self.check.is_empty()).then(|| code_block(&self.check))
    }
}

/// Fences code with more backticks than it has in a row.
fn code_block(code: &str) -> String {
    let longest_run = code.split(|c| c != '`').map(str::len).max().unwrap_or(0);
    let fence = "`".repeat(longest_run.max(2) + 1);
    format!("{fence}\n{}\n{fence}", code.trim())
}

/// The recipes that the text on the screen only names.
pub fn related_recipes(script: &Script) -> impl Iterator<Item = &'static Recipe> {
    let names: &[String] = match script.displayed_text_step() {
        Some(step) => &step.related_recipes,
        None => &[],
    };
    names.iter().filter_map(|name| Recipe::shipped(name))
}

/// The recipes that a lesson ends with.
#[derive(Default)]
pub(super) struct ClosingRecipes {
    /// A text for each shipped recipe in `own_server`, and then for each of its own.
    steps: Vec<Step>,
    /// The names in `see_also`, and those that any of its recipes needs, in the order of `recipes.toml`.
    related: Vec<String>,
}

impl ClosingRecipes {
    pub(crate) fn read(reader: &mut FileReader<'_>, file: &TomlTable<'_>) -> Self {
        let count = file.texts("own_server").len() + file.items("recipe").len();
        if count > RECIPES_MAX {
            let span = file
                .key_span("own_server")
                .or_else(|| file.key_span("recipe"))
                .unwrap_or(0..0);
            reader.error(span, format!("a lesson ends with at most {RECIPES_MAX} recipes"));
            return Self::default();
        }

        let mut shown: Vec<Recipe> = find_shipped(reader, file, "own_server").into_iter().cloned().collect();
        let mut related = find_shipped(reader, file, "see_also");
        related.extend(
            shown
                .iter()
                .flat_map(|recipe| &recipe.needs)
                .filter_map(|name| Recipe::shipped(name)),
        );
        for recipe in file.tables("recipe") {
            related.extend(find_shipped(reader, &recipe, "needs"));
        }

        let needed: Vec<&String> = related.iter().flat_map(|recipe| &recipe.needs).collect();
        let is_related =
            |recipe: &&Recipe| (related.contains(recipe) || needed.contains(&&recipe.name)) && !shown.contains(recipe);
        let related = SHIPPED_RECIPES
            .iter()
            .filter(is_related)
            .map(|recipe| recipe.name.clone())
            .collect();

        shown.extend(Recipe::all_in(file));
        // The list of steps shows headings, so the title stays out of them: it could give an exercise away.
        let step = |(number, recipe): (usize, &Recipe)| {
            let part = if count > 1 {
                format!(" ({number} of {count})")
            } else {
                String::new()
            };
            let text = format!("# {RECIPE_HEADING}{part}\n\n{}", recipe.markdown_with_title());
            Step::new(format!("{RECIPE_HEADING}{part}"), StepKind::Say(text))
        };

        Self {
            steps: (1..).zip(&shown).map(step).collect(),
            related,
        }
    }

    /// Adds the recipes' texts to a lesson's steps, and names the related recipes in its last text.
    pub(crate) fn append_to(&self, steps: &mut Vec<Step>) {
        steps.extend_from_slice(&self.steps);
        if let Some(last_text) = steps.iter_mut().rfind(|step| step.is_text()) {
            last_text.related_recipes.clone_from(&self.related);
        }
    }
}

/// The shipped recipes that a field names. An unknown name is an error.
fn find_shipped(reader: &mut FileReader<'_>, table: &TomlTable<'_>, field: &str) -> Vec<&'static Recipe> {
    let mut recipes = Vec::new();
    for name in table.texts(field) {
        if let Some(recipe) = Recipe::shipped(&name.text) {
            recipes.push(recipe);
        } else if reader.is_error_limit_reached() {
            reader.count_omitted_diagnostic();
        } else {
            let names = || SHIPPED_RECIPES.iter().map(|recipe| recipe.name.as_str());
            let hint = match closest_spelling(&name.text, names()) {
                Some(near) => format!("did you mean `{near}`?"),
                None => format!(
                    "write a [[recipe]], or name one of {}",
                    names().collect::<Vec<_>>().join(", ")
                ),
            };
            reader.error(name.span, format!("there is no recipe `{:.40}`; {hint}", name.text));
        }
    }
    recipes
}
