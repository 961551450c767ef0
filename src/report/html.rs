//! The report as a self-contained HTML page. It is well-formed XML too, so that a program can read it.

use std::collections::BTreeSet;

use replab_cluster::work::history::ChartPoint;
use replab_data::NodeName;
use replab_data::text::format_bytes;
use replab_data::tone::Tone;
use replab_lab::{Lab, LabModel};

use crate::chart::{Chart, Scale, Series};
use crate::markup::Markup;
use crate::sections::{self, ReportDocument, ReportRow, ReportSection, SectionStyle};
use crate::{Report, timeline};

const STYLE: &str = "
:root { color-scheme: light dark; --ground: #fbfaf6; --text: #1d2530; --dim: #66707d; --line: #d5dae1; --good: #00755a; --warn: #965600;
  --bad: #b82a16; --c0: #0b5cad; --c1: #b85c00; --c2: #00755a; --c3: #8a3fb0; --c4: #66707d; --c5: #a3003f; --fault: #b82a1622 }
@media (prefers-color-scheme: dark) { :root { --ground: #0f141b; --text: #d7dee8; --dim: #8f9cad; --line: #2b3644; --good: #52d1ac;
  --warn: #ffbf5f; --bad: #ff7866; --c0: #6cb6ff; --c1: #ffbf5f; --c2: #52d1ac; --c3: #c79bf2; --c4: #9aa7b6; --c5: #ff8fab; --fault: #ff786633 } }
body { font: 15px/1.5 system-ui, sans-serif; background: var(--ground); color: var(--text); max-width: 1100px; margin: 2em auto; padding: 0 1em }
h1 { font-size: 1.8em; white-space: normal } .folded { margin: 1.5em 0 } .folded h2 { display: inline; color: var(--text) }
h2 { font-size: 1.15em; margin: 2em 0 .5em } .verdict { font-weight: bold; font-size: 1.2em }
.scroll { overflow-x: auto } table { border-collapse: collapse; width: 100% }
th, td { text-align: left; vertical-align: top; padding: .2em .6em .2em 0; border-bottom: 1px solid var(--line); overflow-wrap: break-word }
td:first-child, th:first-child { padding-left: .6em; border-left: 3px solid transparent } tr.good td { color: var(--text) }
tr.good td:first-child { border-left-color: var(--good) } tr.warn td:first-child { border-left-color: var(--warn) }
tr.bad td:first-child { border-left-color: var(--bad) } .short { white-space: nowrap } th { color: var(--dim); font-weight: normal } .good { color: var(--good) } .warn { color: var(--warn) } .bad { color: var(--bad) }
pre, .log td { font: 13px/1.4 ui-monospace, monospace } pre, .log td:last-child { overflow-wrap: anywhere }
pre { white-space: pre-wrap; margin: .2em 0 } summary { color: var(--dim); cursor: pointer }
figure { margin: 1em 0 } figcaption { color: var(--dim); text-align: center } svg { width: 100%; height: auto } svg text { font-size: 12px; fill: var(--dim) }
.grid { stroke: var(--line) } .fault { fill: var(--fault) } .line { fill: none; stroke-width: 1.6 }
.s0 { stroke: var(--c0) } .s1 { stroke: var(--c1); stroke-dasharray: 6 3 } .s2 { stroke: var(--c2); stroke-dasharray: 2 3 }
.s3 { stroke: var(--c3); stroke-dasharray: 9 3 2 3 } .s4 { stroke: var(--c4) } .s5 { stroke: var(--c5); stroke-dasharray: 4 4 }
.lane { --hue: var(--dim) } .lane.primary { --hue: var(--c1) } .lane.standby { --hue: var(--c0) } .lane.good { --hue: var(--good) }
.lane.warn { --hue: var(--warn) } .lane.bad { --hue: var(--bad) } .lane rect { fill: var(--hue); fill-opacity: .16 } .lane text { fill: var(--hue) }
.solid rect { fill-opacity: 1 } .solid text { fill: var(--ground); font-weight: bold } .lane path { fill: none; stroke: var(--hue); stroke-width: 1.6 }
.bracket text { font-weight: bold }
";

/// A cell with no more characters than this is not wrapped.
const SHORT: usize = 16;

/// Whether this is the text of a page from [`render_page`].
pub fn is_report(page: &str) -> bool {
    page.contains("--ground: #fbfaf6;")
}

/// The report as a page. `playback` is the player of the lab's recording, with its style sheet.
pub fn render_page(report: &Report, lab: &Lab, playback: Option<(Markup, &'static str)>) -> String {
    let document = sections::build_document(report, lab);
    let (player, style) = playback.unwrap_or_default();
    let mut page = start_page(&document, style);

    let learner_section_count = report.learner.as_ref().map_or(0, |learner| learner.sections().len());
    let (learner_sections, lab_sections) = document.sections.split_at(learner_section_count);
    for section in learner_sections {
        write_section_table(&mut page, section);
    }

    page.append(player);
    for section in lab_sections {
        write_section_table(&mut page, section);
        if section.style == SectionStyle::WithCharts {
            for model in lab.iter() {
                timeline::write_incidents(&mut page, model);
                write_charts(&mut page, model);
            }
        }
    }
    page.finish()
}

/// A page with title, verdict and findings.
pub fn start_page(document: &ReportDocument, style: &'static str) -> Markup {
    let mut page = Markup::with_prologue("<!DOCTYPE html>\n");
    page.open("html", &[("lang", &"en"), ("xmlns", &"http://www.w3.org/1999/xhtml")]);
    page.open("head", &[]).empty_element("meta", &[("charset", &"utf-8")]);
    page.empty_element(
        "meta",
        &[
            ("name", &"viewport"),
            ("content", &"width=device-width, initial-scale=1"),
        ],
    );

    let (_, headline) = document.learner.as_ref().unwrap_or(&document.verdict);
    page.text_element("title", &[], &format!("{}: {headline}", document.title));
    page.open("style", &[]).raw(style).raw(STYLE).close().close();
    page.open("body", &[]);
    page.text_element("h1", &[], &document.title);

    for (tone, verdict) in document.learner.iter().chain([&document.verdict]) {
        page.text_element("p", &[("class", &format!("verdict {}", css_class(*tone)))], verdict);
    }

    page.open("ul", &[]);
    for finding in &document.findings {
        page.text_element("li", &[], finding);
    }

    page.close();
    page
}

fn css_class(tone: Tone) -> &'static str {
    match tone {
        Tone::Plain => "plain",
        Tone::Good => "good",
        Tone::Warn => "warn",
        Tone::Bad => "bad",
    }
}

pub fn write_section_table(page: &mut Markup, section: &ReportSection) {
    let is_log = section.style == SectionStyle::Log;
    if matches!(section.style, SectionStyle::Open | SectionStyle::WithCharts) {
        page.open("section", &[]).text_element("h2", &[], &section.title);
    } else {
        page.open("details", &[("class", &"folded")])
            .open("summary", &[])
            .text_element("h2", &[], &section.title)
            .close();
    }

    page.open("div", &[("class", &"scroll")]);
    page.open("table", &[("class", &if is_log { "log" } else { "plain" })]);
    if section.head.iter().any(|name| !name.is_empty()) {
        page.open("thead", &[]).open("tr", &[]);
        for name in &section.head {
            page.text_element("th", &[], name);
        }
        page.close().close();
    }

    page.open("tbody", &[]);
    for row in &section.rows {
        write_table_row(page, row);
    }

    page.close().close().close().close();
}

fn write_table_row(page: &mut Markup, row: &ReportRow) {
    page.open("tr", &[("class", &css_class(row.tone))]);
    let last = row.cells.len().saturating_sub(1);
    for (n, cell) in row.cells.iter().enumerate() {
        // A number and its unit stay together, and so does a name.
        if cell.chars().count() <= SHORT {
            page.open("td", &[("class", &"short")]);
        } else {
            page.open("td", &[]);
        }

        if row.prose {
            page.inline_markdown(cell);
        } else {
            page.text(cell);
        }

        if n == last && !row.details.is_empty() {
            page.open("details", &[])
                .text_element("summary", &[], "the exact steps");
            page.text_element("pre", &[], &row.details.join("\n")).close();
        }
        page.close();
    }
    page.close();
}

fn write_charts(page: &mut Markup, model: LabModel) {
    let points: Vec<&ChartPoint> = model.history.whole_run_points().collect();
    if points.is_empty() {
        return;
    }

    let group_suffix = model
        .group_name
        .as_ref()
        .map_or(String::new(), |group| format!(": group {group}"));
    page.text_element("h2", &[], &format!("Over time{group_suffix}"));
    if !model.fault_log.is_empty() {
        page.text_element("p", &[], "Each shaded band shows when a fault was active.");
    }

    let mut draw = |title, series, scale, format_value: fn(f64) -> String| {
        Chart::new(title, series, scale, model.shared.now).draw(page, format_value, &model.fault_log);
    };

    // Without standbys there is no lag to draw.
    let lags = standby_lag_series(model, &points);
    if !lags.is_empty() {
        draw(
            "Replication lag, bytes behind the primary",
            lags,
            Scale::Linear,
            |bytes| format_bytes(bytes as u64),
        );
    }

    let latencies = vec![
        build_series("median", &points, |p| p.p50_us.map(|us| us as f64 / 1e3)),
        build_series("99th percentile", &points, |p| p.p99_us.map(|us| us as f64 / 1e3)),
        build_series("oldest in progress", &points, |p| {
            (p.oldest_us > 0).then_some(p.oldest_us as f64 / 1e3)
        }),
    ];
    draw("Commit latency", latencies, Scale::Log(0.1), format_milliseconds);

    let commits = build_series("commits", &points, |p| Some(p.commits_per_s));
    draw("Throughput, commits per second", vec![commits], Scale::Linear, |n| {
        format!("{n:.0}/s")
    });

    let stale = build_series("stale reads", &points, |p| p.stale);
    if stale.has_values() {
        draw("Stale reads, percent", vec![stale], Scale::Linear, |n| {
            format!("{n:.0}")
        });
    }
}

fn build_series(name: &str, points: &[&ChartPoint], value: impl Fn(&ChartPoint) -> Option<f64>) -> Series {
    Series {
        name: name.to_owned(),
        points: points.iter().map(|point| (point.at, value(point))).collect(),
    }
}

/// One line for each node that ever was a standby.
fn standby_lag_series(model: LabModel, points: &[&ChartPoint]) -> Vec<Series> {
    let mut seen = BTreeSet::new();
    let names = model
        .node_names()
        .chain(points.iter().flat_map(|point| &point.lags).map(|lag| &lag.standby));
    let lag_series = |name: &NodeName| {
        build_series(name.as_str(), points, |point| {
            let lag = point.lags.iter().find(|lag| lag.standby == *name)?;
            lag.bytes.map(|bytes| bytes as f64)
        })
    };

    names
        .filter(|name| seen.insert(*name))
        .map(lag_series)
        .filter(Series::has_values)
        .collect()
}

fn format_milliseconds(value: f64) -> String {
    match value {
        1_000.0.. => format!("{:.0} s", value / 1e3),
        1.0.. => format!("{value:.0} ms"),
        _ => format!("{value:.1} ms"),
    }
}
