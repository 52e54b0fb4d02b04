//! Parses the `VSR` commands that manage the group. The arity has already been checked.

use super::{Control, ErrorText, Order, readable};
use crate::store::parse_integer;
use bytes::Bytes;
use vsr_server::sockets::check_address;

const MEMBERS_MAX: usize = 63;

fn replica(word: &[u8]) -> Result<u64, ErrorText> {
    parse_integer(word).and_then(|id| u64::try_from(id).ok()).ok_or_else(|| {
        format!("ERR '{}' is not a replica id: ids are integers from 0", readable(word, 32)).into()
    })
}

pub(super) fn crash(words: &[Bytes]) -> Result<Control, ErrorText> {
    Ok(Control::Crash(replica(&words[1])?))
}

pub(super) fn restart(words: &[Bytes]) -> Result<Control, ErrorText> {
    Ok(Control::Restart(replica(&words[1])?))
}

pub(super) fn heal(_: &[Bytes]) -> Result<Control, ErrorText> {
    Ok(Control::Heal)
}

pub(super) fn partition(words: &[Bytes]) -> Result<Control, ErrorText> {
    if words.len() == 1 {
        return Ok(Control::IsolatePrimary);
    }
    let mut named = Vec::new();
    let mut groups = Vec::new();
    for word in &words[1..] {
        let group =
            word.split(|byte| *byte == b',').map(replica).collect::<Result<Vec<u64>, _>>()?;
        for id in &group {
            if named.contains(id) {
                return Err(format!("ERR replica {id} is named twice").into());
            }
            if named.len() == MEMBERS_MAX {
                return Err(format!("ERR a group has at most {MEMBERS_MAX} replicas").into());
            }
            named.push(*id);
        }
        groups.push(group);
    }
    Ok(Control::Partition(groups))
}

fn address(word: &[u8]) -> Result<String, ErrorText> {
    let text = readable(word, 256);
    match check_address(&text) {
        Ok(()) => Ok(text.to_string()),
        Err(what) => {
            Err(format!("ERR '{text}' is not a HOST:PORT address such as 10.0.0.4:7400: {what}")
                .into())
        }
    }
}

pub(super) fn join(words: &[Bytes]) -> Result<Order, ErrorText> {
    Ok(Order::Join(replica(&words[1])?))
}

pub(super) fn add(words: &[Bytes]) -> Result<Order, ErrorText> {
    let id = replica(&words[1])?;
    match &words[2..] {
        [] => Ok(Order::Add { id, address: String::new() }),
        [at] => Ok(Order::Add { id, address: address(at)? }),
        _ => Err("ERR add one replica at a time, for example VSR.ADD 3 10.0.0.4:7400".into()),
    }
}

pub(super) fn promote(words: &[Bytes]) -> Result<Order, ErrorText> {
    Ok(Order::Promote(replica(&words[1])?))
}

pub(super) fn remove(words: &[Bytes]) -> Result<Order, ErrorText> {
    Ok(Order::Remove(replica(&words[1])?))
}

pub(super) fn replace(words: &[Bytes]) -> Result<Order, ErrorText> {
    Ok(Order::Replace { old: replica(&words[1])?, new: replica(&words[2])? })
}

pub(super) fn relocate(words: &[Bytes]) -> Result<Order, ErrorText> {
    Ok(Order::Move { id: replica(&words[1])?, address: address(&words[2])? })
}

pub(super) fn lead(words: &[Bytes]) -> Result<Order, ErrorText> {
    Ok(Order::Lead(replica(&words[1])?))
}

#[cfg(test)]
mod tests {
    use super::super::tests::request;
    use super::*;

    #[test]
    fn members_have_numbers_and_addresses() {
        let parse = |line: &str| add(&request(line)).map_err(ErrorText::into_owned);
        let address = "db-3:7400".to_owned();
        assert_eq!(parse("VSR.ADD 3 db-3:7400"), Ok(Order::Add { id: 3, address }));
        for wrong in ["db-3", ":7400", "db-3:0", "db-3:x", "db-3:70000"] {
            let error = parse(&format!("VSR.ADD 3 {wrong}")).expect_err(wrong);
            assert!(error.contains(wrong) && error.contains("10.0.0.4:7400"), "{error}");
        }
        assert!(parse("VSR.ADD R3 db-3:7400").is_err());
    }

    #[test]
    fn partitions() {
        let parse = |line: &str| partition(&request(line)).map_err(ErrorText::into_owned);
        assert_eq!(parse("VSR.PARTITION"), Ok(Control::IsolatePrimary));
        assert_eq!(parse("VSR.PARTITION 0,2 1"), Ok(Control::Partition(vec![vec![0, 2], vec![1]])));
        assert_eq!(parse("VSR.PARTITION 0 0"), Err("ERR replica 0 is named twice".into()));
        assert!(parse("VSR.PARTITION 0,").is_err());
        assert!(parse("VSR.PARTITION -1").is_err());
    }
}
