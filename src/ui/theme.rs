//! Colours by meaning, one table per theme. Nothing is shown by colour alone, so that a theme may have none.

use anstyle::RgbColor;
use ratatui::style::{Color, Style};

/// How many colours the terminal shows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ColourMode {
    /// None at all (`NO_COLOR`, `--no-color`): bold, reverse and underline remain.
    None,
    /// The terminal's own sixteen, on its own background.
    Sixteen,
    /// The 256 colours of xterm.
    Indexed,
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
        } else if term.contains("256col")
            || is_one_of(&["alacritty", "foot", "wezterm", "xterm-ghostty", "xterm-kitty"])
        {
            Self::Indexed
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
    /// It is never amber, which means that clients are at risk.
    pub primary: Style,
    pub standby: Style,
    pub key: Style,
    pub selected: Style,
    pub code: Style,
    pub badge: Style,
    pub badge_bad: Style,
    pub badge_warn: Style,
    pub badge_good: Style,
    pub badge_info: Style,
    /// The bar of a standby: replayed, flushed, written, sent, not sent.
    pub steps: [Style; 5],
}

impl Default for Theme {
    fn default() -> Self {
        Self::new(ColourMode::Full, Shade::Dark)
    }
}

impl Theme {
    /// The theme for these colours.
    pub fn new(mode: ColourMode, shade: Shade) -> Self {
        match (mode, shade) {
            (ColourMode::Full | ColourMode::Indexed, Shade::Dark) => DARK.theme(mode),
            (ColourMode::Full | ColourMode::Indexed, Shade::Light) => LIGHT.theme(mode),
            (ColourMode::Full | ColourMode::Indexed, Shade::Contrast) => CONTRAST.theme(mode),
            (ColourMode::Full | ColourMode::Indexed, Shade::ColourBlind) => COLOUR_BLIND.theme(mode),
            (ColourMode::Sixteen | ColourMode::None, Shade::Contrast) => Self { mode, ..CONTRAST_NAMED },
            (ColourMode::Sixteen, Shade::Dark) => DARK_NAMED,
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
const DARK: Palette = Palette {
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
    primary: 0x00c9_b0ff,
    steps: [0x0052_d1ac, 0x003b_9cc9, 0x006f_7fd6, 0x008a_6fb0],
};

const LIGHT: Palette = Palette {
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
    primary: 0x005b_34b8,
    steps: [0x001b_9e7e, 0x0024_709c, 0x0066_74c9, 0x0075_5a9c],
};

/// Text has a contrast of at least 7:1 to the background (WCAG 2, 1.4.6).
const CONTRAST: Palette = Palette {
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
    primary: 0x00ff_ffff,
    steps: [0x0000_ff7f, 0x0000_ffff, 0x0099_b8ff, 0x00ff_a8ff],
};

/// After Okabe and Ito's colours, which can be told apart with all common kinds of colour blindness.
const COLOUR_BLIND: Palette = Palette {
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
    primary: 0x00ff_ffff,
    steps: [0x0056_b4e9, 0x0000_9e73, 0x00f0_e442, 0x00cc_79a7],
};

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

/// It paints its own background, and dims nothing.
const CONTRAST_NAMED: Theme = Theme {
    base: Style::new().fg(Color::White).bg(Color::Black),
    dim: Style::new(),
    border: Style::new(),
    highlight: Style::new().fg(Color::LightMagenta).bold(),
    bad: Style::new().fg(Color::LightRed).bold(),
    badge_bad: Style::new().fg(Color::LightRed).bold().reversed(),
    ..sixteen_colour_theme(&AnsiPalette {
        good: Color::LightGreen,
        amber: Color::LightYellow,
        blue: Color::LightCyan,
        steps: [Color::LightGreen, Color::LightCyan, Color::White, Color::LightMagenta],
    })
};

fn nearest_indexed_colour(hex: u32) -> Color {
    let [_, red, green, blue] = hex.to_be_bytes();
    Color::Indexed(anstyle_lossy::rgb_to_xterm(RgbColor(red, green, blue)).0)
}

impl Palette {
    fn theme(&self, mode: ColourMode) -> Theme {
        let colour = if mode == ColourMode::Indexed {
            nearest_indexed_colour
        } else {
            Color::from_u32
        };
        let foreground_style = |hex| Style::new().fg(colour(hex));
        let badge = foreground_style(self.background).bold();
        Theme {
            mode,
            base: foreground_style(self.text).bg(colour(self.background)),
            dim: foreground_style(self.dim),
            strong: foreground_style(self.text).bold(),
            border: foreground_style(self.line),
            focus: foreground_style(self.focus),
            highlight: foreground_style(self.highlight).bold(),
            title: foreground_style(self.text).bold(),
            good: foreground_style(self.good),
            warn: foreground_style(self.warn),
            bad: foreground_style(self.bad),
            info: foreground_style(self.info),
            primary: foreground_style(self.primary).bold(),
            standby: foreground_style(self.info).bold(),
            key: foreground_style(self.focus).bold(),
            selected: Style::new().bg(colour(self.raised)).bold(),
            code: foreground_style(self.info).bg(colour(self.raised)),
            badge: foreground_style(self.text).bg(colour(self.raised)),
            badge_bad: badge.bg(colour(self.bad)),
            badge_warn: badge.bg(colour(self.warn)),
            badge_good: badge.bg(colour(self.good)),
            badge_info: badge.bg(colour(self.focus)),
            steps: [
                foreground_style(self.steps[0]),
                foreground_style(self.steps[1]),
                foreground_style(self.steps[2]),
                foreground_style(self.steps[3]),
                foreground_style(self.line),
            ],
        }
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
        primary: bold,
        standby: bold.fg(named.blue),
        key: bold.fg(named.blue),
        selected: reverse,
        code: Style::new().fg(named.blue),
        badge: Style::new().reversed(),
        badge_bad: reverse.fg(Color::Red),
        badge_warn: reverse.fg(named.amber),
        badge_good: reverse.fg(named.good),
        badge_info: reverse.fg(named.blue),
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
        use ColourMode::{Full, Indexed, None, Sixteen};
        for (term, colorterm, mode) in [
            ("xterm-256color", "truecolor", Full),
            ("xterm-256color", "24bit", Full),
            ("tmux-256color", "truecolor", Full),
            ("xterm-kitty", "truecolor", Full),
            ("xterm-256color", "", Indexed),
            ("xterm-256color", "yes", Indexed),
            ("xterm", "", Sixteen),
            ("linux", "truecolor", Sixteen),
            ("screen", "truecolor", Sixteen),
            ("screen-256color", "truecolor", Indexed),
            ("screen.xterm-256color", "truecolor", Indexed),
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
        let RgbColor(r, g, b) = match colour {
            Some(Color::Rgb(r, g, b)) => RgbColor(r, g, b),
            Some(Color::Indexed(index @ 16..)) => {
                anstyle_lossy::xterm_to_rgb(index.into(), anstyle_lossy::palette::VGA)
            }
            _ => panic!("no colour of its own"),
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
        assert_enough_contrast(ColourMode::Full);
        assert_enough_contrast(ColourMode::Indexed);
    }

    #[test]
    fn contrast_theme_differs_in_every_mode() {
        let theme = |mode| Theme::new(mode, Shade::Contrast);
        assert_eq!(theme(ColourMode::Sixteen).base.bg, Some(Color::Black));
        assert_ne!(
            theme(ColourMode::None).dim,
            Theme::new(ColourMode::None, Shade::Dark).dim
        );
    }

    fn assert_enough_contrast(mode: ColourMode) {
        for (shade, least) in [
            (Shade::Dark, 4.5),
            (Shade::Light, 4.5),
            (Shade::Contrast, 7.0),
            (Shade::ColourBlind, 4.5),
        ] {
            let theme = Theme::new(mode, shade);
            for style in [
                theme.base,
                theme.dim,
                theme.good,
                theme.warn,
                theme.bad,
                theme.info,
                theme.key,
                theme.highlight,
                theme.primary,
                theme.code,
                theme.badge,
                theme.badge_bad,
                theme.badge_warn,
                theme.badge_good,
                theme.badge_info,
            ] {
                let background = luminance(style.bg.or(theme.base.bg));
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
