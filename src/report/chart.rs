//! A chart over the lab's life as SVG: lines with a legend and axes, and behind them the faults as bands.

use replab_cluster::fault_log::FaultSpan;
use replab_data::Stamp;
use replab_data::time_axis::TimeAxis;

use crate::markup::Markup;

pub(super) const WIDTH: f64 = 960.0;
const HEIGHT: f64 = 240.0;
/// The edges of the plot within the picture.
pub(super) const LEFT: f64 = 72.0;
pub(super) const RIGHT: f64 = 948.0;
const TOP: f64 = 30.0;
const BOTTOM: f64 = 212.0;

/// Pixels between two ticks of a time axis, at least.
pub(super) const TICK_PIXELS: usize = 80;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Scale {
    Linear,
    /// Logarithmic; values smaller than this lie at the bottom.
    Log(f64),
}

pub(super) struct Series {
    pub name: String,
    /// Moments and values; None breaks the line.
    pub points: Vec<(Stamp, Option<f64>)>,
}

impl Series {
    pub(super) fn has_values(&self) -> bool {
        self.points.iter().any(|(_, value)| value.is_some())
    }
}

pub(super) struct Chart {
    title: &'static str,
    /// The lines; the first few have colours and dashes of their own.
    series: Vec<Series>,
    scale: Scale,
    /// One column for each pixel.
    axis: TimeAxis,
    end: Stamp,
    /// The upper end of the y axis: the greatest value, rounded up to a round number.
    top: f64,
}

impl Chart {
    pub(super) fn new(title: &'static str, series: Vec<Series>, scale: Scale, end: Stamp) -> Self {
        let greatest = series
            .iter()
            .flat_map(|s| &s.points)
            .filter_map(|(_, value)| *value)
            .fold(0.0, f64::max);

        let top = match scale {
            Scale::Linear => {
                let decade = 10f64.powf(greatest.max(1.0).log10().floor());
                [1.0, 2.0, 4.0, 5.0, 10.0]
                    .iter()
                    .map(|n| n * decade)
                    .find(|top| *top >= greatest)
                    .unwrap_or(greatest)
            }
            Scale::Log(least) => least * 10f64.powf((greatest / least).max(10.0).log10().ceil()),
        };

        let axis = TimeAxis::covering(Stamp(0), end, (RIGHT - LEFT) as usize, TICK_PIXELS);
        Self {
            title,
            series,
            scale,
            axis,
            end,
            top,
        }
    }

    fn x_coordinate(&self, at: Stamp) -> f64 {
        (LEFT + self.axis.position(at, 10) as f64 / 10.0).clamp(LEFT, RIGHT)
    }

    fn y_coordinate(&self, value: f64) -> f64 {
        let part = match self.scale {
            Scale::Linear => value / self.top,
            Scale::Log(least) => (value.max(least) / least).log10() / (self.top / least).log10(),
        };
        BOTTOM - (BOTTOM - TOP) * part.clamp(0.0, 1.0)
    }

    fn y_axis_ticks(&self) -> Vec<f64> {
        match self.scale {
            Scale::Linear => (0..=4).map(|n| self.top * f64::from(n) / 4.0).collect(),
            Scale::Log(least) => {
                let decades = (self.top / least).log10().round() as i32;
                (0..=decades).map(|n| least * 10f64.powi(n)).collect()
            }
        }
    }

    /// Adds the chart to the page. `format_value` writes a value of the y axis with its unit.
    pub(super) fn draw(&self, page: &mut Markup, format_value: fn(f64) -> String, faults: &[FaultSpan]) {
        let namespace = "http://www.w3.org/2000/svg";
        let area = format!("0 0 {WIDTH} {HEIGHT}");
        page.open("figure", &[]);
        page.open(
            "svg",
            &[
                ("xmlns", &namespace),
                ("viewBox", &area),
                ("role", &"img"),
                ("aria-label", &self.title),
            ],
        );

        for fault in faults {
            self.draw_fault_band(page, fault);
        }

        self.draw_grid(page, format_value);
        draw_time_axis(page, self.axis, BOTTOM);
        self.draw_series_lines(page);
        self.draw_legend(page);
        page.close().text_element("figcaption", &[], self.title).close();
    }

