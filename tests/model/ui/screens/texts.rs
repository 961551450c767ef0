//! Messages are shown in full and cover nothing.

use replab_cluster::command::Command;
use replab_cluster::journal::Actor;
use replab_data::tone::Tone;
use replab_ui::Glyphs;
use replab_ui::input::bindings::TABLE;
use replab_ui::input::keys::{Intent, Key, KeyInput};
use replab_ui::view::{Panel, View};
use replab_ui::windows::command::CommandWindow;
use replab_ui::windows::help::HelpWindow;

use super::{buffer, flatten, picture, press, view};
use crate::support::models::name;

/// `J` and `y` refer to the last action, whatever was logged since; the entry being read stays in place.
#[test]
fn details_refer_to_the_last_action() {
    let mut model = crate::support::models::live(2, "");
    let calls = ["docker pause replab-s1"];
    crate::support::models::log(&mut model, 1.0, Actor::User, Tone::Plain, "freeze s1", &[]);
    crate::support::models::log(
        &mut model,
        1.1,
        Actor::Lab,
        Tone::Warn,
        "s1 is frozen: connected but silent.",
        &calls,
    );
    crate::support::models::log(&mut model, 1.9, Actor::Lab, Tone::Warn, "s1 is silent", &[]);
    let mut view = view();
    press(&mut view, &model, Key::Char('J'));

    for _ in 0..3 {
        let drawn = picture(&model, &view, (160, 45));
        assert!(
            drawn.contains("▸ docker pause replab-s1") && !drawn.contains("no SQL, file"),
            "{drawn}"
        );
        crate::support::models::log(&mut model, 2.5, Actor::Lab, Tone::Plain, "p is asked", &["SELECT 1"]);
    }

    press(&mut view, &model, Key::Esc);
    assert_eq!(
        press(&mut view, &model, Key::Char('y')),
        [Intent::Copy("# SELECT 1\n".into())]
    );

    // The cursor in the journal stays on its entry, too.
    view.focus_on(Panel::Journal);
    for _ in 0..5 {
        press(&mut view, &model, Key::Up);
    }

    crate::support::models::log(&mut model, 3.0, Actor::Lab, Tone::Plain, "p is asked", &["SELECT 2"]);
    assert_eq!(
        press(&mut view, &model, Key::Char('y')),
        [Intent::Copy(format!("# {}\n", calls[0]))]
    );
}

/// What isn't done, and why: on the second line, or over what is below; in the journal over as many lines as it takes.
#[test]
fn refusal_is_shown_in_full() {
    let why = "failover failed: only 1 of the 2 required standbys answered. s1 is missing. `failover allow-loss` goes on \
               without, and then acknowledged writes that only s1 has are lost with its promotion, whoever asked for them";
    for size in [(60, 16), (80, 24), (150, 45)] {
        for model in [
            crate::support::models::busy(),
            crate::support::models::split_brain(),
            crate::support::models::stale(),
        ] {
            let mut view = view();
            view.show_toast(Tone::Warn, why);
            let drawn = flatten(&picture(&model, &view, size));
            assert!(drawn.contains(why), "{size:?}: {drawn}");
            view.windows = vec![Box::new(HelpWindow::new(TABLE))];
            let drawn = flatten(&picture(&model, &view, size));
            assert!(drawn.contains(why), "{size:?}: {drawn}");
        }

        // By the journal, or by the second line where there is none.
        let mut model = crate::support::models::busy();
        let now = model.shared.now.0 as f64 / 1e6;
        crate::support::models::log(&mut model, now, Actor::External, Tone::Bad, why, &[]);
        let drawn = flatten(&picture(&model, &view(), size));
        assert!(drawn.contains(why), "{size:?}: {drawn}");
        let mut view = view();
        view.focus_on(Panel::Journal);
        let drawn = flatten(&picture(&model, &view, size));
        assert!(drawn.contains(why), "{size:?}: {drawn}");

        // The mouse finds the same entry on each of its lines.
        view.size = size;
        let inside = buffer(&model, &view, size);
        let below = (0..size.1)
            .rev()
            .find(|y| (0..size.0).any(|x| inside[(x, *y)].symbol() == "✖"));

        for y in below.into_iter().flat_map(|y| [y, y + 1]) {
            view.handle_input(&model, KeyInput::Click(size.0 / 2, y));
            assert_eq!(
                view.journal,
                Some(model.shared.journal.total_entries_written() - 1),
                "{size:?} {y}"
            );
        }
    }
}

