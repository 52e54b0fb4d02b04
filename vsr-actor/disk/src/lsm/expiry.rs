//! Lets compaction remove expired records.

use crate::{HasExpired, give_way};
use lsm_tree::compaction::filter::{CompactionFilter, Context, Factory, ItemAccessor, Verdict};
use parking_lot::Mutex;
use std::{panic::RefUnwindSafe, sync::Arc};

/// The newest test for expiry. `lsm-tree` takes its filter once, when it is opened.
#[derive(Default)]
pub(super) struct Expiry(pub(super) Mutex<Option<Arc<HasExpired>>>);

// `lsm-tree` requires this. The value is replaced by a single assignment.
impl RefUnwindSafe for Expiry {}

impl Factory for Expiry {
    fn name(&self) -> &str {
        "expiry"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        Box::new(Filter(self.0.lock().clone()))
    }
}

struct Filter(Option<Arc<HasExpired>>);

impl CompactionFilter for Filter {
    fn filter_item(&mut self, item: ItemAccessor<'_>, _: &Context) -> lsm_tree::Result<Verdict> {
        give_way();
        match &self.0 {
            // `Remove` leaves a tombstone, so that an older value in a lower level stays hidden.
            Some(has_expired) if has_expired(item.key(), &item.value()?) => Ok(Verdict::Remove),
            _ => Ok(Verdict::Keep),
        }
    }
}
