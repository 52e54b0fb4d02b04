//! Checks that a client and a port agree on the types of operations and replies.

use crate::{
    Payload, StateMachine,
    client::source::Rejection,
    codec::{Layout, is_named},
    encoding::{has_names, read_operation},
    util::panics::caught,
};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// How one side encodes operations and replies.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Schema {
    named_since: Option<u32>,
    /// The layouts, in MessagePack. A type with a custom encoding has none.
    operation: Option<Vec<u8>>,
    reply: Option<Vec<u8>>,
}

/// The result of the handshake's comparison.
pub(super) struct Agreement {
    /// Why the client's operations cannot be accepted without names.
    operations_differ: Option<String>,
    pub(super) replies_are_named: bool,
    /// Whether the operation has a serde encoding, and so a form with names and one without.
    has_two_encodings: bool,
    client_knows_names: bool,
}

const ADVICE: &str = "build the client with the server's types, or set `NAMED_SINCE` on both sides";

impl Schema {
    pub(super) fn of<M: StateMachine>() -> Self {
        fn layout<T: Payload>() -> Option<Vec<u8>> {
            rmp_serde::to_vec(&T::operation_type()?.layout()).ok()
        }
        Self {
            named_since: M::NAMED_SINCE,
            operation: layout::<M::Operation>(),
            reply: layout::<M::Reply>(),
        }
    }

    /// Compares a port's schema with a client's, while `version` is active.
    ///
    /// # Errors
    /// One side would misread the other's bytes.
    pub(super) fn agree(&self, client: &Self, version: u32) -> Result<Agreement, String> {
        let replies_are_named = self.named_since.is_some() && client.named_since.is_some();
        if !replies_are_named {
            compare(client.reply.as_deref(), self.reply.as_deref(), "Reply")?;
        }
        let operations_differ =
            compare(self.operation.as_deref(), client.operation.as_deref(), "Operation").err();
        let uses_names = |schema: &Self| schema.named_since.is_some_and(|since| since <= version);
        match (uses_names(client), operations_differ) {
            (true, _) if !uses_names(self) => Err(format!(
                "the client encodes operations with names, but the group does not in version {version}: \
                 give both the same `NAMED_SINCE`"
            )),
            (false, Some(difference)) => Err(difference),
            (_, operations_differ) => Ok(Agreement {
                operations_differ,
                replies_are_named,
                has_two_encodings: self.operation.is_some(),
                client_knows_names: client.named_since.is_some(),
            }),
        }
    }
}

/// Checks that the bytes of the type `written` mean the same as the type `read`. An enum may have more
/// variants at its end on one side, because the other side then fails to decode them.
fn compare(read: Option<&[u8]>, written: Option<&[u8]>, name: &str) -> Result<(), String> {
    if read == written {
        return Ok(());
    }
    let decode =
        |bytes: Option<&[u8]>| rmp_serde::from_slice(bytes?).ok().filter(Layout::is_well_formed);
    let difference = match (decode(read), decode(written)) {
        (Some(read), Some(written)) => {
            match read.compare(&written, name).map(|found| found.undescribed) {
                Ok(None) => return Ok(()),
                Ok(Some(path)) => format!("`{path}` cannot be compared"),
                Err(difference) => difference,
            }
        }
        _ => "only one side has a custom encoding".to_owned(),
    };
    Err(format!(
        "the client and the server have different types for `{name}` ({difference}): {ADVICE}"
    ))
}

impl Agreement {
    /// Checks that every replica can decode and execute an operation while `version` is active. One that
    /// cannot would stop at it, also after a restart.
    ///
    /// Returns the operation with names if the client has left them out although they are active. Other
    /// replicas, and later releases, may have types that can read it only by name.
    pub(super) fn check<M: StateMachine>(
        &self,
        operation: &Bytes,
        version: u32,
    ) -> Result<Option<Bytes>, Rejection> {
        let (all, names_are_active) = (0..operation.len(), has_names::<M>(version));
        if !(names_are_active && is_named(operation))
            && let Some(difference) = &self.operations_differ
        {
            return Err(match M::NAMED_SINCE.filter(|_| is_named(operation)) {
                Some(needed) => Rejection::NotInForce { needed, in_force: version },
                None => Rejection::Unreadable(difference.clone()),
            });
        }
        let lacks_names = names_are_active
            && self.has_two_encodings
            && !(self.client_knows_names && is_named(operation));
        let mut with_names = None;
        let needed = caught(|| {
            let decoded = read_operation::<M>(operation, all.clone())?;
            if lacks_names {
                decoded.encode_named(with_names.insert(Vec::new()))?;
            }
            let needed = M::introduced_in(&decoded);
            // Until names are active, some replicas may run a binary that cannot read them.
            let names = M::NAMED_SINCE.filter(|_| !names_are_active && is_named(operation));
            let names = names.filter(|_| M::Operation::decode_part(operation, all).is_err());
            Ok::<_, crate::PayloadError>(needed.max(names.unwrap_or(0)))
        });
        match needed {
            Ok(Ok(needed)) if needed <= version => Ok(with_names.map(Bytes::from)),
            Ok(Ok(needed)) => Err(Rejection::NotInForce { needed, in_force: version }),
            Ok(Err(error)) => Err(Rejection::Unreadable(error.to_string())),
            Err(panic) => {
                Err(Rejection::Unreadable(format!("decoding the operation panicked: {panic}")))
            }
        }
    }
}

/// Returns the name of a type without its module paths, which differ between programs.
pub(super) fn default_name<M: StateMachine>() -> String {
    M::PORT_NAME.map_or_else(short_type_name::<M>, String::from)
}

fn short_type_name<M>() -> String {
    let parts =
        std::any::type_name::<M>().split_inclusive(|letter: char| "<>,()[]; &".contains(letter));
    parts.filter_map(|part| part.rsplit("::").next()).collect()
}
