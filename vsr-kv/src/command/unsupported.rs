//! Redis commands that this server does not support. Their errors give the reason.

use super::{ErrorText, readable};

const CLUSTER: &str = "every replica serves all keys, and reads are linearizable";
const NUMBERS: &str = "this server has no floating-point commands";

#[rustfmt::skip]
const NOT_YET: &[(&str, &[&str])] = &[
    (CLUSTER, &["ASKING", "CLUSTER", "SENTINEL", "WAIT"]),
    (NUMBERS, &["INCRBYFLOAT"]),
];

/// The commands that client libraries use first for each missing data type.
#[rustfmt::skip]
const TYPES: &[(&str, &[&str])] = &[
    ("lists", &[
        "BLMOVE", "BLMPOP", "BLPOP", "BRPOP", "BRPOPLPUSH", "LINDEX", "LINSERT", "LLEN", "LMOVE", "LMPOP", "LPOP", "LPOS", "LPUSH",
        "LPUSHX", "LRANGE", "LREM", "LSET", "LTRIM", "RPOP", "RPOPLPUSH", "RPUSH", "RPUSHX",
    ]),
    ("sets", &[
        "SADD", "SCARD", "SDIFF", "SDIFFSTORE", "SINTER", "SINTERCARD", "SINTERSTORE", "SISMEMBER", "SMEMBERS", "SMISMEMBER", "SMOVE",
        "SPOP", "SRANDMEMBER", "SREM", "SSCAN", "SUNION", "SUNIONSTORE",
    ]),
    ("hashes", &[
        "HDEL", "HEXISTS", "HEXPIRE", "HGET", "HGETALL", "HINCRBY", "HINCRBYFLOAT", "HKEYS", "HLEN", "HMGET", "HMSET", "HSCAN", "HSET",
        "HSETNX", "HVALS",
    ]),
    ("sorted sets", &[
        "BZMPOP", "BZPOPMAX", "BZPOPMIN", "ZADD", "ZCARD", "ZCOUNT", "ZINCRBY", "ZPOPMAX", "ZPOPMIN", "ZRANGE", "ZRANGEBYLEX",
        "ZRANGEBYSCORE", "ZRANK", "ZREM", "ZREMRANGEBYRANK", "ZREMRANGEBYSCORE", "ZREVRANGE", "ZREVRANGEBYSCORE", "ZREVRANK", "ZSCAN",
        "ZSCORE",
    ]),
    ("streams", &[
        "XACK", "XADD", "XAUTOCLAIM", "XCLAIM", "XDEL", "XGROUP", "XINFO", "XLEN", "XPENDING", "XRANGE", "XREAD", "XREADGROUP",
        "XREVRANGE", "XTRIM",
    ]),
    ("publish and subscribe", &["PSUBSCRIBE", "PUBLISH", "PUBSUB", "SPUBLISH", "SSUBSCRIBE", "SUBSCRIBE"]),
    ("bits", &["BITCOUNT", "BITFIELD", "BITOP", "BITPOS", "GETBIT", "SETBIT"]),
];

pub(super) fn look_up(name: &[u8]) -> Option<ErrorText> {
    let known =
        |names: &[&str]| names.iter().any(|known| known.as_bytes().eq_ignore_ascii_case(name));
    let shown = readable(name, 32);
    if let Some((why, _)) = NOT_YET.iter().find(|(_, names)| known(names)) {
        return Some(
            format!("ERR {} is not supported yet: {why}", shown.to_ascii_uppercase()).into(),
        );
    }
    let (kind, _) = TYPES.iter().find(|(_, names)| known(names))?;
    // Clients that probe for a command match the first words.
    Some(
        format!(
            "ERR unknown command '{shown}': this server has no {kind}, only keys with byte strings"
        )
        .into(),
    )
}
