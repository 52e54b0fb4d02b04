//! The result of a read, as it is sent to a remote client.

use super::read::ReadAnswer;
use crate::{
    Payload, PayloadError,
    actors::model::{Failure, value::decode},
    codec::{MARK, encode_unmarked},
};
use bytes::Bytes;

/// It has the named encoding of its content. With the `Payload` of serde types, each application would compile three
/// decoders for these large types, to check at runtime what our tests cover.
pub(in crate::actors) struct ReadResult(pub(in crate::actors) Result<ReadAnswer, Failure>);

impl Payload for ReadResult {
    fn encode(&self, into: &mut Vec<u8>) {
        self.encode_checked(into).expect("it can always be encoded");
    }

    fn encode_checked(&self, into: &mut Vec<u8>) -> Result<(), PayloadError> {
        into.extend_from_slice(&MARK);
        encode_unmarked(&self.0, into).map_err(crate::codec::payload_error::<Self>)
    }

    fn decode(from: Bytes) -> Result<Self, PayloadError> {
        let unnamed =
            || crate::codec::payload_error::<Self>("it is not in the named format".into());
        decode(from.strip_prefix(&MARK).ok_or_else(unnamed)?).map(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::{Deserialize, Serialize};

    #[test]
    fn it_has_the_bytes_of_a_named_serde_payload_as_in_34a88bf() {
        #[derive(Serialize, Deserialize)]
        enum Released {
            Keys(Vec<String>),
        }

        let mut released = Vec::new();
        let mut now = Vec::new();
        Ok::<_, ()>(Released::Keys(vec!["ada".into()])).encode_named(&mut released).unwrap();
        ReadResult(Ok(ReadAnswer::Keys(vec!["ada".into()]))).encode_named(&mut now).unwrap();
        assert_eq!(now, released);

        let decode =
            |start| ReadResult::decode_named(&released.clone().into(), start..released.len());
        assert!(matches!(decode(0), Ok(ReadResult(Ok(ReadAnswer::Keys(keys)))) if keys == ["ada"]));
        assert!(decode(MARK.len()).is_err());
    }
}
