//! A type-erased [`Place`], so that the checks are compiled once instead of for each storage and test.

use super::Place;
use vsr_actor::LogStorage;

/// A dyn-compatible version of [`Place`].
pub(super) trait AnyPlace: Send {
    fn storage(&mut self) -> Box<dyn LogStorage>;
    fn lose_log(&mut self) -> bool;
}

impl<P: Place> AnyPlace for P {
    fn storage(&mut self) -> Box<dyn LogStorage> {
        Box::new(Place::storage(self))
    }

    fn lose_log(&mut self) -> bool {
        Place::lose_log(self)
    }
}

/// Creates a new place.
pub(super) type Make<'a> = &'a dyn Fn() -> Box<dyn AnyPlace + 'a>;
