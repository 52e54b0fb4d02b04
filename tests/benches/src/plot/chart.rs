//! Draws results as charts. plotters provides the axes, scales, legends and layout.

use plotters::{
    coord::{
        Shift,
        ranged1d::{AsRangedCoord, ValueFormatter},
    },
    prelude::*,
};
use std::{error::Error, path::Path};
use vsr_benches::{
    report::names,
    results::{Measured, median, spread},
};

type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;
type Drawn = Result<(), Box<dyn Error>>;

const FONT: &str = "Helvetica, Arial, DejaVu Sans, sans-serif";
const WIDTH: u32 = 1000;
const GRID: RGBColor = RGBColor(226, 226, 226);
/// Okabe and Ito's palette for colour-blind readers, with grey instead of its light yellow.
const COLOURS: [RGBColor; 8] = [
    RGBColor(0, 114, 178),
    RGBColor(213, 94, 0),
    RGBColor(0, 158, 115),
    RGBColor(204, 121, 167),
    RGBColor(230, 159, 0),
    RGBColor(86, 180, 233),
    RGBColor(140, 140, 140),
    BLACK,
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scale {
    /// Starts at zero.
    Linear,
    Log,
}

/// A figure or parameter of the results, the label of its axis, and the scale.
#[derive(Clone, Copy)]
pub(super) struct Axis(pub(super) &'static str, pub(super) &'static str, pub(super) Scale);

/// One chart. With a parameter it has a line per series, and without one a row of dots per series.
pub(super) struct Chart<'a> {
    pub(super) title: &'static str,
    pub(super) parameter: Option<Axis>,
    pub(super) figure: Axis,
    /// Each measurement with the name of its series.
    pub(super) data: Vec<(String, &'a Measured)>,
}

/// Draws the charts into one SVG file. Line charts stand two abreast, above a shared legend.
pub(super) fn draw(path: &Path, title: &str, note: &str, charts: &[Chart<'_>]) -> Drawn {
    let series = names(charts.iter().flat_map(|chart| &chart.data).map(|(name, _)| name.clone()));
    let lines = charts.iter().any(|chart| chart.parameter.is_some());
    let columns = if lines { charts.len().min(2) } else { 1 };
    let rows = charts.len().div_ceil(columns);
    let most = charts.iter().map(|chart| chart.series().len() as u32).max().unwrap_or(0);
    let (height, legend) =
        if lines { (360, 20 * series.len() as u32 + 24) } else { (100 + 28 * most, 0) };
    let root =
        SVGBackend::new(path, (WIDTH, 60 + height * rows as u32 + legend)).into_drawing_area();
    root.fill(&WHITE)?;
    let body = root.titled(title, (FONT, 22, FontStyle::Bold))?.titled(note, (FONT, 16))?;
    let (body, footer) = body.split_vertically(height * rows as u32);
    for (area, chart) in body.split_evenly((rows, columns)).iter().zip(charts) {
        chart.draw(area, &series)?;
    }
    if lines {
        draw_legend(&footer, &series)?;
    }
    Ok(root.present()?)
}

/// plotters puts a legend inside its chart, where it would cover lines, so the legend gets an empty chart.
fn draw_legend(area: &Area<'_>, series: &[String]) -> Drawn {
    let mut chart = ChartBuilder::on(area).build_cartesian_2d(0..1, 0..1)?;
    for (name, colour) in series.iter().zip(COLOURS.into_iter().cycle()) {
        let sample = move |(x, y)| PathElement::new([(x, y), (x + 20, y)], colour.stroke_width(4));
        chart.draw_series(LineSeries::new([], colour))?.label(name).legend(sample);
    }
    let position = SeriesLabelPosition::UpperMiddle;
    Ok(chart.configure_series_labels().position(position).label_font((FONT, 17)).draw()?)
}

impl Chart<'_> {
    fn series(&self) -> Vec<String> {
        names(self.data.iter().map(|(name, _)| name.clone()))
    }

    /// Returns the figure in the measurements that pass the filter.
    fn values(&self, filter: impl Fn(&str, &Measured) -> bool) -> Vec<f64> {
        self.data
            .iter()
            .filter(|(name, it)| filter(name, it))
            .map(|(_, it)| it.figure(self.figure.0))
            .collect()
    }

    fn x(&self, it: &Measured) -> Option<f64> {
        it.parameters.get(self.parameter?.0)?.parse().ok()
    }

    fn draw(&self, area: &Area<'_>, series: &[String]) -> Drawn {
        let (low, high) = spread(&self.values(|_, _| true));
        let linear = 0.0..high * 1.05;
        let steps =
            (-6..12).flat_map(|power| [1.0, 2.0, 5.0].map(|step| step * 10_f64.powi(power)));
        // plotters labels only the powers of ten, which is too few for a narrow range.
        let from = steps.clone().rfind(|step| *step < low).unwrap_or(low);
        let to = steps.clone().find(|step| *step > high).unwrap_or(high);
        let log = (from..to)
            .log_scale()
            .with_key_points(steps.filter(|it| (from..=to).contains(it)).collect());
        let mut xs: Vec<f64> = self.data.iter().filter_map(|(_, it)| self.x(it)).collect();
        xs.sort_by(f64::total_cmp);
        xs.dedup();
        let (first, last) = spread(&xs);
        let x_log = (first / 1.3..last * 1.3).log_scale().with_key_points(xs.clone());
        match (self.parameter.map(|axis| axis.2), self.figure.2) {
            (None, Scale::Linear) => self.dots(area, linear),
            (None, Scale::Log) => self.dots(area, log),
            (Some(Scale::Linear), Scale::Linear) => {
                self.lines(area, 0.0..last * 1.05, linear, &xs, series)
            }
            (Some(Scale::Linear), Scale::Log) => {
                self.lines(area, 0.0..last * 1.05, log, &xs, series)
            }
            (Some(Scale::Log), Scale::Linear) => self.lines(area, x_log, linear, &xs, series),
            (Some(Scale::Log), Scale::Log) => self.lines(area, x_log, log, &xs, series),
        }
    }

    /// Draws a line through the medians of each series, with error bars from the lowest to the highest round.
    fn lines(
        &self,
        area: &Area<'_>,
        x: impl Numbers,
        y: impl Numbers,
        xs: &[f64],
        series: &[String],
    ) -> Drawn {
        let mut chart = self.builder(area, 64).build_cartesian_2d(x, y)?;
        chart
            .configure_mesh()
            .max_light_lines(0)
            .bold_line_style(GRID)
            .label_style((FONT, 16))
            .x_label_formatter(&short)
            .y_label_formatter(&short)
            .x_desc(self.parameter.map(Axis::label).unwrap_or_default())
            .y_desc(self.figure.label())
            .draw()?;
        for (name, colour) in series.iter().zip(COLOURS.into_iter().cycle()) {
            let mut medians = Vec::new();
            for &x in xs {
                let values = self.values(|of, it| of == name && self.x(it) == Some(x));
                let ((low, high), middle) = (spread(&values), median(values));
                if middle.is_finite() {
                    chart.draw_series([ErrorBar::new_vertical(
                        x,
                        low,
                        middle,
                        high,
                        colour.filled(),
                        7,
                    )])?;
                    medians.push((x, middle));
                }
            }
            chart.draw_series(LineSeries::new(medians, colour.stroke_width(2)))?;
        }
        Ok(())
    }

    /// Draws a row per series, with a dot per round and the median in the row's label.
    fn dots(&self, area: &Area<'_>, x: impl Numbers) -> Drawn {
        let series = self.series();
        // The y axis counts from the bottom.
        let rows: Vec<_> =
            series.iter().rev().map(|name| (name, self.values(|of, _| of == name))).collect();
        let label = |row: &i32| {
            let row = usize::try_from(*row).ok().and_then(|row| rows.get(row));
            row.map(|(name, values)| format!("{name}: {}", short(&median(values.clone()))))
                .unwrap_or_default()
        };
        let y = -1..rows.len() as i32;
        let mut chart = self.builder(area, 290).build_cartesian_2d(x, y)?;
        chart
            .configure_mesh()
            // With no light lines at all, plotters overflows on an integer axis.
            .max_light_lines(1)
            .light_line_style(TRANSPARENT)
            .bold_line_style(GRID)
            .label_style((FONT, 16))
            .x_label_formatter(&short)
            .y_labels(rows.len() + 2)
            .y_label_formatter(&label)
            .x_desc(self.figure.label())
            .draw()?;
        for (row, (_, values)) in (0..).zip(&rows) {
            chart.draw_series(
                values.iter().map(|it| Circle::new((*it, row), 5, COLOURS[0].mix(0.4).filled())),
            )?;
        }
        Ok(())
    }

    fn builder<'a, 'b>(
        &self,
        area: &'a Area<'b>,
        left: u32,
    ) -> ChartBuilder<'a, 'static, SVGBackend<'b>> {
        let mut builder = ChartBuilder::on(area);
        builder.caption(self.title, (FONT, 18, FontStyle::Bold)).margin(10).margin_right(24);
        builder.x_label_area_size(44).y_label_area_size(left);
        builder
    }
}

