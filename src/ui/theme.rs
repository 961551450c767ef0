//! Colours by meaning, one table per theme. Nothing is shown by colour alone, so that a theme may have none.

use ratatui::style::{Color, Style};

/// How many colours the terminal shows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ColourMode {
    /// None at all (`NO_COLOR`, `--no-color`): bold, reverse and underline remain.
    None,
    /// The terminal's own sixteen, on its own background.
    Sixteen,
    /// 24 bits.
    #[default]
    Full,
}

impl ColourMode {
    /// By the terminal's kind (`TERM`). `COLORTERM` is often inherited from another terminal: it counts only for kinds
    /// that may have 24 bits.
    pub fn of_terminal(term: &str, colorterm: &str) -> Self {
        let is_one_of = |kinds: &[&str]| kinds.iter().any(|kind| term.starts_with(kind));
        if is_one_of(&["dumb", "vt", "xterm-mono", "wy", "adm"]) || term.ends_with("-m") {
            return Self::None;
        }

        let has_few_colours = term.is_empty()
            || is_one_of(&[
                "linux", "screen", "ansi", "cons", "cygwin", "rxvt-16", "xterm-16", "xterm-c",
            ]);
        if !has_few_colours && ["truecolor", "24bit"].contains(&colorterm) {
            Self::Full
        } else {
            Self::Sixteen
        }
    }
}

/// Which drawing characters the terminal has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Glyphs {
    /// All that are drawn.
    #[default]
    All,
    /// Those of the Linux console's fonts: thin and double lines, blocks, arrows.
    Console,
    /// ASCII only.
    Ascii,
}

impl Glyphs {
    /// The characters of a terminal of this kind (`TERM`); `utf8` is whether its text is in UTF-8.
    pub fn of_terminal(term: &str, utf8: bool) -> Self {
        if !utf8 || term.starts_with("vt") {
            Self::Ascii
        } else if term.starts_with("linux") {
            Self::Console
        } else {
            Self::All
        }
    }
}

/// Which background the colours are made for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Shade {
    /// Light text on dark.
    #[default]
    Dark,
    /// Dark text on light.
    Light,
    /// White and strong colours on black: for a projector in a bright classroom.
    Contrast,
    /// Blue and orange in place of green and red, on dark.
    ColourBlind,
}

impl Shade {
    /// By the terminal's "text;background" (`COLORFGBG`): of its sixteen colours, the two whites are a light
    /// background. Else dark.
    pub fn of_terminal(colorfgbg: &str) -> Self {
        match colorfgbg.rsplit_once(';') {
            Some((_, "7" | "15")) => Self::Light,
            _ => Self::Dark,
        }
    }
}

/// Styles by meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Theme {
    /// How many colours it uses. With `ColourMode::None`, colours are dropped from the finished frame.
    pub mode: ColourMode,
    pub base: Style,
    pub dim: Style,
    pub strong: Style,
    pub border: Style,
    /// The frame of the panel that arrows act on.
    pub focus: Style,
    /// What a lesson points at.
    pub highlight: Style,
    pub title: Style,
    pub good: Style,
    pub warn: Style,
    pub bad: Style,
    pub info: Style,
    pub primary: Style,
    pub standby: Style,
    pub key: Style,
    pub selected: Style,
    pub code: Style,
    pub badge: Style,
    pub badge_bad: Style,
    pub badge_warn: Style,
    pub badge_good: Style,
    /// The bar of a standby: replayed, flushed, written, sent, not sent.
    pub steps: [Style; 5],
}

impl Default for Theme {
    fn default() -> Self {
        DARK
    }
}

impl Theme {
    /// The theme for these colours.
    pub fn new(mode: ColourMode, shade: Shade) -> Self {
        match (mode, shade) {
            (ColourMode::Full, Shade::Dark) => DARK,
            (ColourMode::Full, Shade::Light) => LIGHT,
            (ColourMode::Full, Shade::Contrast) => CONTRAST,
            (ColourMode::Full, Shade::ColourBlind) => COLOUR_BLIND,
            (ColourMode::Sixteen, Shade::Dark | Shade::Contrast) => DARK_NAMED,
            (ColourMode::Sixteen, Shade::ColourBlind) => BLUE_NAMED,
            (ColourMode::Sixteen, Shade::Light) => LIGHT_NAMED,
            (ColourMode::None, _) => Self { mode, ..DARK_NAMED },
        }
    }
}

struct Palette {
    background: u32,
    raised: u32,
    text: u32,
    dim: u32,
    line: u32,
    focus: u32,
    highlight: u32,
    good: u32,
    warn: u32,
    bad: u32,
    info: u32,
    primary: u32,
    steps: [u32; 4],
}

