//! Output for the operator: error messages that name flags, and progress.

use std::{
    error::Error,
    io::{self, Write as _},
};
use vsr_actor::ErrorChain;

/// Library settings, their flags, and the unit to append to their values in a message.
const FLAGS: &[(&str, &str, &str)] = &[
    ("client.deadline", "--deadline", ""),
    ("heartbeat_interval", "--heartbeat-interval", ""),
    ("heartbeat_timeout", "--heartbeat-timeout", ""),
    ("lease_ms", "--lease", "ms"),
    ("replicated.lease_ms", "--lease", "ms"),
    ("snapshot_interval_ops", "--snapshot-interval", ""),
];

/// Formats an error with its causes, naming settings by their command-line flags.
pub fn error_message(error: &dyn Error) -> String {
    in_flags(&ErrorChain(error).to_string())
}

/// The previous name of [`error_message`].
#[deprecated(note = "renamed to `error_message`")]
pub fn told(error: &dyn Error) -> String {
    error_message(error)
}

/// Prints to standard output. Unlike `print!` it does not panic on a closed pipe, which must not abort the
/// work that is reported.
pub(crate) fn print(text: &str) {
    let mut output = io::stdout().lock();
    let _ = output.write_all(text.as_bytes()).and_then(|()| output.flush());
}

fn in_flags(text: &str) -> String {
    // A path is one word: a file name must not be mistaken for a setting.
    let is_of_a_word = |letter: char| letter.is_alphanumeric() || "_./-".contains(letter);
    let (mut output, mut rest) = (String::new(), text);
    while let Some(begin) = rest.find(is_of_a_word) {
        let (before, after) = rest.split_at(begin);
        let end = after.find(|letter| !is_of_a_word(letter)).unwrap_or(after.len());
        let (word, after) = after.split_at(end);
        output += before;
        rest = after;
        let Some((_, flag, unit)) = FLAGS.iter().find(|(name, ..)| *name == word) else {
            output += word;
            continue;
        };
        output += flag;
        let number = after
            .strip_prefix(' ')
            .map_or(0, |after| after.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(after.len()));
        if number > 0 && !unit.is_empty() {
            let (value, after) = after.split_at(1 + number);
            output += value;
            output += unit;
            rest = after;
        }
    }
    output + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_called_by_their_flags_and_nothing_else_is_touched() {
        for (text, output) in [
            ("client.deadline must be positive", "--deadline must be positive"),
            (
                "R1 was configured with lease_ms 80, this replica with lease_ms 0",
                "R1 was configured with --lease 80ms, this replica with --lease 0ms",
            ),
            ("idle_heartbeat_interval, heartbeat_interval", "idle_heartbeat_interval, --heartbeat-interval"),
            ("cannot open /data/lease_ms/log: é", "cannot open /data/lease_ms/log: é"),
            ("", ""),
        ] {
            assert_eq!(in_flags(text), output);
        }
    }
}