/// Alt-k is not k; text that comes at once is no row of keys, and goes only where text is typed.
#[test]
fn modifiers_matter_and_pasted_text_is_not_keys() {
    use crossterm::event::{Event, KeyCode, KeyEvent, KeyModifiers as Mods};
    let model = crate::support::models::live(2, "");
    let typed = |code, modifiers| replab_ui::input::keys::from_event(&Event::Key(KeyEvent::new(code, modifiers)));
    let k = KeyCode::Char('k');
    assert_eq!(typed(k, Mods::NONE), Some(KeyInput::Key(Key::Char('k'))));
    assert_eq!(typed(k, Mods::SHIFT), Some(KeyInput::Key(Key::Char('K'))));
    assert_eq!(typed(k, Mods::CONTROL), Some(KeyInput::Key(Key::Ctrl('k'))));

    for (code, modifiers) in [
        (k, Mods::ALT),
        (k, Mods::SUPER),
        (k, Mods::META),
        (k, Mods::ALT | Mods::SHIFT),
        (k, Mods::ALT | Mods::CONTROL),
        (KeyCode::Enter, Mods::ALT),
        (KeyCode::Esc, Mods::ALT),
        (KeyCode::Down, Mods::CONTROL),
    ] {
        assert_eq!(
            typed(code, modifiers),
            Some(KeyInput::Key(Key::Other)),
            "{modifiers:?}-{code:?}"
        );
    }

    let mut view = view();
    assert_eq!(press(&mut view, &model, Key::Other), []);
    assert!(view.toast.as_ref().unwrap().text.contains("does nothing here"));
    for text in ["kill p", "k", "q\nd"] {
        assert_eq!(view.handle_input(&model, KeyInput::Burst(text.into())), None);
        assert!(view.windows.is_empty() && view.toast.as_ref().unwrap().text.contains("pasted text does nothing"));
    }

    press(&mut view, &model, Key::Char(':'));
    assert_eq!(view.handle_input(&model, KeyInput::Burst("kill p\n".into())), None);
    assert_eq!(
        view.top_window().map(|window: &CommandWindow| window.input.text()),
        Some("kill p")
    );

    assert_eq!(
        press(&mut view, &model, Key::Enter),
        [Intent::Command("kill p".parse().unwrap())]
    );
    assert_eq!(press(&mut view, &model, Key::Ctrl('z')), [Intent::Suspend]);
}

/// The Linux console has lines and blocks, and neither rounded corners nor signs from further on.
#[test]
fn the_console_gets_what_its_fonts_have() {
    for model in [
        crate::support::models::frozen,
        crate::support::models::lesson,
        crate::support::models::busy,
        crate::support::models::links,
    ] {
        let drawn = picture(
            &model(),
            &View {
                glyphs: Glyphs::Console,
                ..view()
            },
            (160, 45),
        );
        assert!(drawn.contains('═') && drawn.contains('│'), "{drawn}");
        let strange = |c: &char| "╭╮╰╯━┃╍┏┓▶▸✔✖❄…–┣⠋".contains(*c) || ('\u{2800}'..='\u{28ff}').contains(c);
        assert_eq!(drawn.chars().find(strange), None, "{drawn}");
    }
}

/// What a beginner can't know is in the glossary, in complete sentences.
#[test]
fn words_on_the_screen_are_explained() {
    use replab_ui::text::glossary::{TEXT, terms};
    let entries = TEXT.lines().filter(|line| line.starts_with("- "));
    assert_eq!(
        terms().count(),
        entries.count(),
        "a line of docs/reference/glossary.md is no entry"
    );

    for term in terms() {
        let sentences: Vec<&str> = term
            .meaning
            .split(['.', ';', ':'])
            .filter(|s| !s.trim().is_empty())
            .collect();

        assert!(
            term.meaning.ends_with('.') && term.meaning.matches(". ").count() < 3,
            "{term:?}"
        );
        assert!(sentences.iter().all(|s| s.split_whitespace().count() <= 20), "{term:?}");
    }

    let words: Vec<&str> = terms().flat_map(|term| term.word.split(", ")).collect();
    let of_the_manual = "primary, standby, WAL, LSN, timeline, replication slot, quorum, failover, switchover, fencing";
    let of_panels = "streaming, catchup, disconnected, diverged, behind, idle, sync, potential, async, reserved, extended, \
                     unreserved, last known, heartbeat, synchronous_commit, asynchronous, acked, warned, unknown, lost, stranded";
    let of_columns = "newest, not arrived, missing, errors, no row, origin differs, stale reads, writes lacked, oldest missed, \
                      went back in time, 99% of reads see a write, p50, p99, max, \
                      tried, failed, pending, present, median, near, expected, trips, 1 down, unseen, per row, abroad, at risk";

    for wanted in [of_the_manual, of_panels, of_columns]
        .iter()
        .flat_map(|words| words.split(", "))
    {
        assert!(words.contains(&wanted), "{wanted} is not explained");
    }

    // Tab goes there and back; a search looks through keys and words.
    let model = crate::support::models::loaded();
    let mut view = View {
        size: (80, 24),
        ..view()
    };
    let drawn = |view: &View| picture(&model, view, (80, 24));
    press(&mut view, &model, Key::Char('?'));
    assert!(!drawn(&view).contains("• primary: "));
    press(&mut view, &model, Key::Tab);
    assert!(
        drawn(&view).contains("• primary: The server that accepts writes."),
        "{}",
        drawn(&view)
    );
    press(&mut view, &model, Key::Tab);
    assert!(drawn(&view).contains("The main keys"));
    for c in "strand".chars() {
        press(&mut view, &model, Key::Char(c));
    }

    let found = drawn(&view);
    assert!(
        found.contains("read every node") && found.contains("• stranded: "),
        "{found}"
    );
}

