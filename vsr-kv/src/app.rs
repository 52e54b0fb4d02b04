//! Describes `vsr-kv` to the server kit: its name, its configuration and its wording.

use crate::store::{Moment, Operation, Reply, Store};
use std::error::Error;
use vsr_actor::{Config, Snapshot as _};
use vsr_server::Server;

/// The figures of the live page.
const FIGURES: [(&str, &str); 4] = [
    ("connected clients", "vsr_kv_clients"),
    ("commands", "vsr_kv_commands_total"),
    ("bytes in the store", "vsr_kv_store_bytes"),
    ("maxmemory", "vsr_kv_maxmemory_bytes"),
];

pub(crate) fn server() -> Server<Store> {
    server_of(Store::default)
}

pub(crate) fn server_of(store: impl Fn() -> Store + Send + Sync + 'static) -> Server<Store> {
    Server::new("vsr-kv", store)
        .about("A replicated key-value server that speaks the Redis protocol")
        .version(env!("CARGO_PKG_VERSION"))
        .config(config())
        .summary(summary)
        .panel("Redis", &FIGURES)
        .password_variable("REDISCLI_AUTH")
        .rename_commands(redis_command)
}

/// Returns the replica configuration of `vsr-kv`, which has few sessions with large reply caches.
///
/// All connections to one Redis port share a session. The session caches replies for requests that are resent
/// after a failover. Its cache must hold the largest reply,
/// [`REPLY_BYTES_MAX`](crate::store::REPLY_BYTES_MAX) plus length prefixes, because a client whose reply is
/// not cached gets an unknown outcome.
#[must_use]
pub fn config() -> Config {
    let mut config = Config::default();
    config.replicated.sessions_max = 64;
    // All connections to a port share one session, so its window must cover all of their pipelines.
    config.replicated.window = 8192;
    config.replicated.session_reply_bytes_max = 4 << 20;
    // A short command may copy or hash a value of 1 MiB, and heartbeats are sent only between turns.
    config.limits.turn_ops_max = 256;
    config
}

fn summary(mut store: Store) -> String {
    let Reply::Int(keys) = store.apply(Moment { timestamp: 0, op: 0 }, &Operation::Size) else {
        unreachable!("a size is a number")
    };
    format!("{keys} keys, with digest {:032x}", store.digest().expect("it has one"))
}

/// Turns `members add 3` into `VSR.ADD 3`.
fn redis_command(command: &str) -> Option<String> {
    let words = command.strip_prefix("members ")?.to_ascii_uppercase();
    Some(if words == "LIST" { "VSR.MEMBERS".to_owned() } else { format!("VSR.{words}") })
}

/// Formats an error with its causes, naming settings by their command-line flags.
pub fn error_message(error: &dyn Error) -> String {
    server().program().error_message(error)
}

/// The previous name of [`error_message`].
#[deprecated(note = "renamed to `error_message`")]
pub fn told(error: &dyn Error) -> String {
    error_message(error)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::REPLY_BYTES_MAX;
    use vsr_actor::Payload;

    #[test]
    fn a_session_keeps_the_largest_replies_of_the_store() {
        let config = config();
        config.validate().expect("a valid configuration");
        // Few large values, and as many gaps and small ones as fit: the most bytes besides values.
        for (length, key_count) in
            [(REPLY_BYTES_MAX / 2 - 8, 2), (1, REPLY_BYTES_MAX / 9), (0, REPLY_BYTES_MAX / 8)]
        {
            let mut store = Store::default();
            let mut apply = |operation| store.apply(Moment::default(), &operation);
            if length > 0 {
                let (key, value) = ("k".into(), vec![b'v'; length].into());
                apply(Operation::SetIfMissing { key, value });
            }
            let reply = apply(Operation::GetMany { keys: vec!["k".into(); key_count] });
            assert!(matches!(reply, Reply::Array(_)), "{reply:?}");
            let mut bytes = Vec::new();
            reply.encode(&mut bytes);
            assert!(bytes.len() <= config.replicated.session_reply_bytes_max as usize);
            let more = apply(Operation::GetMany { keys: vec!["k".into(); key_count + 1] });
            assert!(matches!(more, Reply::Error(_)), "the reply was not the largest");
        }
    }
}
