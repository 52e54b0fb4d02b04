//! Checks the whole file of `actors send --from`, and keeps a copy of its lines.
//!
//! The command sends that copy, so the file may be a pipe, and may change while the operator is asked.

use super::Check;
use crate::actors::{
    input::{self, Entry},
    protocol::send::{Line, Terms},
};
use serde::Deserialize;
use serde_json::value::RawValue;
use std::{
    collections::{BTreeMap, HashMap, HashSet},
    env,
    io::{self, BufRead, BufReader, BufWriter, Seek, Write},
    path::Path,
};
use tempfile::SpooledTempFile;
use xxhash_rust::xxh3::xxh3_128;

/// A larger copy moves to an unnamed file.
const COPY_MEMORY_BYTES: usize = 16 << 20;

const SHAPE: &str = r#"write one JSON object on each line, such as {"key": "ada", "message": {"Deposit": {"cents": 5}}, "idempotency_key": "import-1"}"#;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Written {
    key: Box<RawValue>,
    message: Box<RawValue>,
    idempotency_key: Box<RawValue>,
}

/// A file without faults.
pub(super) struct Checked {
    pub(super) count: usize,
    pub(super) actors: usize,
    pub(super) methods: BTreeMap<&'static str, usize>,
    copy: SpooledTempFile,
}

impl Checked {
    pub(super) fn into_lines(self) -> impl Iterator<Item = io::Result<Line>> {
        BufReader::new(self.copy).lines().map(|text| Ok(serde_json::from_str(&text?)?))
    }
}

pub(super) fn check(path: &Path, check: Check, terms: &Terms) -> Result<Checked, String> {
    let mut checker = Checker {
        check,
        terms,
        actors: HashSet::new(),
        first_uses: HashMap::new(),
        methods: BTreeMap::new(),
    };
    let mut copy = BufWriter::new(SpooledTempFile::new(COPY_MEMORY_BYTES));
    let mut copying = Ok(());

    input::read(path, |entry| {
        let line = checker.check(&entry)?;
        if copying.is_ok() {
            copying = append(&line, &mut copy);
        }
        Ok(())
    })?;

    let copy = copying.and_then(|()| rewound(copy)).map_err(|error| {
        format!(
            "nothing was changed, because a copy of the file does not fit into {} ({error}): set TMPDIR to a \
             directory with room",
            env::temp_dir().display()
        )
    })?;
    let Checker { actors, first_uses, methods, .. } = checker;
    Ok(Checked { count: first_uses.len(), actors: actors.len(), methods, copy })
}

fn append(line: &Line, copy: &mut impl Write) -> io::Result<()> {
    serde_json::to_writer(&mut *copy, line)?;
    writeln!(copy)
}

fn rewound(copy: BufWriter<SpooledTempFile>) -> io::Result<SpooledTempFile> {
    let mut copy = copy.into_inner()?;
    copy.rewind().map(|()| copy)
}

struct Checker<'a> {
    check: Check,
    terms: &'a Terms,
    /// Hashes stand for the keys, which may be long.
    actors: HashSet<u128>,
    /// The line of each pair of a key and an idempotency key.
    first_uses: HashMap<u128, u64>,
    methods: BTreeMap<&'static str, usize>,
}

impl Checker<'_> {
    fn check(&mut self, entry: &Entry) -> Result<Line, String> {
        let line = parse(entry)?;
        if line.idempotency_key.is_empty() {
            return Err("`idempotency_key` is empty: name the import or the repair in it".into());
        }

        let call = (self.check)(&line.key, &line.idempotency_key, &line.message)
            .map_err(|reason| explain(&input::without_position(&reason)))?;

        let Terms { message_bytes_max, active_version, .. } = *self.terms;
        if call.bytes > message_bytes_max {
            return Err(format!(
                "the message has {} bytes, but message_bytes_max is {message_bytes_max}: send less at once, or \
                 raise that with `actors limits`",
                call.bytes
            ));
        }
        if call.version > active_version {
            return Err(format!(
                "the message needs version {}, but {active_version} is active: finish the deploy first",
                call.version
            ));
        }

        self.claim_keys(&line)?;
        if let Some(method) = call.method {
            *self.methods.entry(method).or_default() += 1;
        }
        Ok(line)
    }

    /// Two equal lines may be a copy or a second payment, so those are refused too.
    fn claim_keys(&mut self, line: &Line) -> Result<(), String> {
        let actor = xxh3_128(line.key.as_bytes());
        let both = xxh3_128(&[&actor.to_le_bytes(), line.idempotency_key.as_bytes()].concat());
        if let Some(first) = self.first_uses.get(&both) {
            return Err(format!(
                "line {first} has the same key and idempotency_key, so only one of them would be handled: remove \
                 this line, or give it an idempotency_key of its own"
            ));
        }

        self.first_uses.insert(both, line.number);
        self.actors.insert(actor);
        Ok(())
    }
}

/// The entry is valid JSON. So this error means that serde has read a 128-bit integer up to a decimal point or an exponent.
fn explain(reason: &str) -> String {
    let hint = if reason.contains("expected `,` or") {
        ", so a number here must be an integer"
    } else {
        ""
    };
    format!("{reason}{hint}")
}

fn parse(entry: &Entry) -> Result<Line, String> {
    if !entry.is_json || !entry.text.starts_with('{') {
        return Err(format!("this is no JSON object: {SHAPE}"));
    }

    let written: Written = entry.parse().map_err(|reason| format!("{reason}: {SHAPE}"))?;
    Ok(Line {
        number: entry.line,
        key: input::string_in("key", &written.key)?,
        message: written.message.get().into(),
        idempotency_key: input::string_in("idempotency_key", &written.idempotency_key)?,
    })
}
