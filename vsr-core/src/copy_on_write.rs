//! A value that is shared without copying, and copied only if it is modified while shared.

use alloc::sync::Arc;
use core::{
    fmt,
    hash::{Hash, Hasher},
    mem,
    ops::Deref,
};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Compares, hashes and serializes like its value. Modifying an unshared value touches no reference count.
#[derive(Clone)]
pub(crate) enum CopyOnWrite<T> {
    Own(T),
    Lent(Arc<T>),
}

impl<T: Clone + Default> CopyOnWrite<T> {
    /// Returns a shared handle to the current value, without copying it.
    pub(crate) fn share(&mut self) -> Self {
        let shared = match mem::replace(self, Self::Own(T::default())) {
            Self::Own(value) => Arc::new(value),
            Self::Lent(value) => value,
        };
        *self = Self::Lent(shared.clone());
        Self::Lent(shared)
    }

    /// Returns the value for modification, copying it first if it is shared.
    pub(crate) fn change(&mut self) -> &mut T {
        if matches!(self, Self::Lent(_))
            && let Self::Lent(value) = mem::replace(self, Self::Own(T::default()))
        {
            *self = Self::Own(Arc::unwrap_or_clone(value));
        }
        let Self::Own(value) = self else { unreachable!("it was made its own") };
        value
    }
}

impl<T> From<T> for CopyOnWrite<T> {
    fn from(value: T) -> Self {
        Self::Own(value)
    }
}

impl<T> Deref for CopyOnWrite<T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        match self {
            Self::Own(value) => value,
            Self::Lent(value) => value,
        }
    }
}

impl<T: fmt::Debug> fmt::Debug for CopyOnWrite<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}

impl<T: PartialEq> PartialEq for CopyOnWrite<T> {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl<T: Eq> Eq for CopyOnWrite<T> {}

impl<T: Hash> Hash for CopyOnWrite<T> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        (**self).hash(hasher);
    }
}

impl<T: Serialize> Serialize for CopyOnWrite<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (**self).serialize(serializer)
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for CopyOnWrite<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        T::deserialize(deserializer).map(Self::Own)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::{vec, vec::Vec};

    #[test]
    fn the_value_is_copied_only_when_it_changes_while_shared() {
        let mut own: CopyOnWrite<Vec<u8>> = vec![1, 2, 3].into();
        let place = own.as_ptr();
        let given = own.share();
        assert_eq!((own.as_ptr(), given.as_ptr()), (place, place));

        own.change().push(4);
        assert_eq!((&*own, &*given, given.as_ptr()), (&vec![1, 2, 3, 4], &vec![1, 2, 3], place));

        let place = own.as_ptr();
        drop(own.share());
        own.change()[0] = 7;
        assert_eq!((own.as_ptr(), own[0]), (place, 7), "nobody else has it any more");
    }
}
