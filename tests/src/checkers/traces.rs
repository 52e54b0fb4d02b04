//! Rule H9: an operation is committed with the trace context of its request.

use super::Violation;
use crate::client::trace_of;
use vsr_core::{Entry, Origin};

pub(super) fn check(replica: usize, entry: &Entry, index: usize) -> Result<(), Violation> {
    let Origin::Request { session, request, checksum, .. } = entry.origin(index) else {
        return Ok(());
    };
    let (wanted, found) = (trace_of(session, request, checksum), entry.trace(index));
    if found == wanted {
        return Ok(());
    }
    let what = format!(
        "replica {replica} commits {session}{request} with trace {found:?}, but it was sent with {wanted:?}"
    );
    Err(Violation::new("H9 trace", what))
}