/// Metrics that grow while two primaries write carry a timestamp. Our explanation of a stall comes first, and no commit
/// waits on a server that is down.
#[test]
fn write_metrics_name_their_time_and_server() {
    use replab_cluster::work::verdict::SplitBrainSide;
    let mut model = crate::support::models::split_brain();
    let v = model.groups[0].verification.as_mut().unwrap();
    v.sides = [
        (name("p"), SplitBrainSide::default()),
        (
            name("s1"),
            SplitBrainSide {
                acked_only: 7,
                ..SplitBrainSide::default()
            },
        ),
    ]
    .into();
    let writes = super::at_panel(Panel::Writes);
    let drawn = flatten(&picture(&model, &writes, (80, 24)));
    assert!(
        drawn.contains("Read at 03:12: ✖ Two primaries. Keep p: 7 acknowledged writes on s1 are lost"),
        "{drawn}"
    );
    let drawn = picture(&crate::support::models::killed(), &writes, (160, 45));
    assert!(
        drawn.contains("▲ no connection to p: connection to p refused"),
        "{drawn}"
    );
    let drawn = picture(
        &crate::support::models::killed(),
        &replab_ui::View {
            focus: replab_ui::Panel::Commits,
            zoom: true,
            ..view()
        },
        (160, 45),
    );

    assert!(
        drawn.contains("p is down. Commits waiting there got no answer."),
        "{drawn}"
    );
}

/// The lesson itself explains a refusal of its own action, so the top of the screen is unchanged. Other refusals are
/// shown in full.
#[test]
fn a_lessons_own_refusal_covers_nothing() {
    let why = "s1 refused: cannot execute CREATE TABLE in a read-only transaction (SQLSTATE 25006), and so on to the end of it all, with words enough for another line";
    for (who, covered) in [(Actor::Script, false), (Actor::User, true)] {
        let mut model = crate::support::models::lesson();
        let now = model.shared.now.0 as f64 / 1e6;
        crate::support::models::log(&mut model, now, who, Tone::Bad, why, &[]);
        let drawn = picture(&model, &view(), (80, 24));
        assert_eq!(!drawn.contains("◆ p primary"), covered, "{drawn}");
    }
}

/// At 80 columns, too: what the bars mean, how many faults there are, and that what is shown may be old.
#[test]
fn essentials_are_not_truncated_on_small_screens() {
    for model in [crate::support::models::loaded(), crate::support::models::frozen()] {
        let drawn = picture(&model, &super::at_panel(Panel::Replication), (80, 24));
        assert!(drawn.contains("█ replayed ░ flushed : written › sent"), "{drawn}");
    }

    let drawn = picture(&crate::support::models::lesson_over(), &view(), (80, 24));
    assert!(
        drawn.contains("✔ Finished: 0 of 1 questions right.") && drawn.contains("X leaves"),
        "{drawn}"
    );
    let mut failed = crate::support::models::lesson_over();
    failed.edit_lesson(|script| script.playback.results[4].ok = false);
    let drawn = picture(&failed, &view(), (80, 24));
    assert!(
        drawn.contains("✖ Finished: ") && drawn.contains("checks passed, 0 of 1 questions right."),
        "{drawn}"
    );
    let drawn = picture(&crate::support::models::lesson_stopped(), &view(), (80, 24));
    assert!(drawn.contains("it is 8 (after 8004 ms)"), "{drawn}");
    let mut model = crate::support::models::stale();
    let p = model.groups[0].nodes[0].sample.as_mut().unwrap();
    p.settings.synchronous_standby_names = "ANY 1 (s1, s2, s3)".into();
    let drawn = picture(&model, &view(), (80, 24));
    assert!(drawn.contains("ANY 1 (s1, s2, s3) (last known)"), "{drawn}");
    let p = model.groups[0].nodes[0].sample.as_mut().unwrap();
    p.settings.synchronous_standby_names = format!("ANY 1 ({})", ["standby"; 9].join(", "));
    let drawn = picture(&model, &view(), (80, 24));
    assert!(drawn.contains("… (last known)"), "{drawn}");
    let mut model = crate::support::models::split_brain();

    for command in ["cut p s1", "slow s1 s2 80ms", "refuse client p"] {
        let command: Command = command.parse().unwrap();
        let (link_fault, which) = command.link_fault().unwrap();
        let pairs = which.directed_pairs(model.groups[0].node_names());
        model.shared.links.inject(pairs, link_fault);
    }

    let drawn = picture(&model, &view(), (80, 24));
    let status = drawn.lines().nth(1).unwrap();
    assert!(status.contains("the clients are on s1"), "{drawn}");
}

#[test]
fn the_help_explains_every_mark_in_the_bars() {
    let model = crate::support::models::loaded();
    let mut view = view();
    for key in "?bar".chars() {
        press(&mut view, &model, Key::Char(key));
    }

    let help = picture(&model, &view, (100, 40));
    for mark in "█░:›·┃▚«★☆╳≠".chars() {
        assert!(help.contains(&format!("┃   {mark}  ")), "{mark} in\n{help}");
    }
}
