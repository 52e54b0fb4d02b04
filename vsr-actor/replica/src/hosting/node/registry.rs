//! A registry of replicas by name.

use super::RegistryError;
use crate::{Handle, StateMachine, replica::handle::WeakHandle};
use parking_lot::RwLock;
use std::{
    any::{Any, type_name},
    collections::BTreeMap,
    fmt,
    sync::Arc,
};

/// Finds the replicas of this process by name. Clones refer to the same registry.
///
/// The registry does not keep a replica alive. A name becomes free again when its replica stops, or when the
/// replica's last handle is dropped.
///
/// ```
/// use vsr_replica::{Cluster, Handle, Registry, RegistryError, prelude::*};
///
/// # use vsr_replica::doc_example::Counter as Bank;
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let registry = Registry::default();
/// let cluster = Cluster::in_process(3, Bank::default).await?;
/// registry.register("accounts", &cluster.handle(cluster.ids()[0])?)?;
///
/// let bank: Handle<Bank> = registry.get("accounts")?; // anywhere in the process
/// assert_eq!(bank.client().request(5).await?, 5);
/// drop(bank);
/// assert_eq!(registry.names(), ["accounts"]);
/// registry.register("more", &cluster.handle(cluster.ids()[1])?)?;
/// assert!(registry.unregister("more"));
///
/// cluster.shutdown().await?;
/// assert!(matches!(registry.get::<Bank>("accounts"), Err(RegistryError::NotRegistered { .. })));
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Default)]
pub struct Registry(Arc<RwLock<BTreeMap<String, Entry>>>);

// Programs may rely on these traits, which a lock of `parking_lot` lacks.
impl std::panic::UnwindSafe for Registry {}
impl std::panic::RefUnwindSafe for Registry {}

struct Entry {
    machine: &'static str,
    handle: Box<dyn Named>,
}

/// A weak handle with its type erased. `get` downcasts it.
trait Named: Send + Sync {
    fn runs(&self) -> bool;
    fn as_any(&self) -> &dyn Any;
}

impl<M: StateMachine> Named for WeakHandle<M> {
    fn runs(&self) -> bool {
        self.upgrade().is_some_and(|handle| !handle.has_ended())
    }

    fn as_any(&self) -> &dyn Any {
        self
    }
}

impl Registry {
    /// Registers a running replica under `name`.
    ///
    /// # Errors
    /// [`NameTaken`](RegistryError::NameTaken) if a running replica of any type has this name.
    pub fn register<M: StateMachine>(
        &self,
        name: impl Into<String>,
        handle: &Handle<M>,
    ) -> Result<(), RegistryError> {
        let name = name.into();
        let mut entries = self.0.write();
        // Remove the names of stopped replicas, so that they do not accumulate.
        entries.retain(|_, entry| entry.handle.runs());
        if entries.contains_key(&name) {
            return Err(RegistryError::NameTaken { name });
        }
        entries.insert(
            name,
            Entry { machine: type_name::<M>(), handle: Box::new(handle.downgrade()) },
        );
        Ok(())
    }

    /// Returns the handle of the replica that is registered under `name`.
    ///
    /// # Errors
    /// [`NotRegistered`](RegistryError::NotRegistered) if the name is unknown or its replica has stopped, and
    /// [`OtherType`](RegistryError::OtherType) if the replica's state machine is not an `M`.
    pub fn get<M: StateMachine>(&self, name: &str) -> Result<Handle<M>, RegistryError> {
        let not_registered = || RegistryError::NotRegistered { name: name.to_owned() };
        let entries = self.0.read();
        let entry =
            entries.get(name).filter(|entry| entry.handle.runs()).ok_or_else(not_registered)?;
        let Some(handle) = entry.handle.as_any().downcast_ref::<WeakHandle<M>>() else {
            let (wanted, found) = (type_name::<M>(), entry.machine);
            return Err(RegistryError::OtherType { name: name.to_owned(), wanted, found });
        };
        handle.upgrade().ok_or_else(not_registered)
    }

    /// Removes a name, and returns `true` if it was in use. The replica keeps running.
    pub fn unregister(&self, name: &str) -> bool {
        let removed = self.0.write().remove(name);
        removed.is_some_and(|entry| entry.handle.runs())
    }

    /// Returns the names that are in use, in ascending order.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        let entries = self.0.read();
        entries
            .iter()
            .filter(|(_, entry)| entry.handle.runs())
            .map(|(name, _)| name.clone())
            .collect()
    }
}

impl fmt::Debug for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Registry").field(&self.names()).finish()
    }
}
