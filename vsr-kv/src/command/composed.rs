//! Composed commands, which consist of several store operations. See [`draft`](super::draft).

use super::{
    draft::{Draft, Stop},
    keys::{SYNTAX, integer},
    wrong_arity,
};
use crate::store::{Condition, Expiry, Operation, Reply, TimeUnit, VALUE_BYTES_MAX};
use bytes::{Bytes, BytesMut};

type Composed = Result<Reply, Stop>;

fn failed(text: &'static str) -> Stop {
    Stop::Failed(text.into())
}

fn get(key: &Bytes, draft: &mut Draft<'_>) -> Result<Option<Bytes>, Stop> {
    Ok(match draft.execute(Operation::Get { key: key.clone() })? {
        Reply::Bulk(value) => Some(value),
        _ => None,
    })
}

fn exists(keys: Vec<Bytes>, draft: &mut Draft<'_>) -> Result<bool, Stop> {
    Ok(draft.execute(Operation::Exists { keys })? != Reply::Int(0))
}

/// Sets all keys if none of them exists.
pub(super) fn set_many_if_missing(words: &[Bytes], draft: &mut Draft<'_>) -> Composed {
    if words.len().is_multiple_of(2) {
        return Err(Stop::Failed(wrong_arity("msetnx")));
    }
    let pairs = words[1..].to_vec();
    if exists(pairs.iter().step_by(2).cloned().collect(), draft)? {
        return Ok(Reply::Int(0));
    }
    draft.execute(Operation::SetMany { pairs })?;
    Ok(Reply::Int(1))
}

/// Copies the source's value and expiry to the target. Returns `None` if the source does not exist.
fn duplicate(source: &Bytes, target: &Bytes, draft: &mut Draft<'_>) -> Result<Option<()>, Stop> {
    let Some(value) = get(source, draft)? else { return Ok(None) };
    let end = draft
        .execute(Operation::ExpiryTime { key: source.clone(), unit: TimeUnit::Milliseconds })?;
    let end = match end {
        Reply::Int(at) if at >= 0 => Some(at),
        _ => None,
    };
    draft.set_until(target.clone(), value, end).map(Some)
}

fn delete(key: &Bytes, draft: &mut Draft<'_>) -> Result<(), Stop> {
    draft.execute(Operation::Delete { keys: vec![key.clone()] }).map(drop)
}

pub(super) fn rename(words: &[Bytes], draft: &mut Draft<'_>) -> Composed {
    let (source, target) = (&words[1], &words[2]);
    if source == target {
        let here = exists(vec![source.clone()], draft)?;
        return if here { Ok(Reply::Ok) } else { Err(failed("ERR no such key")) };
    }
    duplicate(source, target, draft)?.ok_or_else(|| failed("ERR no such key"))?;
    delete(source, draft)?;
    Ok(Reply::Ok)
}

pub(super) fn rename_if_missing(words: &[Bytes], draft: &mut Draft<'_>) -> Composed {
    let (source, target) = (&words[1], &words[2]);
    if !exists(vec![source.clone()], draft)? {
        return Err(failed("ERR no such key"));
    }
    if exists(vec![target.clone()], draft)? {
        return Ok(Reply::Int(0));
    }
    rename(words, draft).map(|_| Reply::Int(1))
}

pub(super) fn copy(words: &[Bytes], draft: &mut Draft<'_>) -> Composed {
    let (source, target) = (&words[1], &words[2]);
    let mut replace = false;
    let mut options = &words[3..];
    while let Some((option, mut rest)) = options.split_first() {
        match (option.to_ascii_uppercase().as_slice(), rest) {
            (b"REPLACE", _) => replace = true,
            (b"DB", [index, others @ ..]) => {
                if integer(index).map_err(Stop::Failed)? != 0 {
                    return Err(failed("ERR DB index is out of range"));
                }
                rest = others;
            }
            _ => return Err(failed(SYNTAX)),
        }
        options = rest;
    }
    if source == target {
        return Err(failed("ERR source and destination objects are the same"));
    }
    if !replace && exists(vec![target.clone()], draft)? {
        return Ok(Reply::Int(0));
    }
    Ok(Reply::Int(duplicate(source, target, draft)?.is_some().into()))
}

pub(super) fn get_range(words: &[Bytes], draft: &mut Draft<'_>) -> Composed {
    let (start, end) =
        (integer(&words[2]).map_err(Stop::Failed)?, integer(&words[3]).map_err(Stop::Failed)?);
    let value = get(&words[1], draft)?.unwrap_or_default();
    if start < 0 && end < 0 && start > end {
        return Ok(Reply::Bulk(Bytes::new()));
    }
    // An end before the first byte means the first byte.
    let end = if end < -(value.len() as i64) { 0 } else { end };
    Ok(Reply::Bulk(part(&value, start, end, 0)))
}

/// Returns the bytes from `start` to `end`, inclusive. `first` is the index of the first byte, and negative
/// indexes count from the end.
pub(super) fn part(text: &Bytes, start: i64, end: i64, first: i64) -> Bytes {
    let length = text.len() as i64;
    let place = |at: i64| if at < 0 { at.saturating_add(length) } else { at - first };
    let (start, end) = (place(start).max(0), place(end).min(length - 1));
    if start > end { Bytes::new() } else { text.slice(start as usize..=end as usize) }
}

pub(super) fn set_range(words: &[Bytes], draft: &mut Draft<'_>) -> Composed {
    let offset = usize::try_from(integer(&words[2]).map_err(Stop::Failed)?);
    let offset = offset.map_err(|_| failed("ERR offset is out of range"))?;
    let (key, piece) = (&words[1], &words[3]);
    let old = get(key, draft)?.unwrap_or_default();
    if piece.is_empty() {
        return Ok(Reply::Int(old.len() as i64));
    }
    let end = offset.saturating_add(piece.len());
    if end > VALUE_BYTES_MAX {
        return Err(failed("ERR string exceeds maximum allowed size (proto-max-bulk-len)"));
    }
    let mut value = BytesMut::from(&old[..]);
    value.resize(old.len().max(end), 0);
    value[offset..end].copy_from_slice(piece);
    let (length, value) = (value.len() as i64, value.freeze());
    let (key, condition, expiry) = (key.clone(), Condition::Always, Expiry::Keep);
    draft.execute(Operation::Set { key, value, condition, get: false, expiry })?;
    Ok(Reply::Int(length))
}
