//! Draws a run as an HTML page, with a lane for each replica, time running downwards, and messages as arrows.

use crate::{
    checkers::Violation,
    host::Host,
    record::Deed,
    trace::{Trace, describe, describe_executed, fingerprint},
};
use std::collections::HashMap;
use vsr_core::{Hash, Input, Message, ReplicaId, Status, StatusName};

/// The header of a diagram.
#[derive(Clone, Copy, Debug, Default)]
pub struct About<'a> {
    /// The name of the run.
    pub title: &'a str,
    /// A description of the run, which may be empty.
    pub text: &'a str,
    /// The violation that ended the run, if any.
    pub violation: Option<&'a Violation>,
}

/// Collects what happens in a world, as small as a page of a hundred thousand steps needs it.
#[derive(Debug, Default)]
pub(crate) struct Diagram {
    moments: Vec<Moment>,
    /// From, to, name, text and the moment at which each was sent.
    messages: Vec<[usize; 5]>,
    /// Messages that may still be delivered, or once more, by receiver and content.
    under_way: HashMap<(usize, u64), Vec<(usize, bool)>>,
    /// Each text once.
    texts: Vec<String>,
    known_texts: HashMap<String, usize>,
    /// The log that each replica was last seen to have.
    logs: Vec<Vec<(u64, Hash)>>,
    states: Vec<[u64; 5]>,
    /// Whether the last moment still goes on.
    is_open: bool,
}

/// A step of a replica, or something that happened to several.
#[derive(Debug, Default)]
struct Moment {
    replica: Option<usize>,
    /// By its own clock, in nanoseconds.
    clock: u64,
    heard: Vec<usize>,
    /// Texts for everybody, then all others.
    labels: Vec<usize>,
    lines: Vec<usize>,
    /// View, what it does, op, commit, applied; empty if that is as before.
    state: Vec<u64>,
    /// The log's new beginning, the last entry that stays, and each new one as op and text; empty if it is as
    /// before.
    log: Vec<usize>,
}

impl Diagram {
    /// A replica begins a step.
    pub(crate) fn begin(&mut self, replica: usize, deed: &Deed, hosts: &[Host], trace: &mut Trace) {
        self.finish(hosts, trace);
        let clock = match deed {
            Deed::Turn { now, .. } | Deed::Start { now } | Deed::Order { now, .. } => {
                now.monotonic.0
            }
            _ => 0,
        };
        let mut moment = Moment { replica: Some(replica), clock, ..Moment::default() };
        if let Deed::Turn { inputs, .. } = deed {
            for input in inputs {
                if let Input::Message(message) = input {
                    let heard = self.deliver(replica, message, hosts);
                    moment.heard.push(heard);
                }
            }
        }
        self.moments.push(moment);
        self.is_open = true;
    }

    /// What it sent in its step.
    pub(crate) fn sent(&mut self, sent: &[(ReplicaId, Message)], hosts: &[Host]) {
        let Some(from) = self.moments.last().and_then(|moment| moment.replica) else { return };
        for (to, message) in sent {
            let to = position(hosts, *to);
            let number = self.message(from, to, message, self.moments.len() - 1);
            self.under_way.entry((to, fingerprint(message))).or_default().push((number, false));
        }
    }

    /// The network loses a message: the latest of those that are equal, if it was `just_sent`, or the oldest.
    pub(crate) fn undelivered(&mut self, to: usize, message: &Message, just_sent: bool) {
        let Some(flights) = self.under_way.get_mut(&(to, fingerprint(message))) else { return };
        let mut left =
            flights.iter().enumerate().filter(|(_, (_, arrived))| !arrived).map(|(at, _)| at);
        if let Some(lost) = if just_sent { left.next_back() } else { left.next() } {
            flights.remove(lost);
        }
    }

    /// The step was none: nothing went in, and nothing came out.
    pub(crate) fn forget(&mut self) {
        self.moments.pop();
        self.is_open = false;
    }

    /// Something for the reader.
    pub(crate) fn remark(&mut self, text: &str) {
        let label = self.text(text.to_owned());
        self.moments.push(Moment { labels: vec![label], ..Moment::default() });
        self.is_open = false;
    }

    fn text(&mut self, text: String) -> usize {
        *self.known_texts.entry(text).or_insert_with_key(|text| {
            self.texts.push(text.clone());
            self.texts.len() - 1
        })
    }

    fn message(&mut self, from: usize, to: usize, message: &Message, moment: usize) -> usize {
        let name = self.text(match message.flow_kind() {
            Some(kind) => format!("{kind:?}"),
            None => format!("{:?}", message.body.name()),
        });
        let text = self.text(describe(message));
        self.messages.push([from, to, name, text, moment]);
        self.messages.len() - 1
    }

    /// The message that arrives, as it was sent. One that nobody sent comes from nowhere: it was changed on
    /// its way.
    fn deliver(&mut self, to: usize, message: &Message, hosts: &[Host]) -> usize {
        let flights = self.under_way.entry((to, fingerprint(message))).or_default();
        // A copy of one that has arrived, if all have.
        let flight =
            flights.iter().position(|(_, arrived)| !arrived).or(flights.len().checked_sub(1));
        match flight.map(|flight| &mut flights[flight]) {
            Some((number, arrived)) => {
                *arrived = true;
                *number
            }
            None => self.message(position(hosts, message.from), to, message, self.moments.len()),
        }
    }

