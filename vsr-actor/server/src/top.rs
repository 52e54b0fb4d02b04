//! `top`: shows the data of the live page in a terminal.

use crate::{
    admin_client::{self, Failure},
    live::update::{EventLine, ReplicaInfo, Second, Update},
    tls::ClientTls,
};
use console::{Style, Term, measure_text_width, truncate_str};
use http_body_util::BodyExt;
use std::{fmt::Write, io, time::Duration};
use tokio::time::{sleep, timeout};

/// The pause before reconnecting.
const PAUSE: Duration = Duration::from_secs(1);
/// Updates arrive every few seconds, so a connection that is silent for this long is dead.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// The rows and columns to assume if the output has no known size.
const SIZE: (usize, usize) = (40, 120);
/// Heights of the bars for throughput.
const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// Why `top` cannot show the group.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TopError {
    #[error(
        "no replica answers at {address} ({source}): give its admin port with --admin HOST:PORT"
    )]
    Unreachable { address: String, r#source: io::Error },
    #[error("cannot get the status from {address}: {reason}")]
    Refused { address: String, reason: String },
    #[error("cannot write to the terminal: {0}")]
    Terminal(io::Error),
}

/// Shows the group until dropped, or a single time if `once` is set.
pub(crate) async fn run(address: &str, tls: &ClientTls, once: bool) -> Result<(), TopError> {
    // Accept a URL that was copied from a browser.
    let address =
        address.trim_start_matches("http://").trim_start_matches("https://").trim_end_matches('/');
    let terminal = Term::stdout();
    let mut picture = Picture::default();
    let mut is_first = true;
    loop {
        let asked = timeout(SILENCE_MAX, admin_client::get(address, tls, None, "/live")).await;
        let ended = match asked
            .unwrap_or_else(|_| Err(Failure::Unreachable(io::ErrorKind::TimedOut.into())))
        {
            Ok(mut answer) => {
                let mut text = Vec::new();
                while let Ok(Some(Ok(frame))) = timeout(SILENCE_MAX, answer.body.frame()).await {
                    text.extend(frame.into_data().unwrap_or_default());
                    while let Some(update) = next(&mut text) {
                        is_first = false;
                        picture.take(update);
                        show(&terminal, &picture, once).map_err(TopError::Terminal)?;
                        if once {
                            return Ok(());
                        }
                    }
                }
                "the connection was closed".to_owned()
            }
            Err(Failure::Refused(reason) | Failure::Final(reason)) => {
                return Err(TopError::Refused { address: address.to_owned(), reason });
            }
            Err(Failure::Unreachable(source)) if is_first => {
                return Err(TopError::Unreachable { address: address.to_owned(), source });
            }
            Err(Failure::Broken(error)) if is_first => {
                let reason = format!("it is not the admin port of a replica ({error})");
                return Err(TopError::Refused { address: address.to_owned(), reason });
            }
            Err(Failure::Unreachable(error)) => error.to_string(),
            Err(Failure::Broken(error)) => error.to_string(),
        };
        // The replica may be restarting, so keep the last state on screen and retry.
        picture.trouble = Some(format!(
            "{address}: {ended}; retrying. Showing the last known state. To use another replica: --admin \
             HOST:PORT"
        ));
        show(&terminal, &picture, once).map_err(TopError::Terminal)?;
        sleep(PAUSE).await;
    }
}

/// Removes the first complete server-sent event from `text`, and parses it.
fn next(text: &mut Vec<u8>) -> Option<Update> {
    loop {
        let end = text.windows(2).position(|two| two == b"\n\n")?;
        let event: Vec<u8> = text.drain(..end + 2).collect();
        if let Some(update) =
            event.strip_prefix(b"data: ").and_then(|json| serde_json::from_slice(json).ok())
        {
            return Some(update);
        }
    }
}

fn show(terminal: &Term, picture: &Picture, once: bool) -> io::Result<()> {
    let (height, width) = match terminal.size_checked() {
        Some((height, width)) => (height.into(), width.into()),
        None => SIZE,
    };
    let text = picture.draw(height, width);
    if once || !terminal.is_term() {
        return terminal.write_str(&text);
    }
    // Overwrite line by line, because clearing the screen first flickers.
    terminal.move_cursor_to(0, 0)?;
    for line in text.lines() {
        terminal.clear_line()?;
        terminal.write_line(line)?;
    }
    terminal.clear_to_end_of_screen()
}

