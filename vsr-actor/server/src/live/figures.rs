//! Reads the figures of the application's panels from the same text that Prometheus reads.

use super::update::PanelInfo;
use crate::program::Panel;

/// The most series that are shown for one metric, because labels can have any number of values.
const SERIES_MAX: usize = 16;

/// Returns the panels that have a figure to show.
pub(super) fn read(panels: &[Panel], metrics: &str) -> Vec<PanelInfo> {
    let fill = |panel: &Panel| PanelInfo {
        title: panel.title,
        figures: panel
            .figures
            .iter()
            .flat_map(|(label, name)| rows(label, name, metrics))
            .collect(),
        warning: None,
    };
    panels.iter().map(fill).filter(|panel| !panel.figures.is_empty()).collect()
}

/// Returns a row for each series of a metric. The series' labels are shown if there are several.
fn rows(label: &str, name: &str, metrics: &str) -> Vec<(String, String)> {
    let lines = metrics.lines().filter_map(|line| line.strip_prefix(name)?.rsplit_once(' '));
    let mut series: Vec<_> =
        lines.filter(|(labels, _)| labels.is_empty() || labels.starts_with('{')).collect();
    series.sort_unstable();
    if let [(_, value)] = series[..] {
        return vec![(label.to_owned(), value.to_owned())];
    }
    let row = |(labels, value): (&str, &str)| {
        let labels = labels.trim_matches(['{', '}']).replace("=\"", " ").replace("\",", ", ");
        (format!("{label} ({})", labels.trim_end_matches('"')), value.to_owned())
    };
    series.into_iter().take(SERIES_MAX).map(row).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panel_shows_each_series_of_its_metrics_and_no_others() {
        let metrics = "# TYPE loans gauge\nloans{replica=\"1\",kind=\"a b\"} 4\nloans{replica=\"0\",kind=\"c\"} 3\n\
                       loans_total 9\ncents{replica=\"0\"} 1.5\n";
        let panels = [
            Panel {
                title: "Bank",
                figures: vec![("Loans", "loans"), ("Cents", "cents"), ("Gone", "gone")],
            },
            Panel { title: "Empty", figures: vec![("Gone", "gone")] },
        ];
        let [bank] = &read(&panels, metrics)[..] else {
            panic!("a panel without figures is not shown")
        };
        let rows: Vec<_> =
            bank.figures.iter().map(|(label, value)| format!("{label}: {value}")).collect();
        assert_eq!(
            rows,
            ["Loans (replica 0, kind c): 3", "Loans (replica 1, kind a b): 4", "Cents: 1.5"]
        );
    }
}