    fn draw_fault_band(&self, page: &mut Markup, fault: &FaultSpan) {
        let from = self.x_coordinate(fault.from);
        let to = self.x_coordinate(fault.to.unwrap_or(self.end));
        let x = format!("{from:.1}");
        let width = format!("{:.1}", (to - from).max(1.5));
        let height = BOTTOM - TOP;
        page.open(
            "rect",
            &[
                ("class", &"fault"),
                ("x", &x),
                ("y", &TOP),
                ("width", &width),
                ("height", &height),
            ],
        );
        page.text_element("title", &[], &fault.what).close();
    }

    fn draw_grid(&self, page: &mut Markup, format_value: fn(f64) -> String) {
        for value in self.y_axis_ticks() {
            let y = format!("{:.1}", self.y_coordinate(value));
            page.empty_element(
                "line",
                &[
                    ("class", &"grid"),
                    ("x1", &LEFT),
                    ("x2", &RIGHT),
                    ("y1", &y),
                    ("y2", &y),
                ],
            );
            let below = format!("{:.1}", self.y_coordinate(value) + 4.0);
            page.text_element(
                "text",
                &[("x", &(LEFT - 6.0)), ("y", &below), ("text-anchor", &"end")],
                &format_value(value),
            );
        }
    }

    /// A line breaks where a value is missing.
    fn draw_series_lines(&self, page: &mut Markup) {
        let coordinates = |&(at, value): &(Stamp, Option<f64>)| {
            Some(format!("{:.1},{:.1}", self.x_coordinate(at), self.y_coordinate(value?)))
        };
        for (n, series) in self.series.iter().enumerate() {
            let pieces = series.points.split(|(_, value)| value.is_none());
            for piece in pieces.filter(|piece| !piece.is_empty()) {
                let points: Vec<String> = piece.iter().filter_map(coordinates).collect();
                page.empty_element(
                    "polyline",
                    &[("class", &format!("line s{}", n % 6)), ("points", &points.join(" "))],
                );
            }
        }
    }

    fn draw_legend(&self, page: &mut Markup) {
        let mut x = LEFT;
        for (n, series) in self.series.iter().enumerate() {
            let to = x + 22.0;
            let class = format!("line s{}", n % 6);
            page.empty_element(
                "line",
                &[("class", &class), ("x1", &x), ("x2", &to), ("y1", &14), ("y2", &14)],
            );
            page.text_element("text", &[("x", &(to + 5.0)), ("y", &18)], &series.name);
            x = to + 24.0 + 7.5 * series.name.chars().count() as f64;
        }
    }
}

/// The ticks of a time axis below `y`, with the lab's clock.
pub(super) fn draw_time_axis(page: &mut Markup, axis: TimeAxis, y: f64) {
    page.empty_element(
        "line",
        &[
            ("class", &"grid"),
            ("x1", &LEFT),
            ("x2", &RIGHT),
            ("y1", &y),
            ("y2", &y),
        ],
    );
    for (column, at) in axis.ticks() {
        let x = LEFT + column as f64;
        page.empty_element(
            "line",
            &[
                ("class", &"grid"),
                ("x1", &x),
                ("x2", &x),
                ("y1", &y),
                ("y2", &(y + 5.0)),
            ],
        );

        // Centred, the last one may not fit into the picture.
        let anchor = if x > RIGHT - 20.0 { "end" } else { "middle" };
        page.text_element(
            "text",
            &[("x", &x), ("y", &(y + 18.0)), ("text-anchor", &anchor)],
            &at.format_elapsed(),
        );
    }
}