/// A linear or logarithmic range of numbers.
trait Numbers: AsRangedCoord<Value = f64, CoordDescType: ValueFormatter<f64>> {}
impl<T: AsRangedCoord<Value = f64, CoordDescType: ValueFormatter<f64>>> Numbers for T {}

impl Axis {
    fn label(self) -> String {
        if self.2 == Scale::Log { format!("{} (log scale)", self.1) } else { self.1.to_owned() }
    }
}

/// Formats a number briefly: 0.05, 1290, 46k, 2.71M.
fn short(value: &f64) -> String {
    let (scaled, suffix) = match *value {
        1e6.. => (value / 1e6, "M"),
        1e4.. => (value / 1e3, "k"),
        _ => (*value, ""),
    };
    let precision = if scaled >= 100.0 {
        1.0
    } else if scaled >= 10.0 {
        10.0
    } else {
        100.0
    };
    format!("{}{suffix}", (scaled * precision).round() / precision)
}

#[cfg(test)]
mod tests {
    #[test]
    fn numbers_are_short() {
        let written =
            [0.0, 0.05, 1.06, 20.0, 1290.4, 46_000.0, 2_711_000.0].each_ref().map(super::short);
        assert_eq!(written, ["0", "0.05", "1.06", "20", "1290", "46k", "2.71M"]);
    }
}