/// Nearly all colour-blind people can tell blue, amber and orange-red apart; words and glyphs say the same.
const DARK: Theme = true_colour_theme(&Palette {
    background: 0x000f_141b,
    raised: 0x0026_3242,
    text: 0x00d7_dee8,
    dim: 0x007f_8c9d,
    line: 0x003b_4757,
    focus: 0x006c_b6ff,
    highlight: 0x00f0_8cf0,
    good: 0x0052_d1ac,
    warn: 0x00ff_bf5f,
    bad: 0x00ff_7866,
    info: 0x0086_c5ff,
    primary: 0x00ff_d878,
    steps: [0x0052_d1ac, 0x003b_9cc9, 0x006f_7fd6, 0x008a_6fb0],
});

const LIGHT: Theme = true_colour_theme(&Palette {
    background: 0x00fb_faf6,
    raised: 0x00e3_e8ef,
    text: 0x001d_2530,
    dim: 0x005a_6470,
    line: 0x00b9_c0c9,
    focus: 0x000b_5cad,
    highlight: 0x00a3_1ca3,
    good: 0x0000_755a,
    warn: 0x0096_5600,
    bad: 0x00b8_2a16,
    info: 0x000b_5cad,
    primary: 0x007a_4f00,
    steps: [0x001b_9e7e, 0x0024_709c, 0x0066_74c9, 0x0075_5a9c],
});

/// Text has a contrast of at least 7:1 to the background (WCAG 2, 1.4.6).
const CONTRAST: Theme = true_colour_theme(&Palette {
    background: 0x0000_0000,
    raised: 0x0033_3333,
    text: 0x00ff_ffff,
    dim: 0x00c8_c8c8,
    line: 0x00a0_a0a0,
    focus: 0x0000_ffff,
    highlight: 0x00ff_80ff,
    good: 0x0000_ff7f,
    warn: 0x00ff_ff00,
    bad: 0x00ff_8a80,
    info: 0x0099_d6ff,
    primary: 0x00ff_ff00,
    steps: [0x0000_ff7f, 0x0000_ffff, 0x0099_b8ff, 0x00ff_a8ff],
});

/// After Okabe and Ito's colours, which can be told apart with all common kinds of colour blindness.
const COLOUR_BLIND: Theme = true_colour_theme(&Palette {
    background: 0x000f_141b,
    raised: 0x0026_3242,
    text: 0x00e6_e6e6,
    dim: 0x0090_9aa8,
    line: 0x003b_4757,
    focus: 0x0056_b4e9,
    highlight: 0x00ff_ffff,
    good: 0x0056_b4e9,
    warn: 0x00f0_e442,
    bad: 0x00ff_8c3a,
    info: 0x00cc_a6c4,
    primary: 0x00f0_e442,
    steps: [0x0056_b4e9, 0x0000_9e73, 0x00f0_e442, 0x00cc_79a7],
});

/// The colours of a 16-colour theme; red is bad in all of them.
struct AnsiPalette {
    good: Color,
    amber: Color,
    blue: Color,
    steps: [Color; 4],
}

const DARK_NAMED: Theme = sixteen_colour_theme(&AnsiPalette {
    good: Color::Green,
    amber: Color::Yellow,
    blue: Color::LightCyan,
    steps: [Color::Green, Color::Cyan, Color::Blue, Color::Magenta],
});

/// No meaning depends on green against red.
const BLUE_NAMED: Theme = sixteen_colour_theme(&AnsiPalette {
    good: Color::LightBlue,
    amber: Color::Yellow,
    blue: Color::LightCyan,
    steps: [Color::LightBlue, Color::Cyan, Color::Yellow, Color::Magenta],
});

/// Green, cyan and yellow can't be read on white, nor white on them: blue, magenta and red are left. Glyphs tell the
/// bar's stages apart.
const LIGHT_NAMED: Theme = sixteen_colour_theme(&AnsiPalette {
    good: Color::Blue,
    amber: Color::Magenta,
    blue: Color::Blue,
    steps: [Color::Blue, Color::Blue, Color::Magenta, Color::Magenta],
});

const fn foreground_style(hex: u32) -> Style {
    Style::new().fg(Color::from_u32(hex))
}

const fn true_colour_theme(p: &Palette) -> Theme {
    let badge = foreground_style(p.background).bold();
    Theme {
        mode: ColourMode::Full,
        base: foreground_style(p.text).bg(Color::from_u32(p.background)),
        dim: foreground_style(p.dim),
        strong: foreground_style(p.text).bold(),
        border: foreground_style(p.line),
        focus: foreground_style(p.focus),
        highlight: foreground_style(p.highlight).bold(),
        title: foreground_style(p.text).bold(),
        good: foreground_style(p.good),
        warn: foreground_style(p.warn),
        bad: foreground_style(p.bad),
        info: foreground_style(p.info),
        primary: foreground_style(p.primary).bold(),
        standby: foreground_style(p.info).bold(),
        key: foreground_style(p.focus).bold(),
        selected: Style::new().bg(Color::from_u32(p.raised)).bold(),
        code: foreground_style(p.info).bg(Color::from_u32(p.raised)),
        badge: foreground_style(p.text).bg(Color::from_u32(p.raised)),
        badge_bad: badge.bg(Color::from_u32(p.bad)),
        badge_warn: badge.bg(Color::from_u32(p.warn)),
        badge_good: badge.bg(Color::from_u32(p.good)),
        steps: [
            foreground_style(p.steps[0]),
            foreground_style(p.steps[1]),
            foreground_style(p.steps[2]),
            foreground_style(p.steps[3]),
            foreground_style(p.line),
        ],
    }
}

