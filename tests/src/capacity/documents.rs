//! A state machine that counts documents, and whose snapshot has a chosen size.

use crate::{
    checkers::Violation,
    prng::Prng,
    subject::{Hosted, Subject},
};
use bytes::Bytes;
use std::any::Any;
use vsr_core::Entry;

#[derive(Clone, Debug)]
pub(super) struct Documents {
    pub(super) count: u64,
    pub(super) state_bytes: usize,
    pub(super) document: Bytes,
}

impl Subject for Documents {
    fn machine(&self) -> Box<dyn Hosted> {
        Box::new(self.clone())
    }

    fn operation(&self, _: &mut Prng, _: usize) -> Bytes {
        self.document.clone()
    }
}

impl Hosted for Documents {
    fn apply(&mut self, _: &Entry, _: usize) -> Result<Bytes, Violation> {
        self.count += 1;
        Ok(Bytes::copy_from_slice(&self.count.to_le_bytes()))
    }

    fn next_tick(&self) -> Result<Option<u64>, Violation> {
        Ok(None)
    }

    fn snapshot(&self) -> Result<Bytes, Violation> {
        let count = self.count.to_le_bytes();
        let mut state = vec![0; self.state_bytes.max(count.len())];
        state[..count.len()].copy_from_slice(&count);
        Ok(state.into())
    }

    fn restore(&mut self, state: &[u8]) -> Result<(), Violation> {
        self.count =
            u64::from_le_bytes(*state.first_chunk().expect("a snapshot begins with the count"));
        Ok(())
    }

    fn digest(&self) -> Result<Option<u128>, Violation> {
        Ok(Some(self.count.into()))
    }

    fn as_any(&self) -> Option<&dyn Any> {
        Some(self)
    }
}