/// The state accumulated from all updates.
#[derive(Debug, Default)]
struct Picture {
    now: Update,
    seconds: Vec<Second>,
    events: Vec<EventLine>,
    /// Why updates have stopped.
    trouble: Option<String>,
}

impl Picture {
    fn take(&mut self, mut update: Update) {
        if update.first {
            *self = Self::default();
        }
        self.trouble = None;
        self.seconds.append(&mut update.seconds);
        self.events.append(&mut update.events);
        self.seconds.drain(..self.seconds.len().saturating_sub(600));
        self.events.drain(..self.events.len().saturating_sub(200));
        self.now = update;
    }

    /// Renders the state to fit `height` lines of `width` columns.
    fn draw(&self, height: usize, width: usize) -> String {
        let (good, bad, quiet) = (Style::new().green(), Style::new().red(), Style::new().dim());
        // Stale data is dimmed.
        let old = |style: Style| if self.trouble.is_some() { Style::new().dim() } else { style };
        let mut lines = vec![old(Style::new()).apply_to(self.headline()).to_string()];
        lines.extend(self.trouble.iter().map(|trouble| bad.apply_to(plain(trouble)).to_string()));
        lines.extend(self.now.fault_tolerance.iter().map(|it| {
            let style = if it.failures == 0 { Style::new().yellow() } else { Style::new() };
            old(style).apply_to(plain(&it.summary)).to_string()
        }));
        let notes = self.now.versions.iter().chain(&self.now.archive);
        lines.extend(notes.map(|note| old(Style::new()).apply_to(plain(note)).to_string()));
        let titles = [
            "",
            "role",
            "state",
            "view",
            "op",
            "committed",
            "applied",
            "behind",
            "peers",
            "address",
        ];
        let rows: Vec<_> = self.now.replicas.iter().map(cells).collect();
        let wide = |column: usize| {
            let cells = rows.iter().map(|row| measure_text_width(&row[column]));
            cells.chain([titles[column].len()]).max().unwrap_or_default()
        };
        let row = |cells: [&str; 10]| {
            let mut line = String::new();
            for (column, cell) in cells.iter().enumerate() {
                let room = " ".repeat(wide(column) - measure_text_width(cell));
                // Numbers are right-aligned.
                let (left, right) = if (3..8).contains(&column) {
                    (room.as_str(), "")
                } else {
                    ("", room.as_str())
                };
                // Writing to a String cannot fail.
                let _ = write!(line, "  {left}{cell}{right}");
            }
            line.trim_end().to_owned()
        };
        lines.push(quiet.apply_to(row(titles)).to_string());
        for (cells, replica) in rows.iter().zip(&self.now.replicas) {
            let line = row(cells.each_ref().map(String::as_str));
            let style = match replica.state.as_str() {
                _ if replica.is_primary => good.clone(),
                "normal" | "reachable" => Style::new(),
                _ => bad.clone(),
            };
            lines.push(old(style).apply_to(line).to_string());
            lines.extend(
                replica
                    .unready
                    .iter()
                    .map(|why| bad.apply_to(format!("      {}", plain(why))).to_string()),
            );
        }
        if let Some(now) = self.seconds.last() {
            let shown = &self.seconds[self.seconds.len().saturating_sub(width.saturating_sub(4))..];
            let highest = shown.iter().map(|second| second.writes).max().unwrap_or_default();
            let most = highest.max(1);
            let bar = |second: &Second| BARS[(second.writes * 7).div_ceil(most) as usize];
            let time =
                |time: Option<f64>| time.map_or("-".to_owned(), |time| format!("{time:.1} ms"));
            lines.push(String::new());
            lines.push(format!(
                "  {} writes/s (peak {highest}); latency at this replica: p50 {}, p99 {}",
                now.writes,
                time(now.median),
                time(now.p99)
            ));
            lines.push(format!("  {}", shown.iter().map(bar).collect::<String>()));
        }
        lines.push(String::new());
        let room = height.saturating_sub(lines.len() + 1);
        lines.extend(self.events.iter().rev().take(room).map(|event| {
            let style = if event.level == "INFO" || event.level == "DEBUG" {
                Style::new()
            } else {
                Style::new().yellow()
            };
            let time = humantime::format_rfc3339_seconds(
                std::time::UNIX_EPOCH + Duration::from_millis(event.at),
            );
            let time = time.to_string();
            let time = time.get(11..19).unwrap_or_default();
            let fields =
                if event.fields.is_empty() { String::new() } else { format!(": {}", event.fields) };
            style
                .apply_to(plain(&format!("  {time}Z R{} {}{fields}", event.replica, event.meaning)))
                .to_string()
        }));
        lines.truncate(height.saturating_sub(1));
        lines.iter().fold(String::new(), |text, line| text + &truncate_str(line, width, "…") + "\n")
    }

