//! Help texts: subcommands grouped by purpose, each with the global options that affect it, and the list of lab
//! commands.

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command, CommandFactory as _};
use replab_cluster::command::all_command_specs;
use replab_scenario::course::has_toml_extension;

use crate::cli::Cli;

/// Sets of global options, by their long names.
type OptionSets = &'static [&'static [&'static str]];

const SELECT: &[&str] = &["runtime", "image", "pg-bin", "postgres"];
const START: &[&str] = &["relays", "no-fetch", "set", "disk-floor"];
const SCREEN: &[&str] = &["no-color", "theme", "ascii"];
const OUTPUT: &[&str] = &["json", "quiet"];
const QUIET: &[&str] = &["quiet"];
/// A command that starts no lab or prints nothing already obeys these, so a script may pass them everywhere.
const HARMLESS: &[&str] = &["quiet", "runtime", "no-fetch"];
const SESSION: &[&str] = &["record", "share", "join"];
const CONSENT: &[&str] = &["allow-shell"];
const COURSE: &[&str] = &["course"];
const LAB: OptionSets = &[SELECT, START, SCREEN, OUTPUT, SESSION, &["read-only"]];

/// The headings of `replab --help`, their subcommands, and the global options that affect each subcommand.
const SECTIONS: [(&str, &[(&str, OptionSets)]); 5] = [
    (
        "Learn",
        &[
            (
                "play",
                &[SELECT, START, SCREEN, OUTPUT, SESSION, CONSENT, COURSE, &["read-only"]],
            ),
            ("list", &[COURSE, SELECT, &["no-fetch", "json"]]),
            ("replay", &[SCREEN, OUTPUT]),
            ("checklist", &[]),
        ],
    ),
    (
        "Experiment",
        &[
            ("up", LAB),
            ("do", &[CONSENT, OUTPUT, &["read-only"]]),
            ("status", &[OUTPUT]),
            ("psql", &[]),
            ("shell", &[CONSENT, &["read-only"]]),
            ("chaos", &[SELECT, START, OUTPUT, SESSION]),
            ("price", &[SELECT, START, OUTPUT, SESSION]),
            ("eject", &[&["image", "postgres", "set"]]),
        ],
    ),
    (
        "Test your application",
        &[
            ("testdb", &[SELECT, START, SESSION, QUIET]),
            ("run", &[QUIET]),
            ("env", &[&["json"]]),
            ("exam", &[SELECT, START, SCREEN, OUTPUT, SESSION]),
        ],
    ),
    (
        "Teach",
        &[
            (
                "class",
                &[COURSE, CONSENT, SELECT, START, SCREEN, OUTPUT, SESSION, &["read-only"]],
            ),
            ("notes", &[SCREEN, OUTPUT, &["read-only"]]),
            ("share", &[OUTPUT]),
            (
                "course",
                &[
                    COURSE,
                    CONSENT,
                    SELECT,
                    START,
                    &["quiet", "theme", "share", "join", "read-only"],
                ],
            ),
            ("student-copy", &[COURSE, QUIET]),
            ("grade", &[COURSE, OUTPUT]),
            ("export", &[CONSENT, SELECT, START, &["quiet", "theme"]]),
            ("new", &[QUIET]),
            ("check", &[COURSE, CONSENT, OUTPUT]),
            ("schema", &[]),
        ],
    ),
    (
        "Set up",
        &[
            ("doctor", &[SELECT, &["relays", "no-fetch", "disk-floor", "json"]]),
            ("clean", &[OUTPUT, &["read-only"]]),
            ("image", &[OUTPUT, &["image", "postgres"]]),
            ("completions", &[]),
            ("man", &[]),
        ],
    ),
];

/// The subcommand as an error names it, and the global options that affect it. Narrower than [`SECTIONS`] where the
/// arguments matter.
fn effective_options(matches: &ArgMatches) -> Option<(&str, OptionSets)> {
    let (name, args) = matches.subcommand()?;
    let (_, listed) = SECTIONS
        .into_iter()
        .flat_map(|(_, rows)| rows)
        .find(|(known, _)| *known == name)?;
    let found: (&str, OptionSets) = match (name, args.subcommand_name()) {
        ("list", _) if args.get_flag("recordings") => (name, &[&["json"]]),
        ("list", _) if args.get_flag("progress") => (name, &[COURSE, &["json"]]),
        ("export", _)
            if !args
                .get_one::<String>("recording")
                .is_some_and(|name| has_toml_extension(name)) =>
        {
            (name, &[&["theme"]])
        }
        ("image", Some("build")) => ("image build", &[&["image", "postgres", "quiet"]]),
        ("image", _) => ("image list", &[&["json"]]),
        _ => (name, *listed),
    };
    Some(found)
}

/// Fails if the command line has global options that would have no effect on the subcommand.
pub fn refuse_unused_options(matches: &ArgMatches) -> Result<(), clap::Error> {
    let Some((subcommand, option_sets)) = effective_options(matches) else {
        return Ok(());
    };
    let applies = |long: &str| {
        option_sets
            .iter()
            .chain([&SCREEN, &HARMLESS])
            .any(|set| set.contains(&long))
    };

    let root = Cli::command();
    let unused: Vec<String> = root
        .get_arguments()
        .filter(|arg| matches.value_source(arg.get_id().as_str()) == Some(ValueSource::CommandLine))
        .filter_map(Arg::get_long)
        .filter(|&long| !applies(long))
        .map(|long| format!("--{long}"))
        .collect();
    if unused.is_empty() {
        return Ok(());
    }

    let text = format!(
        "{} would have no effect on {subcommand}; `replab help {subcommand}` lists its options\n",
        unused.join(", ")
    );
    Err(clap::Error::raw(ErrorKind::ArgumentConflict, text))
}

/// The command line as it is parsed. A subcommand's help shows only the global options that affect it.
pub fn build_clap_command() -> Command {
    let mut root = Cli::command().mut_args(|arg| {
        // Compose and CI systems pass a variable that isn't set as an empty one.
        let is_empty = arg
            .get_env()
            .and_then(std::env::var_os)
            .is_some_and(|value| value.is_empty());
        if is_empty { arg.env(None) } else { arg }
    });
    let globals: Vec<Arg> = root.get_arguments().cloned().collect();
    let mut overview = String::new();
    for (heading, subcommands) in SECTIONS {
        overview += &format!("{heading}:\n");
        for (name, option_sets) in subcommands {
            let about = root.find_subcommand(name).and_then(Command::get_about);
            overview += &format!("  {name:<12} {}\n", about.map_or_default(ToString::to_string));
            let applies = |arg: &Arg| {
                option_sets
                    .iter()
                    .any(|set| set.contains(&arg.get_long().unwrap_or_default()))
            };

            // clap propagates a global option only to subcommands that don't define it.
            let options = globals
                .iter()
                .map(|arg| arg.clone().hide(!applies(arg)).help_heading("Common options"));
            root = root.mut_subcommand(name, |subcommand| subcommand.args(options));
        }

        overview.push('\n');
    }

    root.help_template(format!(
        "{{about}}\nUsage: replab [COMMAND] [OPTIONS]\n{overview}\
         Without a command, replab opens the start screen. Or try: replab play 01\n\
         `replab help COMMAND` shows a command's options, and --version the version.\n"
    ))
}

/// What `replab do help` prints: each command of the lab, with its arguments and its description.
pub fn lab_commands_help() -> String {
    all_command_specs()
        .map(|spec| {
            let synopsis = format!("{} {}", spec.verb, spec.usage);
            format!("{}\n    {}\n", synopsis.trim_end(), spec.help)
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches as _;

    use super::*;

    fn help(args: &[&str]) -> String {
        build_clap_command()
            .try_get_matches_from([&["replab"], args].concat())
            .unwrap_err()
            .to_string()
    }

    #[test]
    fn overview_lists_every_subcommand_on_one_screen() {
        let text = help(&["--help"]);
        assert!(
            text.lines().count() <= 45 && text.lines().all(|line| line.chars().count() <= 80),
            "{text}"
        );
        for subcommand in Cli::command()
            .get_subcommands()
            .filter(|subcommand| !subcommand.is_hide_set())
        {
            assert!(
                text.contains(&format!("\n  {} ", subcommand.get_name())),
                "{}",
                subcommand.get_name()
            );
        }

        assert_eq!(help(&["help"]), text);
    }

    #[test]
    fn subcommand_help_lists_only_options_that_affect_it() {
        assert_eq!(help(&["man", "--help"]).matches(" --").count(), 1, "only --help");
        let play = help(&["help", "play"]);
        assert!(
            play.contains("--solution") && play.contains("--runtime") && play.contains("sidecar"),
            "{play}"
        );
        let check = help(&["help", "check"]);
        assert!(check.contains("--json") && !check.contains("--image"), "{check}");
    }

    #[test]
    fn only_given_options_without_effect_are_refused() {
        for (args, is_accepted) in [
            ("--runtime auto check a", true),
            ("check a --course b", true),
            ("list -q", true),
            ("run --postgres 15 psql", false),
            ("image list --postgres 17", false),
            ("image --postgres 17 build", true),
            ("run -- psql --json", true),
            ("check a -q --ascii", true),
            ("check a -q --image b", false),
            ("man", true),
            ("--ascii", true),
        ] {
            let matches = build_clap_command()
                .try_get_matches_from(format!("replab {args}").split(' '))
                .unwrap();
            assert_eq!(refuse_unused_options(&matches).is_ok(), is_accepted, "{args}");
        }
    }

    #[test]
    fn global_options_are_accepted_before_and_after_any_subcommand() {
        for args in [
            ["replab", "--postgres=17", "--set=a=b", "image", "build"],
            ["replab", "image", "--postgres=17", "build", "--set=a=b"],
            ["replab", "--set=a=b", "play", "01", "--postgres=17"],
            ["replab", "-q", "man", "--postgres=17", "--set=a=b"],
        ] {
            let cli = Cli::from_arg_matches(&build_clap_command().try_get_matches_from(args).unwrap()).unwrap();
            assert_eq!(
                (cli.common.postgres, cli.common.settings.len()),
                (Some(17), 1),
                "{args:?}"
            );
        }
    }
}