    /// Notes what has become of the replica that had the last step, and what was said meanwhile.
    pub(crate) fn finish(&mut self, hosts: &[Host], trace: &mut Trace) {
        let mut remarks = Vec::new();
        for (is_story, line) in trace.take_scene() {
            // Messages are told as such.
            if !is_story && [" -> ", "Sent {", "Received {"].iter().any(|told| line.contains(told))
            {
                continue;
            }
            // What several are told begins with the time.
            if line.starts_with(|first: char| first.is_ascii_digit()) {
                remarks.extend(is_story.then_some(line));
            } else if self.is_open {
                let text = self.text(line.trim().to_owned());
                let Some(moment) = self.moments.last_mut() else { continue };
                let place = if is_story { &mut moment.labels } else { &mut moment.lines };
                place.push(text);
            }
        }
        if std::mem::take(&mut self.is_open) {
            self.look(hosts);
        }
        remarks.iter().for_each(|remark| self.remark(remark));
    }

    fn look(&mut self, hosts: &[Host]) {
        let Some(replica) = self.moments.last().and_then(|moment| moment.replica) else { return };
        self.logs.resize_with(hosts.len(), Vec::new);
        self.states.resize(hosts.len(), [0; 5]);
        let host = &hosts[replica];
        let state = host.status().as_ref().map_or([0; 5], state);
        let log: Vec<_> =
            host.disk().entries().map(|entry| (entry.last().0, entry.hash())).collect();
        let before = &self.logs[replica];
        let mut change = Vec::new();
        if log != *before {
            // What both have, counted from the first entry that is there now.
            let first = log.first().map_or(0, |(last, _)| *last);
            let old = before.iter().skip_while(|(last, _)| *last < first);
            let same = old.zip(&log).take_while(|(old, new)| old == new).count();
            let begins = host.disk().entries().next().map_or(0, |entry| entry.first().0 as usize);
            let stays =
                same.checked_sub(1).map_or(begins.saturating_sub(1), |at| log[at].0 as usize);
            change.extend([begins, stays]);
            for entry in host.disk().entries().skip(same) {
                for index in 0..entry.len() {
                    let text = self.text(describe_executed(host.machine(), entry, index));
                    change.extend([entry.first().0 as usize + index, text]);
                }
            }
            self.logs[replica] = log;
        }
        let Some(moment) = self.moments.last_mut() else { return };
        moment.log = change;
        if self.states[replica] != state {
            self.states[replica] = state;
            moment.state = state.to_vec();
        }
    }

    /// The page, in one piece.
    pub(crate) fn page(&self, replicas: usize, about: &About<'_>) -> String {
        let violation = about.violation.map(|violation| [violation.property, &violation.what]);
        let [property, what] = violation.unwrap_or_default();
        let moments = self.moments.iter().map(|moment| {
            let Moment { replica, clock, heard, labels, lines, state, log } = moment;
            let replica = replica.map_or(-1, |replica| replica as i64);
            let [heard, labels, lines, log] = [heard, labels, lines, log].map(listed);
            format!("[{replica},{clock},{heard},{labels},{lines},{},{log}]", listed(state))
        });
        let data = [
            format!("\"title\":{}", quoted(about.title)),
            format!("\"text\":{}", quoted(about.text)),
            format!("\"property\":{}", quoted(property)),
            format!("\"what\":{}", quoted(what)),
            format!("\"replicas\":{replicas}"),
            format!("\"texts\":{}", listed(self.texts.iter().map(|text| quoted(text)))),
            format!("\"messages\":{}", listed(self.messages.iter().map(listed))),
            format!("\"moments\":{}", listed(moments)),
        ];
        include_str!("diagram/page.html").replacen(
            "\"DATA\"",
            &format!("{{{}}}", data.join(",")),
            1,
        )
    }
}

fn position(hosts: &[Host], id: ReplicaId) -> usize {
    hosts.iter().position(|host| host.id() == id).unwrap_or_default()
}

/// View, what the replica does, op, commit and applied. A replica that is down has nothing but zeros.
fn state(status: &Status) -> [u64; 5] {
    let does = match status.status {
        StatusName::Stopped => 0,
        StatusName::Normal if status.is_primary => 2,
        StatusName::Normal => 1,
        StatusName::ViewChange => 3,
        StatusName::Recovering => 4,
        StatusName::Bootstrapping => 5,
    };
    [status.view.0, does, status.op.0, status.commit.0, status.applied.0]
}

/// An array of JSON.
fn listed<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    let items: Vec<_> = items.into_iter().map(|item| item.to_string()).collect();
    format!("[{}]", items.join(","))
}

/// Text as JSON, which no page takes for markup.
fn quoted(text: &str) -> String {
    let mut json = String::from('"');
    for char in text.chars() {
        match char {
            '"' | '\\' => json.extend(['\\', char]),
            '<' | '\u{2028}' | '\u{2029}' | '\0'..='\u{1f}' => {
                json += &format!("\\u{:04x}", char as u32)
            }
            _ => json.push(char),
        }
    }
    json.push('"');
    json
}
