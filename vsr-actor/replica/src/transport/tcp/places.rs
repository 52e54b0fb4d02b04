//! The addresses of one peer that come from memberships, not from the address book.

use super::DnsAddresses;
use std::sync::Arc;
use vsr_core::ReplicaId;

/// One `host:port`.
#[derive(Debug)]
pub(super) struct Place {
    text: String,
    resolver: DnsAddresses,
}

impl Place {
    fn new(id: ReplicaId, text: &str) -> Arc<Self> {
        Arc::new(Self { text: text.to_owned(), resolver: DnsAddresses::new([(id, text)]) })
    }

    pub(super) fn is(&self, text: &str) -> bool {
        self.text == text
    }
}

/// The groups of a node change one at a time, so they can disagree about a peer's address. Each group holds a
/// reference to the address that it named last, and an address is dialled until no group refers to it.
#[derive(Debug, Default)]
pub(super) struct Places {
    /// Newest first.
    named: Vec<Arc<Place>>,
    /// From a change that may still be refused.
    hint: Option<Arc<Place>>,
}

impl Places {
    /// Records the address that a group names. The group keeps the result, and drops its previous one before
    /// it calls this.
    pub(super) fn name(&mut self, id: ReplicaId, text: &str) -> Arc<Place> {
        self.named.retain(|place| Arc::strong_count(place) > 1);
        if let Some(known) = self.named.iter().find(|place| place.is(text)) {
            return known.clone();
        }
        let place = Place::new(id, text);
        self.named.insert(0, place.clone());
        place
    }

    /// Records an address for the next dial only.
    pub(super) fn hint(&mut self, id: ReplicaId, text: &str) {
        self.hint = Some(Place::new(id, text));
    }

    /// Returns the addresses for one dial, the most likely one first.
    pub(super) fn for_next_dial(&mut self) -> Vec<DnsAddresses> {
        self.hint.take().iter().chain(&self.named).map(|place| place.resolver.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_dialled_until_no_group_names_it() {
        let (id, mut places) = (ReplicaId(1), Places::default());
        let (first, second) = (places.name(id, "old:1"), places.name(id, "old:1"));
        drop(first);
        let _first = places.name(id, "new:1");
        assert_eq!(places.for_next_dial().len(), 2);
        drop(second);
        let _second = places.name(id, "new:1");
        assert!(matches!(&places.named[..], [only] if only.is("new:1")));
    }
}
