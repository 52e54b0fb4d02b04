//! Commands that a connection answers without the store.

mod client;
mod info;

use super::{Backend, Freshness, MembersReport, Progress, ServerContext, session::Session};
use crate::command::{self, ErrorText, Local, readable, wrong_arity};
use crate::resp::{Protocol, Writer};
use crate::store::glob;
use crate::store::parse_integer;
use bytes::{Bytes, BytesMut};
use std::time::{SystemTime, UNIX_EPOCH};
use vsr_actor::{FaultTolerance, vsr_core::ViewNumber};

/// `CONFIG GET` matches every pattern against every name on the replica's thread. Both limits are far above
/// what clients need.
const PATTERNS_MAX: usize = 32;
const PATTERN_BYTES_MAX: usize = 64;

/// The Redis version that this server reports. Clients use it to select features.
pub(super) const REDIS_VERSION: &str = "7.4.0";

/// Executes a request and appends its reply to `out`.
pub(super) fn answer<B: Backend>(
    local: Local,
    words: &[Bytes],
    session: &mut Session,
    shared: &ServerContext<B>,
    out: &mut BytesMut,
) {
    let result = match local {
        Local::Client | Local::Command | Local::Config | Local::Script
            if command::is_help(words) =>
        {
            command::help(local, &mut writer(out, session));
            Ok(())
        }
        Local::Auth => auth(words, session, shared).map(|()| writer(out, session).simple("OK")),
        Local::Client => client::answer(words, session, shared, out),
        Local::Command => command::command(words, &mut writer(out, session)),
        Local::Config => config(words, shared, &mut writer(out, session)),
        Local::Echo => {
            writer(out, session).bulk(&words[1]);
            Ok(())
        }
        Local::Hello => hello(words, session, shared, out),
        Local::Info => {
            writer(out, session).verbatim(&info::text(&words[1..], session.keys, shared));
            Ok(())
        }
        Local::Members => {
            let report = std::mem::take(&mut session.members);
            members(&report, shared.backend.fault_tolerance().as_ref(), &mut writer(out, session));
            Ok(())
        }
        Local::Ping => match words {
            [_] => {
                writer(out, session).simple("PONG");
                Ok(())
            }
            [_, message] => {
                writer(out, session).bulk(message);
                Ok(())
            }
            _ => Err(wrong_arity("ping")),
        },
        Local::Quit => {
            writer(out, session).simple("OK");
            session.ends = true;
            Ok(())
        }
        Local::Read => read(words, session, out),
        Local::Reset => {
            session.reset(shared.settings.requirepass.is_none());
            shared.clients.publish(&session.client);
            writer(out, session).simple("RESET");
            Ok(())
        }
        Local::Role => {
            let mut writer = writer(out, session);
            writer.array(3);
            writer.bulk(b"master");
            writer.int(0);
            writer.array(0);
            Ok(())
        }
        Local::Script => script(words, shared, &mut writer(out, session)),
        Local::Select => select(words).map(|()| writer(out, session).simple("OK")),
        Local::Status => {
            status(shared, &mut writer(out, session));
            Ok(())
        }
        Local::Time => {
            time(&mut writer(out, session));
            Ok(())
        }
    };
    if let Err(text) = result {
        writer(out, session).error(&text);
    }
}

fn writer<'a>(out: &'a mut BytesMut, session: &Session) -> Writer<'a> {
    Writer::new(out, session.protocol())
}

fn auth<B: Backend>(
    words: &[Bytes],
    session: &mut Session,
    shared: &ServerContext<B>,
) -> Result<(), ErrorText> {
    match words {
        [_, _] if shared.settings.requirepass.is_none() => {
            Err("ERR AUTH <password> called without any password configured for the default user. \
                 Are you sure your configuration is correct?"
                .into())
        }
        [_, password] => admit(b"default", password, session, shared),
        [_, user, password] => admit(user, password, session, shared),
        _ => Err("ERR syntax error".into()),
    }
}

/// Authenticates a user. `default` has full access, and accepts any password if none is configured.
fn admit<B: Backend>(
    user: &[u8],
    password: &[u8],
    session: &mut Session,
    shared: &ServerContext<B>,
) -> Result<(), ErrorText> {
    let knows = shared.settings.requirepass.as_ref().is_none_or(|known| known.is(password));
    let reader = shared.access.reader(user, password);
    let is_right = reader.is_some() || user == b"default" && knows;
    let turn = shared.auth_throttle.attempt(session.client.peer.ip(), user, password, is_right);
    session.verdict_at = Some(
        turn.map_err(|_| "ERR too many wrong passwords came from this address: try again later")?,
    );
    if !is_right {
        return Err("WRONGPASS invalid username-password pair or user is disabled.".into());
    }
    (session.admitted, session.reader) = (true, reader);
    Ok(())
}

