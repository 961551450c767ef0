//! Themes, colours and plain characters.

use insta::assert_snapshot;
use ratatui::buffer::Buffer;
use replab_ui::view::{Panel, View};
use replab_ui::{ColourMode, Glyphs, Shade};

use super::{all_models, buffer, picture, text, view, windows};

#[test]
fn ascii_means_ascii() {
    let models = vec![
        crate::support::models::frozen(),
        crate::support::models::lesson(),
        crate::support::models::busy(),
        crate::support::models::starting(),
        crate::support::models::links(),
    ];

    for model in models {
        let view = View {
            glyphs: Glyphs::Ascii,
            ..view()
        };
        for size in [(80, 24), (160, 45)] {
            assert!(picture(&model, &view, size).is_ascii());
        }
    }

    assert_snapshot!(
        "ascii_120x36",
        picture(
            &crate::support::models::frozen(),
            &View {
                glyphs: Glyphs::Ascii,
                ..view()
            },
            (120, 36)
        )
    );
}

/// Each theme in the colours that it has on the screen. At any size its text is that of the others, which has snapshots
/// of its own.
#[test]
fn every_theme() {
    let themes = [
        ("dark", ColourMode::Full, Shade::Dark),
        ("light", ColourMode::Full, Shade::Light),
        ("contrast", ColourMode::Full, Shade::Contrast),
        ("colour_blind", ColourMode::Full, Shade::ColourBlind),
        ("sixteen", ColourMode::Sixteen, Shade::Dark),
        ("none", ColourMode::None, Shade::Dark),
    ];
    for (name, colours, shade) in themes {
        let view = View::new(colours, shade);
        let drawn = buffer(&crate::support::models::frozen(), &view, (80, 24));
        assert_snapshot!(format!("theme_{name}"), replab_ui::render_svg(&drawn, &view.theme));
        for size in crate::ui::readable::SIZES {
            let model = crate::support::models::lesson();
            assert_eq!(
                picture(&model, &view, size),
                picture(&model, &self::view(), size),
                "{name} at {size:?}"
            );
        }
    }
}

#[test]
fn without_colours_nothing_has_one() {
    use ratatui::style::{Color, Modifier};
    let buffer = buffer(
        &crate::support::models::frozen(),
        &View::new(ColourMode::None, Shade::Dark),
        (160, 45),
    );

    assert!(
        buffer
            .content
            .iter()
            .all(|c| c.fg == Color::Reset && c.bg == Color::Reset)
    );
    assert!(buffer.content.iter().any(|c| c.modifier.contains(Modifier::BOLD)));
}

/// The WCAG contrast ratio of two colours: 1 if equal, 21 for black and white.
fn contrast(one: [u8; 3], other: [u8; 3]) -> f64 {
    let light = |colour: [u8; 3]| {
        let [red, green, blue] = colour.map(|part| {
            let part = f64::from(part) / 255.0;
            if part <= 0.04 {
                part / 12.92
            } else {
                ((part + 0.055) / 1.055).powf(2.4)
            }
        });
        0.05 + 0.2126 * red + 0.7152 * green + 0.0722 * blue
    };
    let one = light(one);
    let other = light(other);
    one.max(other) / one.min(other)
}

/// On a light background no text is light, whether replab or the terminal sets the background.
#[test]
fn light_theme_is_readable() {
    use ratatui::style::Color::{self, Blue, Magenta, Red, Reset};
    let readable = |ink: Color, backend: Color| match (ink, backend) {
        (Color::Rgb(r, g, b), Color::Rgb(red, green, blue)) => contrast([r, g, b], [red, green, blue]) >= 4.5,
        (ink, backend) => [Reset, Red, Blue, Magenta].contains(&ink) && backend == Reset,
    };
    for colours in [ColourMode::Full, ColourMode::Sixteen] {
        let light = || View::new(colours, Shade::Light);
        let plain = all_models().iter().cloned().map(|model| (model, light()));
        let windows = windows().into_iter().map(|window| {
            (
                crate::support::models::frozen(),
                View {
                    windows: vec![window],
                    ..light()
                },
            )
        });

        for (model, view) in plain.chain(windows) {
            for size in [(80, 24), (120, 36), (160, 45)] {
                let drawn = buffer(&model, &view, size);
                let words = drawn
                    .content
                    .iter()
                    .filter(|c| c.symbol().contains(char::is_alphanumeric));
                let marks = drawn.content.iter().filter(|_| colours == ColourMode::Sixteen);
                let found = words.chain(marks).find(|c| !readable(c.fg, c.bg));
                assert_eq!(found, None, "{colours:?} {size:?}\n{}", text(&drawn));
            }
        }
    }
}

/// How the first cell of this text looks.
fn style_of(buffer: &Buffer, text: &str) -> ratatui::style::Style {
    let rows = buffer.content.chunks(usize::from(buffer.area.width));
    let found = rows.into_iter().find_map(|row| {
        let line: String = row.iter().map(ratatui::buffer::Cell::symbol).collect();
        Some(row[line[..line.find(text)?].chars().count()].style())
    });
    found.unwrap_or_else(|| panic!("no {text} in\n{}", self::text(buffer)))
}

/// Without the engine, cards, replication status, metrics and charts are grey; with it none are.
#[test]
fn stale_data_is_grey() {
    use ratatui::style::Modifier;
    let fresh = crate::support::models::loaded();
    let mut gone = crate::support::models::loaded();
    gone.shared.engine_down = Some((crate::support::models::at(180.0), "refused".into()));
    for (size, panel, values) in [
        (
            (160, 45),
            Panel::Writes,
            &["0/5A1C3F0", "9.0 kB behind", "███", "48,203"][..],
        ),
        ((160, 45), Panel::Latency, &["▅▅▅▅", "1.0 ms"]),
        ((80, 24), Panel::Cluster, &["9.0 kB", "███", "1,266/s"]),
    ] {
        let view = super::at_panel(panel);
        let [fresh, gone] = [&fresh, &gone].map(|model| buffer(model, &view, size));
        for value in values {
            let [fresh, gone] = [&fresh, &gone].map(|buffer| style_of(buffer, value));
            let grey = gone.fg == view.theme.dim.fg && gone.add_modifier.contains(Modifier::DIM);
            assert!(grey, "{value} at {size:?} is {gone:?}");
            assert!(
                !fresh.add_modifier.contains(Modifier::DIM),
                "{value} at {size:?} is {fresh:?} without need"
            );
        }
    }
}
