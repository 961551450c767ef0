//! The theme follows the background colour that the terminal reports.

use replab_ui::{ColourMode, Shade, Theme};

use super::SMALL;
use crate::support::env::{Backend, TestEnv};
use crate::support::phrases;
use crate::support::terminal::Terminal;

#[lab_test(ci)]
fn late_reply_sets_the_theme_and_the_keys_around_it_are_kept() {
    const WHITE: &str = "\x1b]11;rgb:ffff/ffff/ffff\x07";
    let env = TestEnv::prepared(Backend::Process);
    for (theme, colorfgbg, reply, shade) in [
        ("auto", "", WHITE, Shade::Light),
        ("auto", "", "\x1b]11;rgb:FD/F6/E3\x1b\\", Shade::Light),
        ("auto", "", "\x1b]11;rgb:0000/0000/0000\x07", Shade::Dark),
        ("auto", "", "", Shade::Dark),
        ("auto", "15;0", WHITE, Shade::Dark),
        ("contrast", "", WHITE, Shade::Contrast),
    ] {
        let mut terminal = Terminal::start_anywhere(&env, &[("COLORFGBG", colorfgbg)], &["--theme", theme], SMALL);
        terminal.until_text(phrases::OPEN_SANDBOX);
        terminal.keys("?");
        terminal.until_text("search:");
        terminal.keys(&format!("be{reply}ef"));
        terminal.until_text("search: beef");

        let expected = Theme::new(ColourMode::Indexed, shade).base.bg;
        assert_eq!(Some(terminal.picture()[(40, 2)].bg), expected, "{theme} {reply:?}");
    }
}
