//! The names of the objects, which say all that a listing needs. docs/internals/formats.md explains each field.

use super::{keys::KeyId, store::Listed};
use std::{
    fmt,
    str::FromStr,
    time::{Duration, UNIX_EPOCH},
};
use vsr_core::{Entry, Hash, SnapshotHeader};

/// The folder that says which storage writes which line.
pub(super) const MARKS: &str = "lines";

// The folders of a line.
pub(super) const BASES: &str = "base";
pub(super) const PARTS: &str = "part";
pub(super) const LOG: &str = "log";
pub(super) const PROOFS: &str = "proof";

/// The part of an archive that one group writes. A restore or a force begins a new line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Line(pub(super) u64);

impl Line {
    pub(super) fn folder(self, kind: &str) -> String {
        format!("{self}/{kind}")
    }

    pub(super) fn mark(self, incarnation: u64) -> String {
        format!("{MARKS}/{self}-{incarnation:016x}")
    }

    /// Returns the line and the incarnation in the name of a mark.
    pub(super) fn of_mark(name: &str) -> Option<(Self, u64)> {
        let (line, incarnation) = name.split_once('-')?;
        Some((line.parse().ok()?, u64::from_str_radix(incarnation, 16).ok()?))
    }

    pub(super) fn proof(self, time: u64) -> String {
        format!("{self}/{PROOFS}/{time:020}")
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for Line {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let id = u64::from_str_radix(text, 16).ok().filter(|_| text.len() == 16);
        id.map(Self).ok_or("a line has 16 hexadecimal digits: `archive list` shows them")
    }
}

/// The end of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Point {
    /// Its last operation.
    pub op: u64,
    /// The replicated time of that operation, in nanoseconds since 1970.
    pub time: u64,
    /// The hash of the log up to there.
    pub hash: Hash,
}

impl Point {
    pub(super) fn after(entry: &Entry) -> Self {
        Self { op: entry.last().0, time: entry.last_timestamp(), hash: entry.hash() }
    }

    pub(super) fn of_snapshot(header: &SnapshotHeader) -> Self {
        Self { op: header.op.0, time: header.timestamp, hash: header.hash }
    }

    /// Returns the fields that follow the op-number in a name.
    fn time_and_hash(self) -> String {
        format!("{}-{:032x}", self.time, self.hash.0)
    }

    fn parse<'a>(fields: &mut impl Iterator<Item = &'a str>) -> Option<Self> {
        Some(Self {
            op: op_in(fields.next()?)?,
            time: fields.next()?.parse().ok()?,
            hash: Hash(u128::from_str_radix(fields.next()?, 16).ok()?),
        })
    }
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "operation {} ({})", self.op, exact_time(self.time))
    }
}

/// With all digits, so that it names one operation.
pub(super) fn exact_time(nanoseconds: u64) -> impl fmt::Display {
    humantime_serde::re::humantime::format_rfc3339_nanos(
        UNIX_EPOCH + Duration::from_nanos(nanoseconds),
    )
}

/// Returns the op-number with which a name begins. Far below 2^64, so that no arithmetic on it overflows.
pub(super) fn op_in(name: &str) -> Option<u64> {
    let digits = name.split('-').next()?.replace('/', "");
    digits.parse().ok().filter(|op| digits.len() == 20 && *op < 1 << 63)
}

/// Returns how the name of a chunk that ends at `op` begins. The slashes keep each folder of a directory small.
pub(super) fn chunk_prefix(op: u64) -> String {
    let digits = format!("{op:020}");
    format!("{}/{}/{}", &digits[..12], &digits[12..16], &digits[16..])
}

/// Consecutive entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Chunk {
    /// The end of its last entry.
    pub end: Point,
    /// The operation before its first entry.
    pub after: u64,
    /// Its writer knew that the archive has all operations after this one, up to `after`. So a replica that starts
    /// need not list them, and a missing chunk differs from a gap.
    pub since: u64,
    /// Whether its writer makes effects wait for the archive, whenever it is the primary.
    pub holds_effects: bool,
    /// Its key.
    pub key: KeyId,
    /// Its size in a listing.
    pub bytes: u64,
}

impl Chunk {
    /// Returns its whole name.
    #[must_use]
    pub fn name(&self, line: Line) -> String {
        format!("{line}/{LOG}/{}", self.short_name())
    }

    fn short_name(&self) -> String {
        let Self { end, after, since, holds_effects, key, .. } = *self;
        let flag = u8::from(holds_effects);
        format!("{}-{}-{after}-{since}-{flag}-{key}", chunk_prefix(end.op), end.time_and_hash())
    }

    /// Returns `None` for any other file, such as a temporary one.
    #[must_use]
    pub fn parse(listed: &Listed) -> Option<Self> {
        let fields = &mut listed.name.split('-');
        let chunk = Self {
            end: Point::parse(fields)?,
            after: fields.next()?.parse().ok()?,
            since: fields.next()?.parse().ok()?,
            holds_effects: fields.next()? == "1",
            key: KeyId::parse(fields.next()?)?,
            bytes: listed.bytes,
        };
        let is_ordered = chunk.since <= chunk.after && chunk.after < chunk.end.op;
        (is_ordered && chunk.short_name() == listed.name).then_some(chunk)
    }
}

