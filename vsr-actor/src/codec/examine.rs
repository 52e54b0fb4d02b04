//! Rounds of reading and writing.

use super::{
    Form, nesting,
    reading::Notes,
    writing::{Agreement, Comparison, Unread, Watched},
};
use crate::panics::caught;
use serde::{Serialize, de::DeserializeOwned};

/// What a value came to that was read and written again.
struct Round<T> {
    value: T,
    bytes: Vec<u8>,
    agreement: Agreement,
    skipped: bool,
}

/// Whether the bytes of a value are read back as that value; `skipped` is a field of it that was left out. True: so are those of all other
/// values whose parts take the same forms.
///
/// Equal bytes are no condition. A map may be written in any order, and a type may change what it reads, as one that trims a name: such a type
/// changes it once, and not again.
pub(super) fn examine<F: Form, T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    skipped: Option<&'static str>,
) -> Result<bool, String> {
    // Code of the user runs in here. On a replica its panic would be the replica's end.
    let examined = guarded(|| {
        let first = round::<F, T>(bytes);
        if let Some(field) = skipped {
            // Fine for one that takes no bytes: then it is left out again.
            let fine = first.is_ok_and(|first| first.skipped && are_alike(bytes, &first.bytes));
            return if fine {
                Ok(false)
            } else {
                Err(format!("its field `{field}` is left out, and looked for"))
            };
        }
        let first = first?;
        let agrees = first.agreement != Agreement::None;
        if bytes == first.bytes
            || (are_alike(bytes, &first.bytes) && (agrees || shuffles::<F, T>(bytes, &first.bytes)))
        {
            return Ok(first.agreement == Agreement::Whole);
        }
        let other = || "what is written of it is read as something else".to_owned();
        let second = round::<F, T>(&first.bytes).map_err(|_| other())?;
        if second.agreement != Agreement::None && are_alike(&first.bytes, &second.bytes) {
            return Ok(second.agreement == Agreement::Whole);
        }
        // One that never writes the same twice cannot be judged by that.
        let again = write::<F>(&first.value)?;
        let varies = first.agreement == Agreement::Whole && !are_alike(&first.bytes, &again);
        if varies { Ok(false) } else { Err(other()) }
    });
    examined.unwrap_or_else(|panic| Err(format!("it panics when it is read: {panic}")))
}

/// The same for a form that names what it writes: fields may have any order, and be missing where the type says so.
pub(super) fn by_name<F: Form, T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Result<bool, String> {
    let again = |bytes: &[u8]| {
        let notes = Notes::default();
        let value: T = F::read(bytes, &notes)?;
        let unread = Unread::with(&notes);
        let written = write::<F>(&Watched::new(&value, &unread))?;
        match unread.field.get() {
            Some(field) => Err(format!("its field `{field}` is written, and not read")),
            None => Ok((value, written)),
        }
    };
    let examined = guarded(|| {
        let (value, first) = again(bytes)?;
        if are_alike(bytes, &first) {
            return Ok(true);
        }
        // A type may change what it reads, once; and one may never write the same twice.
        let (_, second) = again(&first)?;
        if are_alike(&first, &second) {
            return Ok(true);
        }
        let varies = !are_alike(&first, &write::<F>(&value)?);
        if varies { Ok(false) } else { Err("what is written of it is read as something else".to_owned()) }
    });
    examined.unwrap_or_else(|panic| Err(format!("it panics when it is read: {panic}")))
}

/// Runs user code on a value of any depth, and catches its panics.
fn guarded<T>(examine: impl FnOnce() -> T) -> Result<T, String> {
    nesting::on_large_stack(|| caught(examine))
}

fn round<F: Form, T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Result<Round<T>, String> {
    let notes = Notes::default();
    let value: T = F::read(bytes, &notes)?;
    let comparison = Comparison::with(&notes);
    let written = write::<F>(&Watched::new(&value, &comparison))?;
    let (agreement, skipped) = (comparison.agreement(), comparison.skipped.get());
    Ok(Round { value, bytes: written, agreement, skipped })
}

fn write<F: Form>(value: &impl Serialize) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    F::write(value, &mut bytes)?;
    Ok(bytes)
}

/// How often a map is read that may come out in the same order by chance.
const SHUFFLES: usize = 16;

/// Whether a type writes itself in another order each time that it was read, as a `HashMap` does.
fn shuffles<F: Form, T: Serialize + DeserializeOwned>(bytes: &[u8], written: &[u8]) -> bool {
    (0..SHUFFLES).any(|_| round::<F, T>(bytes).is_ok_and(|again| again.bytes != written))
}

/// Whether two values are made of the same bytes, in whatever order.
fn are_alike(one: &[u8], other: &[u8]) -> bool {
    one == other || (one.len() == other.len() && counts(one) == counts(other))
}

fn counts(bytes: &[u8]) -> [usize; 256] {
    let mut counts = [0; 256];
    for byte in bytes {
        counts[usize::from(*byte)] += 1;
    }
    counts
}