    fn headline(&self) -> String {
        let leads = self.now.replicas.iter().find(|replica| replica.is_primary);
        let leads = leads.map_or("no primary".to_owned(), |it| format!("R{} is primary", it.id));
        let change = if self.now.settled { "" } else { ", reconfiguration in progress" };
        match self.now.replicas.len() {
            0 => "the replica is starting".to_owned(),
            _ => format!("{leads}, epoch {}{change}", self.now.epoch),
        }
    }
}

fn cells(replica: &ReplicaInfo) -> [String; 10] {
    let number = |number: Option<u64>| number.map_or("-".to_owned(), |number| number.to_string());
    let role = match replica.role.as_str() {
        "voter" if replica.is_primary => "primary",
        "voter" => "backup",
        other => other,
    };
    let hears = replica
        .hears
        .as_ref()
        .map(|others| others.iter().map(|id| format!("R{id}")).collect::<Vec<_>>());
    let hears = hears
        .map_or("-".to_owned(), |it| if it.is_empty() { "none".to_owned() } else { it.join(" ") });
    [
        format!("R{}", replica.id),
        plain(role),
        plain(&replica.state),
        plain(replica.view.as_deref().unwrap_or("-")),
        number(replica.op),
        number(replica.commit),
        number(replica.applied),
        number(replica.behind),
        hears,
        plain(&replica.address),
    ]
}

/// Replaces control characters, which a terminal would interpret.
fn plain(text: &str) -> String {
    text.chars().map(|char| if char.is_control() { '\u{fffd}' } else { char }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(id: u64) -> ReplicaInfo {
        ReplicaInfo {
            id,
            role: "voter".into(),
            state: "reachable".into(),
            address: format!("10.0.0.{id}:7400"),
            ..ReplicaInfo::default()
        }
    }

    #[test]
    fn a_picture_has_the_replicas_the_load_and_the_last_events_that_fit() {
        let mut picture = Picture::default();
        let own = ReplicaInfo {
            is_primary: true,
            state: "normal".into(),
            view: Some("e1v3".into()),
            op: Some(1200),
            commit: Some(1200),
            applied: Some(1198),
            hears: Some(vec![0]),
            ..replica(1)
        };
        let lost = ReplicaInfo { state: "silent".into(), behind: Some(12), ..replica(2) };
        let event = |second: u64, fields: &str| EventLine {
            at: second * 1000,
            replica: 1,
            level: "INFO".into(),
            name: "vsr.peer.down".into(),
            meaning: "It is gone".into(),
            fields: fields.into(),
        };
        let second = |writes, p99| Second { at: 0, writes, median: p99, p99 };
        picture.take(Update {
            first: true,
            epoch: 4,
            settled: true,
            replicas: vec![replica(0), own, lost],
            seconds: vec![second(0, None), second(35, Some(2.0)), second(70, Some(0.25))],
            events: vec![event(1, "peer 9"), event(2, "peer 2"), event(3, "\u{1b}[2J")],
            ..Update::default()
        });
        let drawn = console::strip_ansi_codes(&picture.draw(12, 120)).into_owned();
        assert_eq!(
            drawn,
            "\
R1 is primary, epoch 4
      role     state      view    op  committed  applied  behind  peers  address
  R0  backup   reachable     -     -          -        -       -  -      10.0.0.0:7400
  R1  primary  normal     e1v3  1200       1200     1198       -  R0     10.0.0.1:7400
  R2  backup   silent        -     -          -        -      12  -      10.0.0.2:7400

  70 writes/s (peak 70); latency at this replica: p50 0.2 ms, p99 0.2 ms
  ▁▅█

  00:00:03Z R1 It is gone: \u{fffd}[2J
  00:00:02Z R1 It is gone: peer 2
"
        );
    }

    #[test]
    fn events_are_taken_whole_out_of_what_has_arrived() {
        let mut text =
            b": nothing new\n\ndata: {\"first\":true,\"dev\":false,\"epoch\":7,\"settled\":true,"
                .to_vec();
        assert_eq!(next(&mut text), None);
        text.extend(b"\"replicas\":[],\"seconds\":[],\"events\":[]}\n\ndata: ");
        assert_eq!(next(&mut text).map(|update| update.epoch), Some(7));
        assert_eq!(text, b"data: ");
    }
}
