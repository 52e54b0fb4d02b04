//! `CLIENT`: information about this connection and the others of its port.

use super::{Session, writer};
use crate::command::{ErrorText, readable};
use crate::server::{Backend, ServerContext, session::Replies};
use crate::store::parse_integer;
use bytes::{Bytes, BytesMut};

/// Every connection stores a name, so its length is limited.
const NAME_BYTES_MAX: usize = 256;

pub(super) fn answer<B: Backend>(
    words: &[Bytes],
    session: &mut Session,
    shared: &ServerContext<B>,
    out: &mut BytesMut,
) -> Result<(), ErrorText> {
    let subcommand = words[1].to_ascii_uppercase();
    match (subcommand.as_slice(), &words[2..]) {
        (b"ID", []) => writer(out, session).int(session.client.id.cast_signed()),
        (b"GETNAME", []) if session.client.name.is_empty() => writer(out, session).null(),
        (b"GETNAME", []) => writer(out, session).bulk(session.client.name.as_bytes()),
        (b"SETNAME", [new]) => {
            session.client.name = name(new)?;
            shared.clients.publish(&session.client);
            writer(out, session).simple("OK");
        }
        (b"SETINFO", [what, value]) => {
            set_info(what, value, session)?;
            shared.clients.publish(&session.client);
            writer(out, session).simple("OK");
        }
        (b"INFO", []) => {
            let mut line = String::new();
            session.client.write(shared.address, &mut line);
            writer(out, session).verbatim(&line);
        }
        (b"LIST", options) => {
            let wanted = wanted(options)?;
            writer(out, session).verbatim(&shared.clients.list(shared.address, wanted));
        }
        (b"REPLY", [how]) => {
            set_replies(how, session)?;
            writer(out, session).simple("OK");
        }
        (b"NO-EVICT" | b"NO-TOUCH", [switch]) => match switch.to_ascii_lowercase().as_slice() {
            b"on" | b"off" => writer(out, session).simple("OK"),
            _ => return Err("ERR syntax error".into()),
        },
        // Unknown subcommands were rejected earlier.
        _ => return Err("ERR syntax error".into()),
    }
    Ok(())
}

/// Validates a connection name, which must be one printable word.
pub(super) fn name(new: &[u8]) -> Result<String, ErrorText> {
    check_length(new)?;
    word(new).ok_or_else(|| {
        "ERR Client names cannot contain spaces, newlines or special characters.".into()
    })
}

fn check_length(name: &[u8]) -> Result<(), ErrorText> {
    if name.len() > NAME_BYTES_MAX {
        return Err(format!(
            "ERR the name has {} bytes, and the limit is {NAME_BYTES_MAX}",
            name.len()
        )
        .into());
    }
    Ok(())
}

fn word(bytes: &[u8]) -> Option<String> {
    bytes.iter().all(u8::is_ascii_graphic).then(|| readable(bytes, NAME_BYTES_MAX))
}

fn set_info(what: &[u8], value: &[u8], session: &mut Session) -> Result<(), ErrorText> {
    let wrong = |field: &str| -> ErrorText {
        format!("ERR {field} cannot contain spaces, newlines or special characters.").into()
    };
    check_length(value)?;
    match what.to_ascii_lowercase().as_slice() {
        b"lib-name" => session.client.library = word(value).ok_or_else(|| wrong("lib-name"))?,
        b"lib-ver" => {
            session.client.library_version = word(value).ok_or_else(|| wrong("lib-ver"))?
        }
        _ => return Err(format!("ERR Unrecognized option '{}'", readable(what, 128)).into()),
    }
    Ok(())
}

/// Returns the filter for `CLIENT LIST`. All connections have the type `normal`.
fn wanted(options: &[Bytes]) -> Result<impl Fn(u64) -> bool, ErrorText> {
    let mut ids = None;
    let mut all = true;
    match options {
        [] => {}
        [option, kind] if option.eq_ignore_ascii_case(b"TYPE") => {
            all = match kind.to_ascii_lowercase().as_slice() {
                b"normal" => true,
                b"master" | b"replica" | b"slave" | b"pubsub" => false,
                _ => {
                    return Err(format!("ERR Unknown client type '{}'", readable(kind, 128)).into());
                }
            };
        }
        [option, wanted @ ..] if option.eq_ignore_ascii_case(b"ID") && !wanted.is_empty() => {
            let id = |word: &Bytes| parse_integer(word).and_then(|id| u64::try_from(id).ok());
            let wanted: Option<Vec<u64>> = wanted.iter().map(id).collect();
            let mut wanted = wanted.ok_or("ERR Invalid client ID")?;
            wanted.sort_unstable();
            ids = Some(wanted);
        }
        _ => return Err("ERR syntax error".into()),
    }
    Ok(move |id| all && ids.as_ref().is_none_or(|ids| ids.binary_search(&id).is_ok()))
}

fn set_replies(how: &[u8], session: &mut Session) -> Result<(), ErrorText> {
    match how.to_ascii_uppercase().as_slice() {
        b"ON" => (session.replies, session.muted) = (Replies::On, false),
        b"OFF" => (session.replies, session.muted) = (Replies::Off, true),
        b"SKIP" if session.replies == Replies::Off => {}
        b"SKIP" => (session.replies, session.muted) = (Replies::SkipNext, true),
        _ => return Err("ERR syntax error".into()),
    }
    Ok(())
}
