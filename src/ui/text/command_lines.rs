//! Wraps a shell command with backslashes, so that it works when it is typed as it is shown.

use ratatui::text::{Line, Span};
use replab_cluster::command::ShellLine;

use crate::text::prose;
use crate::theme::Theme;

const INDENT: &str = "    ";
/// The columns that the end of a wrapped line may need: a quote and a backslash.
const ENDING_WIDTH: usize = 2;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Quoting {
    None,
    Double,
    /// In an SQL literal within double quotes. A break is valid there, but hard to read.
    Literal,
    Single,
}

/// The command after a label and its node's prompt, in lines of at most `width` columns.
pub(crate) fn render(label: Span<'static>, command: &ShellLine, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let prompt = Span::styled(format!("{}$ ", command.node), theme.dim);
    let mut parts = wrap(&command.script, label.width() + prompt.width(), width).into_iter();
    let first = Line::from(vec![
        label,
        prompt,
        Span::styled(parts.next().unwrap_or_default(), theme.key),
    ]);
    std::iter::once(first)
        .chain(parts.map(|part| Line::styled(part, theme.key)))
        .collect()
}

/// The lines of a script, of which the first follows `used` columns.
pub(crate) fn wrap(script: &str, mut used: usize, width: usize) -> Vec<String> {
    let breaks = possible_breaks(script);
    let mut lines = Vec::new();
    let mut start = 0;
    let mut opening = "";
    loop {
        let available = width.saturating_sub(used + opening.len());
        let rest = &script[start..];
        let later = breaks.iter().copied().filter(|(at, _)| *at > start);
        let fitting = later.take_while(|(at, _)| prose::width(&script[start..*at]) + ENDING_WIDTH <= available);
        let best = fitting.max_by_key(|(at, quoting)| {
            let follows_blank = script[..*at].ends_with(' ');
            let is_outside_literals = matches!(quoting, Quoting::None | Quoting::Double);
            (follows_blank && is_outside_literals, follows_blank, *at)
        });

        let (end, quoting) = match best {
            Some(best) if prose::width(rest) > available => best,
            _ => {
                lines.push(format!("{opening}{rest}"));
                return lines;
            }
        };

        // In single quotes a backslash is an ordinary character, and in any quotes an indentation would be part of the
        // text.
        let closing = if quoting == Quoting::Single { "'" } else { "" };
        lines.push(format!("{opening}{}{closing}\\", &script[start..end]));
        let is_between_words =
            quoting == Quoting::None && script[..end].ends_with(' ') && !script[..end].ends_with("\\ ");
        opening = if is_between_words { INDENT } else { closing };
        start = end;
        used = 0;
    }
}

/// The byte offsets at which a line may end, each with the quoting there.
fn possible_breaks(script: &str) -> Vec<(usize, Quoting)> {
    let mut breaks = Vec::new();
    let mut quoting = Quoting::None;
    let mut is_escaped = false;
    for (at, c) in script.char_indices() {
        if is_escaped {
            is_escaped = false;
            continue;
        }

        breaks.push((at, quoting));
        is_escaped = c == '\\' && quoting != Quoting::Single;
        quoting = match (quoting, c) {
            (Quoting::None, '\'') => Quoting::Single,
            (Quoting::None, '"') | (Quoting::Literal, '\'') => Quoting::Double,
            (Quoting::Double, '\'') => Quoting::Literal,
            (Quoting::Single, '\'') | (Quoting::Double | Quoting::Literal, '"') => Quoting::None,
            _ => quoting,
        };
    }
    breaks
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn lines_break_between_words_and_outside_literals() {
        let script = r#"psql -c "ALTER SYSTEM SET x = 'FIRST 1 (s1)'" -c "SELECT 1""#;
        let expected = [r#"psql -c "ALTER SYSTEM SET x = \"#, r#"'FIRST 1 (s1)'" -c "SELECT 1""#];
        assert_eq!(wrap(script, 0, 42), expected);
        assert_eq!(
            wrap("echo 'a b' >> $PGDATA/file", 4, 24),
            ["echo 'a b' >> \\", "    $PGDATA/file"]
        );
    }

    #[test]
    fn wrapped_command_gives_the_same_arguments() {
        let words = [
            "plain",
            "'two  words'",
            "\"a 'b c' $HOME\"",
            r"back\ slash",
            "\"it\\\"s\"",
            "'é \\ \"'",
            "x=$HOME/y",
        ];

        let run = |script: &str| {
            Command::new("sh")
                .args(["-c", script])
                .output()
                .expect("sh runs")
                .stdout
        };
        let mut rng = fastrand::Rng::with_seed(55);

        for _ in 0..100 {
            let arguments: Vec<&str> = (0..8).map(|_| words[rng.usize(..words.len())]).collect();
            let script = format!("printf '<%s>' {}", arguments.join(if rng.bool() { " " } else { "" }));
            let width = rng.usize(12..60);
            let lines = wrap(&script, 0, width);
            assert!(
                lines.iter().all(|line| prose::width(line) <= width),
                "{width}: {lines:#?}"
            );
            assert_eq!(run(&lines.join("\n")), run(&script), "{lines:#?}");
        }
    }
}