/// A backup file in parts. Its marker is an empty object, which is written last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Base {
    /// The last operation in its state.
    pub end: Point,
    /// Differs for each upload, because equal states may have different files. A later one has a higher id.
    pub id: u64,
    /// The active version of the state machine.
    pub version: u32,
    /// The number of its parts.
    pub parts: u32,
    /// The size of the backup file.
    pub bytes: u64,
    /// The key of its parts.
    pub key: KeyId,
}

impl Base {
    /// Returns the name of its marker.
    #[must_use]
    pub fn name(&self, line: Line) -> String {
        format!("{line}/{BASES}/{}", self.short_name())
    }

    /// Returns the name of one of its parts.
    #[must_use]
    pub fn part(&self, line: Line, index: u32) -> String {
        format!("{line}/{PARTS}/{:020}-{:016x}-{index:06}", self.end.op, self.id)
    }

    fn short_name(&self) -> String {
        let Self { end, id, version, parts, bytes, key } = *self;
        format!("{:020}-{}-{id:016x}-{version}-{parts}-{bytes}-{key}", end.op, end.time_and_hash())
    }

    /// Returns `None` for any other file, such as a temporary one.
    #[must_use]
    pub fn parse(listed: &Listed) -> Option<Self> {
        let fields = &mut listed.name.split('-');
        let base = Self {
            end: Point::parse(fields)?,
            id: u64::from_str_radix(fields.next()?, 16).ok()?,
            version: fields.next()?.parse().ok()?,
            parts: fields.next()?.parse().ok()?,
            bytes: fields.next()?.parse().ok()?,
            key: KeyId::parse(fields.next()?)?,
        };
        (base.short_name() == listed.name).then_some(base)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const END: Point = Point { op: 123_456_789, time: 42, hash: Hash(0xabc) };
    const CHUNK: Chunk =
        Chunk { end: END, after: 7, since: 5, holds_effects: true, key: KeyId::NONE, bytes: 9 };
    const BASE: Base = Base { end: END, id: 0xf, version: 2, parts: 3, bytes: 4, key: KeyId::NONE };

    fn listed(name: &str) -> Listed {
        Listed { name: name.into(), bytes: 9 }
    }

    #[test]
    fn a_name_has_all_fields() {
        let hash = "00000000000000000000000000000abc";
        let chunk = format!("000000000001/2345/6789-42-{hash}-7-5-1-none");
        assert_eq!(CHUNK.name(Line(1)), format!("0000000000000001/log/{chunk}"));
        assert_eq!(Chunk::parse(&listed(&chunk)), Some(CHUNK));

        let base = format!("00000000000123456789-42-{hash}-000000000000000f-2-3-4-none");
        assert_eq!(BASE.name(Line(1)), format!("0000000000000001/base/{base}"));
        assert_eq!(Base::parse(&listed(&base)), Some(BASE));
    }

    #[test]
    fn a_listing_that_begins_at_an_operation_has_exactly_the_chunks_that_end_there_or_later() {
        let ops = [8, 9, 10, 9_999, 10_000, 99_999_999, 100_000_000, 1 << 62];
        for end in ops {
            let name = Chunk { end: Point { op: end, ..END }, ..CHUNK }.short_name();
            assert_eq!(op_in(&name), Some(end));

            for start in ops {
                assert_eq!(name > chunk_prefix(start), end >= start, "{name} from {start}");
            }
        }
    }

    #[test]
    fn other_files_and_other_spellings_are_ignored() {
        let others = |name: String| {
            let changed = [("-42-", "-042-"), ("-42-", "-+42-"), ("abc", "ABC"), ("-none", "")];
            let changed = changed.map(|(from, to)| name.replace(from, to));
            changed.into_iter().chain([
                format!("{name}.1f.tmp"),
                format!("{name}-1"),
                ".DS_Store".into(),
            ])
        };

        for name in others(CHUNK.short_name()) {
            assert_eq!(Chunk::parse(&listed(&name)), None, "{name}");
        }
        for name in others(BASE.short_name()) {
            assert_eq!(Base::parse(&listed(&name)), None, "{name}");
        }
        assert_eq!(Line::of_mark("0000000000000001-000000000000000f"), Some((Line(1), 15)));
        assert_eq!(Line::of_mark("0000000000000001-000000000000000f.1f.tmp"), None);
    }

    #[test]
    fn a_chunk_whose_numbers_are_out_of_order_or_too_high_is_ignored() {
        for chunk in [
            Chunk { after: END.op, ..CHUNK },
            Chunk { since: 8, ..CHUNK },
            Chunk { end: Point { op: u64::MAX, ..END }, ..CHUNK },
        ] {
            assert_eq!(Chunk::parse(&listed(&chunk.short_name())), None, "{chunk:?}");
        }
    }
}