fn select(words: &[Bytes]) -> Result<(), ErrorText> {
    match parse_integer(&words[1]) {
        Some(0) => Ok(()),
        Some(_) => Err("ERR DB index is out of range".into()),
        None => Err("ERR value is not an integer or out of range".into()),
    }
}

fn hello<B: Backend>(
    words: &[Bytes],
    session: &mut Session,
    shared: &ServerContext<B>,
    out: &mut BytesMut,
) -> Result<(), ErrorText> {
    let mut protocol = session.protocol();
    let mut name = None;
    if let Some(version) = words.get(1) {
        protocol = match parse_integer(version) {
            Some(2) => Protocol::Resp2,
            Some(3) => Protocol::Resp3,
            Some(_) => return Err("NOPROTO unsupported protocol version".into()),
            None => return Err("ERR Protocol version is not an integer or out of range".into()),
        };
        let mut options = &words[2..];
        while let Some(option) = options.first() {
            options = match options {
                [_, user, password, rest @ ..] if option.eq_ignore_ascii_case(b"AUTH") => {
                    admit(user, password, session, shared)?;
                    rest
                }
                [_, new_name, rest @ ..] if option.eq_ignore_ascii_case(b"SETNAME") => {
                    name = Some(client::name(new_name)?);
                    rest
                }
                _ => {
                    return Err(format!(
                        "ERR Syntax error in HELLO option '{}'",
                        readable(option, 128)
                    )
                    .into());
                }
            };
        }
    }
    if !session.admitted {
        return Err("NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> \
             <pass> option can be used to authenticate the client and select the RESP protocol version at the same time"
            .into());
    }
    session.client.protocol = protocol;
    session.client.name = name.unwrap_or_else(|| std::mem::take(&mut session.client.name));
    shared.clients.publish(&session.client);
    // redis-cli requires the keys, and the value of `version`, to be byte strings.
    let mut writer = writer(out, session);
    writer.map(7);
    let text = |writer: &mut Writer<'_>, key: &str, value: &str| {
        writer.bulk(key.as_bytes());
        writer.bulk(value.as_bytes());
    };
    text(&mut writer, "server", "redis");
    text(&mut writer, "version", REDIS_VERSION);
    writer.bulk(b"proto");
    writer.int(if protocol == Protocol::Resp3 { 3 } else { 2 });
    writer.bulk(b"id");
    writer.int(session.client.id.cast_signed());
    text(&mut writer, "mode", "standalone");
    text(&mut writer, "role", "master");
    writer.bulk(b"modules");
    writer.array(0);
    Ok(())
}

fn script<B: Backend>(
    words: &[Bytes],
    shared: &ServerContext<B>,
    writer: &mut Writer<'_>,
) -> Result<(), ErrorText> {
    match (words[1].to_ascii_uppercase().as_slice(), &words[2..]) {
        (b"LOAD", [text]) => writer.bulk(shared.scripts.load(text)?.0.as_bytes()),
        (b"EXISTS", digests) => {
            writer.array(digests.len());
            digests
                .iter()
                .for_each(|digest| writer.int(shared.scripts.find(digest).is_some().into()));
        }
        (b"FLUSH", how) => {
            let modes = [&b"SYNC"[..], b"ASYNC"];
            if how.len() > 1
                || how.iter().any(|how| !modes.iter().any(|mode| how.eq_ignore_ascii_case(mode)))
            {
                return Err("ERR SCRIPT FLUSH only support SYNC|ASYNC option".into());
            }
            shared.scripts.forget();
            writer.simple("OK");
        }
        _ => return Err("NOTBUSY No scripts in execution right now.".into()),
    }
    Ok(())
}

fn config<B: Backend>(
    words: &[Bytes],
    shared: &ServerContext<B>,
    writer: &mut Writer<'_>,
) -> Result<(), ErrorText> {
    if !words[1].eq_ignore_ascii_case(b"GET") {
        let name = readable(&words[1], 16).to_uppercase();
        return Err(format!("ERR CONFIG {name} is not supported yet").into());
    }
    let patterns = &words[2..];
    if patterns.len() > PATTERNS_MAX
        || patterns.iter().any(|pattern| pattern.len() > PATTERN_BYTES_MAX)
    {
        return Err(format!(
            "ERR CONFIG GET takes at most {PATTERNS_MAX} patterns of at most {PATTERN_BYTES_MAX} bytes"
        )
        .into());
    }
    let known = [
        ("appendonly", "no".to_owned()),
        ("cluster-enabled", "no".to_owned()),
        ("databases", "1".to_owned()),
        ("maxclients", shared.settings.connections_max.to_string()),
        ("maxmemory", shared.maxmemory().to_string()),
        ("maxmemory-policy", "noeviction".to_owned()),
        ("notify-keyspace-events", String::new()),
        ("port", shared.address.port().to_string()),
        ("proto-max-bulk-len", shared.settings.requests.bulk_bytes_max.to_string()),
        ("save", String::new()),
        ("timeout", "0".to_owned()),
    ];
    let wanted: Vec<_> = known
        .iter()
        .filter(|(name, _)| {
            patterns
                .iter()
                .any(|pattern| glob::matches(&pattern.to_ascii_lowercase(), name.as_bytes()))
        })
        .collect();
    writer.map(wanted.len());
    for (name, value) in wanted {
        writer.bulk(name.as_bytes());
        writer.bulk(value.as_bytes());
    }
    Ok(())
}

