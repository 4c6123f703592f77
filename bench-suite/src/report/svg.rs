//! Plots as SVG, without scripts or external resources.

use std::fmt::Write;

use serde::Deserialize;

use super::figures::number;
use crate::stats;

const WIDTH: f64 = 430.0;
/// The height of a plot without its legend.
const HEIGHT: f64 = 260.0;
const LEFT: f64 = 52.0;
const RIGHT: f64 = 12.0;
const TOP: f64 = 42.0;
const BOTTOM: f64 = 36.0;
/// The distance from each end of the x axis to the nearest tick.
const INSET: f64 = 22.0;
const LINE_HEIGHT: f64 = 15.0;
/// The y axis is logarithmic if the greatest median exceeds the smallest by this factor.
const LOG_SCALE_RATIO: f64 = 30.0;

/// Okabe and Ito's palette, which colour-blind readers can distinguish.
const COLOURS: [&str; 7] = ["#0072b2", "#e69f00", "#009e73", "#d55e00", "#cc79a7", "#56b4e9", "#000000"];
/// Dash patterns for the lines that repeat a colour.
const DASHES: [&str; 3] = ["none", "6 3", "2 2"];

/// Returns the colour of the subject with this index.
pub(super) fn colour(subject: usize) -> &'static str {
    COLOURS[subject % COLOURS.len()]
}

/// One line of a plot. It connects medians, and whiskers span the samples.
#[derive(Deserialize)]
pub struct Line {
    /// The text in the legend.
    pub name: String,
    /// Each position on the x axis with its samples.
    pub points: Vec<(f64, Vec<f64>)>,
}

/// A line plot.
#[derive(Deserialize)]
pub struct Plot {
    /// The quantity on the y axis.
    pub title: String,
    /// The parameters that all points share.
    pub subtitle: String,
    /// The quantity on the x axis.
    pub x_label: String,
    /// The labels of the positions 0, 1, 2, ... If there are none, the axis is numeric.
    pub categories: Vec<String>,
    /// The lines. The index of a line selects its colour.
    pub lines: Vec<Line>,
}

/// The scale and the labelled positions of an axis.
struct Axis {
    ticks: Vec<(f64, String)>,
    is_logarithmic: bool,
}

impl Axis {
    /// Creates an axis with round ticks from 0 to at least `max`.
    fn linear(max: f64) -> Self {
        let max = if max > 0.0 { max } else { 1.0 };
        let power = 10_f64.powf((max / 5.0).log10().floor());
        let step = power * [1.0, 2.0, 5.0].into_iter().find(|factor| 5.0 * factor * power >= max).unwrap_or(10.0);
        let ticks = (0..=(max / step).ceil() as u32).map(|n| tick(step * f64::from(n))).collect();
        Self { ticks, is_logarithmic: false }
    }

    fn logarithmic(min: f64, max: f64) -> Self {
        let powers = min.log10().floor() as i32..=max.log10().ceil() as i32;
        Self { ticks: powers.map(|power| tick(10_f64.powi(power))).collect(), is_logarithmic: true }
    }

    /// Returns the position of a value, from 0 at the first tick to 1 at the last.
    fn position(&self, value: f64) -> f64 {
        match self.ticks[..] {
            [(first, _), .., (last, _)] if self.is_logarithmic => (value / first).ln() / (last / first).ln(),
            [(first, _), .., (last, _)] => (value - first) / (last - first),
            _ => 0.5,
        }
    }
}

fn tick(value: f64) -> (f64, String) {
    let (unit, suffix) =
        [(1e9, "G"), (1e6, "M"), (1e3, "k")].into_iter().find(|unit| value >= unit.0).unwrap_or((1.0, ""));
    // The narrower type hides the rounding error of a multiple of the step.
    (value, format!("{}{suffix}", (value / unit) as f32))
}

/// Returns the least and the greatest finite value.
fn extent(values: impl Iterator<Item = f64>) -> (f64, f64) {
    let finite = values.filter(|value| value.is_finite());
    finite.fold((f64::INFINITY, 0.0), |(min, max), value| (min.min(value), max.max(value)))
}