const fn sixteen_colour_theme(named: &AnsiPalette) -> Theme {
    let bold = Style::new().bold();
    let reverse = bold.reversed();
    Theme {
        mode: ColourMode::Sixteen,
        base: Style::new().fg(Color::Reset).bg(Color::Reset),
        dim: Style::new().dim(),
        strong: bold,
        border: Style::new().dim(),
        focus: Style::new().fg(named.blue).bold(),
        highlight: bold.fg(Color::Magenta),
        title: bold,
        good: Style::new().fg(named.good),
        warn: Style::new().fg(named.amber),
        bad: Style::new().fg(Color::Red).bold(),
        info: Style::new().fg(named.blue),
        primary: bold.fg(named.amber),
        standby: bold.fg(named.blue),
        key: bold.fg(named.blue),
        selected: reverse,
        code: Style::new().fg(named.blue),
        badge: Style::new().reversed(),
        badge_bad: reverse.fg(Color::Red),
        badge_warn: reverse.fg(named.amber),
        badge_good: reverse.fg(named.good),
        steps: [
            Style::new().fg(named.steps[0]),
            Style::new().fg(named.steps[1]),
            Style::new().fg(named.steps[2]),
            Style::new().fg(named.steps[3]),
            Style::new().dim(),
        ],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colour_mode_follows_term_and_colorterm() {
        use ColourMode::{Full, None, Sixteen};
        for (term, colorterm, mode) in [
            ("xterm-256color", "truecolor", Full),
            ("xterm-256color", "24bit", Full),
            ("tmux-256color", "truecolor", Full),
            ("xterm-kitty", "truecolor", Full),
            ("xterm-256color", "", Sixteen),
            ("xterm-256color", "yes", Sixteen),
            ("linux", "truecolor", Sixteen),
            ("screen", "truecolor", Sixteen),
            ("screen-256color", "truecolor", Sixteen),
            ("screen.xterm-256color", "truecolor", Sixteen),
            ("", "truecolor", Sixteen),
            ("vt100", "truecolor", None),
            ("vt220", "", None),
            ("xterm-mono", "truecolor", None),
            ("dumb", "truecolor", None),
        ] {
            assert_eq!(ColourMode::of_terminal(term, colorterm), mode, "{term} {colorterm}");
        }
    }

    #[test]
    fn glyph_set_follows_term_and_encoding() {
        for (term, utf8, glyphs) in [
            ("xterm-256color", true, Glyphs::All),
            ("screen", true, Glyphs::All),
            ("xterm-256color", false, Glyphs::Ascii),
            ("linux", true, Glyphs::Console),
            ("linux", false, Glyphs::Ascii),
            ("vt100", true, Glyphs::Ascii),
        ] {
            assert_eq!(Glyphs::of_terminal(term, utf8), glyphs, "{term} {utf8}");
        }
    }

    /// How much light a colour has, from 0 to 1 (WCAG 2, relative luminance).
    fn luminance(colour: Option<Color>) -> f64 {
        let Some(Color::Rgb(r, g, b)) = colour else {
            panic!("no colour of its own")
        };

        let part = |value: u8| {
            let value = f64::from(value) / 255.0;
            if value <= 0.040_45 {
                value / 12.92
            } else {
                ((value + 0.055) / 1.055).powf(2.4)
            }
        };
        0.2126 * part(r) + 0.7152 * part(g) + 0.0722 * part(b)
    }

    #[test]
    fn all_styles_have_enough_contrast() {
        for (shade, least) in [
            (Shade::Dark, 4.5),
            (Shade::Light, 4.5),
            (Shade::Contrast, 7.0),
            (Shade::ColourBlind, 4.5),
        ] {
            let theme = Theme::new(ColourMode::Full, shade);
            let background = luminance(theme.base.bg);
            for style in [
                theme.base,
                theme.dim,
                theme.good,
                theme.warn,
                theme.bad,
                theme.info,
                theme.key,
                theme.highlight,
            ] {
                let text = luminance(style.fg);
                let ratio = (text.max(background) + 0.05) / (text.min(background) + 0.05);
                assert!(ratio >= least, "{shade:?} {style:?}: {ratio:.1}");
            }
        }
    }

    #[test]
    fn light_background_is_detected_from_colorfgbg() {
        for (colorfgbg, shade) in [
            ("0;15", Shade::Light),
            ("0;7", Shade::Light),
            ("0;default;15", Shade::Light),
            ("15;0", Shade::Dark),
            ("7;8", Shade::Dark),
            ("0;115", Shade::Dark),
            ("15;default", Shade::Dark),
            ("15", Shade::Dark),
            (";", Shade::Dark),
            ("", Shade::Dark),
        ] {
            assert_eq!(Shade::of_terminal(colorfgbg), shade, "{colorfgbg:?}");
        }
    }
}