/// `READONLY`, `READWRITE` and `VSR.READ`.
fn read(words: &[Bytes], session: &mut Session, out: &mut BytesMut) -> Result<(), ErrorText> {
    let mode = |word: &[u8]| match word.to_ascii_uppercase().as_slice() {
        b"READONLY" | b"STALE" => Ok(Freshness::Stale),
        b"LEASED" => Ok(Freshness::Leased),
        b"READWRITE" | b"LINEARIZABLE" => Ok(Freshness::Linearizable),
        _ => Err("ERR syntax error"),
    };
    match words {
        [name] if name.eq_ignore_ascii_case(b"VSR.READ") => {
            let mut writer = writer(out, session);
            writer.array(2);
            writer.bulk(match session.freshness {
                Freshness::Linearizable => b"linearizable",
                Freshness::Leased => b"leased",
                Freshness::Stale => b"stale",
            });
            writer.int(session.read_op.cast_signed());
        }
        [word] | [_, word] => {
            session.freshness = mode(word)?;
            writer(out, session).simple("OK");
        }
        _ => return Err(wrong_arity("vsr.read")),
    }
    Ok(())
}

fn members(report: &MembersReport, tolerance: Option<&FaultTolerance>, writer: &mut Writer<'_>) {
    let yes = |it: bool| if it { "yes" } else { "no" };
    writer.map(6);
    writer.bulk(b"epoch");
    writer.int(report.epoch.cast_signed());
    writer.bulk(b"settled");
    writer.bulk(yes(report.settled).as_bytes());
    writer.bulk(b"members");
    writer.array(report.members.len());
    for member in &report.members {
        writer.map(6);
        writer.bulk(b"id");
        writer.int(member.id.cast_signed());
        let texts = [
            ("role", member.role),
            ("address", &member.address),
            ("primary", yes(member.is_primary)),
            ("heard", yes(member.heard)),
        ];
        for (key, text) in texts {
            writer.bulk(key.as_bytes());
            writer.bulk(text.as_bytes());
        }
        writer.bulk(b"behind");
        match member.behind {
            Some(operations) => writer.int(operations.cast_signed()),
            None => writer.null(),
        }
    }
    // These come last, because clients of RESP2 may find the other fields by their positions.
    writer.bulk(b"tolerated_failures");
    match tolerance {
        Some(tolerance) => writer.int(i64::try_from(tolerance.failures).unwrap_or(i64::MAX)),
        None => writer.null(),
    }
    let unreachable = tolerance.iter().flat_map(|it| &it.unreachable).map(ToString::to_string);
    let links = tolerance
        .iter()
        .flat_map(|it| &it.missing_links)
        .map(|(one, other)| format!("{one}-{other}"));
    for (key, names) in
        [("unreachable", Vec::from_iter(unreachable)), ("missing_links", Vec::from_iter(links))]
    {
        writer.bulk(key.as_bytes());
        writer.array(names.len());
        names.iter().for_each(|name| writer.bulk(name.as_bytes()));
    }
}

fn status<B: Backend>(shared: &ServerContext<B>, writer: &mut Writer<'_>) {
    let replicas = shared.backend.replicas();
    writer.array(replicas.len());
    for replica in replicas {
        writer.map(if replica.progress.is_some() { 7 } else { 4 });
        writer.bulk(b"id");
        writer.int(replica.id.cast_signed());
        writer.bulk(b"state");
        writer.bulk(replica.state.as_bytes());
        writer.bulk(b"primary");
        writer.bulk(if replica.is_primary { b"yes" } else { b"no" });
        let progress = replica.progress.map(|Progress { op, commit, applied }| {
            [("op", op), ("commit", commit), ("applied", applied)]
        });
        writer.bulk(b"view");
        // The view is a plain number until the first reconfiguration.
        match ViewNumber(replica.view) {
            view if view.epoch().0 > 0 => writer.bulk(view.to_string().as_bytes()),
            view => writer.int(view.0.cast_signed()),
        }
        for (key, number) in progress.into_iter().flatten() {
            writer.bulk(key.as_bytes());
            writer.int(number.cast_signed());
        }
    }
}

fn time(writer: &mut Writer<'_>) {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    writer.array(2);
    writer.bulk(since.as_secs().to_string().as_bytes());
    writer.bulk(since.subsec_micros().to_string().as_bytes());
}