impl Plot {
    /// Renders the plot with its legend.
    pub fn render(&self) -> String {
        let (x_axis, y_axis) = self.axes();
        let x = |value| LEFT + INSET + (WIDTH - LEFT - RIGHT - 2.0 * INSET) * x_axis.position(value);
        let y = |value| HEIGHT - BOTTOM - (HEIGHT - TOP - BOTTOM) * y_axis.position(value);
        let mut svg = open(WIDTH, self.height());
        let scale = if y_axis.is_logarithmic { " (log scale)" } else { "" };
        text(&mut svg, (4.0, 15.0), r#"font-size="13" font-weight="600""#, &format!("{}{scale}", self.title));
        text(&mut svg, (4.0, 29.0), "", &self.subtitle);
        for (value, label) in &y_axis.ticks {
            let _ = write!(svg, r##"<path d="M{LEFT} {:.1}H{}" stroke="#ddd"/>"##, y(*value), WIDTH - RIGHT);
            text(&mut svg, (LEFT - 6.0, y(*value) + 4.0), r#"text-anchor="end""#, label);
        }
        for (value, label) in &x_axis.ticks {
            text(&mut svg, (x(*value), HEIGHT - BOTTOM + 15.0), r#"text-anchor="middle""#, label);
        }
        text(&mut svg, (f64::midpoint(LEFT, WIDTH - RIGHT), HEIGHT - 6.0), r#"text-anchor="middle""#, &self.x_label);
        for (row, (index, line)) in self.drawn_lines().enumerate() {
            let (colour, dashes) = (colour(index), DASHES[index / COLOURS.len() % DASHES.len()]);
            let legend = HEIGHT + 4.0 + LINE_HEIGHT * row as f64;
            text(&mut svg, (LEFT + 26.0, legend + 4.0), "", &line.name);
            let mut path = format!("M{LEFT} {legend}h20M");
            for (at, samples) in &line.points {
                let (median, (min, max)) = (stats::median(samples), extent(samples.iter().copied()));
                let (x, middle, label) = (x(*at), y(median), number(median));
                let _ = write!(path, " {x:.1} {middle:.1}");
                let _ = write!(svg, r#"<path d="M{x:.1} {:.1}V{:.1}" stroke="{colour}"/>"#, y(min), y(max));
                let _ = write!(svg, r#"<circle cx="{x:.1}" cy="{middle:.1}" r="3" fill="{colour}">"#);
                let _ = write!(svg, "<title>{label}</title></circle>");
            }
            let style = format!(r#"fill="none" stroke="{colour}" stroke-width="2" stroke-dasharray="{dashes}""#);
            let _ = writeln!(svg, r#"<path d="{path}" {style}/>"#);
        }
        svg + "</svg>"
    }

    fn axes(&self) -> (Axis, Axis) {
        let points = || self.lines.iter().flat_map(|line| &line.points);
        let x = match self.categories.is_empty() {
            true => Axis::linear(extent(points().map(|point| point.0)).1),
            false => Axis { ticks: (0..).map(f64::from).zip(self.categories.clone()).collect(), is_logarithmic: false },
        };
        let (min, max) = extent(points().flat_map(|point| point.1.iter().copied()));
        let (low, high) = extent(points().map(|point| stats::median(&point.1)));
        (x, if min > 0.0 && high > LOG_SCALE_RATIO * low { Axis::logarithmic(min, max) } else { Axis::linear(max) })
    }

    fn drawn_lines(&self) -> impl Iterator<Item = (usize, &Line)> {
        self.lines.iter().enumerate().filter(|(_, line)| !line.points.is_empty())
    }

    fn height(&self) -> f64 {
        HEIGHT + 4.0 + LINE_HEIGHT * self.drawn_lines().count() as f64
    }
}

/// Renders plots in two columns above the lines of a caption, as one SVG file.
pub fn figure(plots: &[Plot], caption: &[String]) -> String {
    let (mut body, mut top) = (String::new(), 0.0);
    for row in plots.chunks(2) {
        for (left, plot) in [0.0, WIDTH].into_iter().zip(row) {
            let _ = writeln!(body, r#"<g transform="translate({left} {top})">{}</g>"#, plot.render());
        }
        top += extent(row.iter().map(Plot::height)).1;
    }
    for line in caption {
        top += LINE_HEIGHT;
        text(&mut body, (4.0, top), r#"font-size="10""#, line);
    }
    open(2.0 * WIDTH, top + 8.0) + &body + "</svg>\n"
}

fn open(width: f64, height: f64) -> String {
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" width=\"{width}\" \
         height=\"{height}\" role=\"img\" font-family=\"system-ui,sans-serif\" font-size=\"11\" fill=\"#444\">\
         <rect width=\"100%\" height=\"100%\" fill=\"#fafafa\"/>"
    )
}

fn text(svg: &mut String, (x, y): (f64, f64), attributes: &str, content: &str) {
    let _ = write!(svg, r#"<text x="{x:.1}" y="{y:.1}" {attributes}>{}</text>"#, escape(content));
}

/// Escapes text for HTML.
pub fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn render(first: f64, last: f64) -> String {
        let lines = vec![Line { name: "memtx".to_owned(), points: vec![(0.0, vec![first]), (2.0, vec![last])] }];
        let categories = ["1", "8", "32"].map(str::to_owned).to_vec();
        Plot { title: "a < b".to_owned(), subtitle: String::new(), x_label: "clients".to_owned(), categories, lines }
            .render()
    }

    #[test]
    fn a_plot_is_closed_markup() {
        let svg = render(2.0, 4.0);
        assert!(svg.starts_with("<svg") && svg.ends_with("</svg>"));
        assert!(svg.contains("a &lt; b"));
        assert_eq!(svg.matches("<circle").count(), 2);
    }

    #[test]
    fn only_a_wide_positive_range_gets_a_log_scale() {
        for (first, last, expected) in [(1.0, 500.0, true), (0.0, 500.0, false), (1.0, 5.0, false), (0.0, 0.0, false)] {
            let svg = render(first, last);
            assert_eq!((svg.contains("log scale"), svg.contains("NaN")), (expected, false), "{first} to {last}");
        }
    }
}
