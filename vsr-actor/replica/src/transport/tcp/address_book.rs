//! Address books, which map replica ids to socket addresses.

use async_trait::async_trait;
use std::{
    collections::BTreeMap,
    fmt, io,
    net::{SocketAddr, ToSocketAddrs},
    sync::Arc,
    thread,
};
use tokio::sync::{Mutex, oneshot};
use vsr_core::ReplicaId;

/// Looks up the current addresses of a replica. It is called before each attempt to connect, so replicas can
/// move.
///
/// ```
/// use std::{net::SocketAddr, sync::Mutex};
/// use vsr_replica::{AddressBook, AddressError, ReplicaId};
///
/// /// A registry that another task keeps up to date.
/// #[derive(Default)]
/// struct Registry(Mutex<std::collections::BTreeMap<ReplicaId, SocketAddr>>);
///
/// #[async_trait::async_trait]
/// impl AddressBook for Registry {
///     async fn address(&self, id: ReplicaId) -> Result<Vec<SocketAddr>, AddressError> {
///         let known = self.0.lock().unwrap().get(&id).copied();
///         known.map(|address| vec![address]).ok_or(AddressError::Unknown { id })
///     }
/// }
/// ```
#[async_trait]
pub trait AddressBook: Send + Sync + 'static {
    /// Returns the addresses of a replica, which are tried in order. The future is dropped if it takes longer
    /// than [`dial_timeout`](crate::TcpConfig::dial_timeout).
    ///
    /// # Errors
    /// Fails if no address is known. The transport reports the error, and calls this again at its next
    /// attempt.
    async fn address(&self, id: ReplicaId) -> Result<Vec<SocketAddr>, AddressError>;
}

#[async_trait]
impl<T: AddressBook + ?Sized> AddressBook for Arc<T> {
    async fn address(&self, id: ReplicaId) -> Result<Vec<SocketAddr>, AddressError> {
        (**self).address(id).await
    }
}

/// An error from looking up a replica's address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AddressError {
    /// The replica is not in the address book.
    #[error("{id} is not in the address book")]
    Unknown {
        /// The replica that was looked up.
        id: ReplicaId,
    },
    /// The book could not be read, or a name could not be resolved.
    #[error("cannot look up the address of {id}: {reason}")]
    Failed {
        /// The replica that was looked up.
        id: ReplicaId,
        /// The cause.
        reason: String,
    },
}

impl AddressError {
    /// Creates an [`AddressError::Failed`].
    pub fn failed(id: ReplicaId, reason: impl Into<String>) -> Self {
        Self::Failed { id, reason: reason.into() }
    }
}

/// An address book with fixed addresses.
#[derive(Clone, Debug)]
pub struct StaticAddresses(BTreeMap<ReplicaId, Vec<SocketAddr>>);

impl StaticAddresses {
    /// Creates an address book from pairs of id and address. Repeat an id to give it several addresses.
    pub fn new(addresses: impl IntoIterator<Item = (ReplicaId, SocketAddr)>) -> Self {
        let mut book: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (id, address) in addresses {
            book.entry(id).or_default().push(address);
        }
        Self(book)
    }
}

#[async_trait]
impl AddressBook for StaticAddresses {
    async fn address(&self, id: ReplicaId) -> Result<Vec<SocketAddr>, AddressError> {
        self.0.get(&id).cloned().ok_or(AddressError::Unknown { id })
    }
}

/// An address book of host names with ports, for replicas whose IP addresses change.
///
/// The system resolver resolves a name again before each attempt to connect. It runs on a separate thread, so
/// a resolver that hangs delays neither other peers nor the shutdown of the runtime.
///
/// ```
/// use vsr_replica::{AddressBook, DnsAddresses, ReplicaId};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), vsr_replica::AddressError> {
/// let names = DnsAddresses::new([(ReplicaId(0), "localhost:7400"), (ReplicaId(1), "[::1]:7401")]);
/// assert!(names.address(ReplicaId(0)).await?.iter().all(|address| address.port() == 7400));
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct DnsAddresses {
    names: Arc<BTreeMap<ReplicaId, Name>>,
    resolve: Resolve,
}

// A panic cannot leave a name half updated, and programs may rely on these traits.
impl std::panic::UnwindSafe for DnsAddresses {}
impl std::panic::RefUnwindSafe for DnsAddresses {}

type Resolve = fn(&str) -> io::Result<Vec<SocketAddr>>;

struct Name {
    text: String,
    /// The lookup in flight. Later callers wait for the same one, so a hanging resolver uses at most one
    /// thread per name.
    asked: Mutex<Option<oneshot::Receiver<io::Result<Vec<SocketAddr>>>>>,
}

impl DnsAddresses {
    /// Creates an address book from pairs of id and `host:port`.
    pub fn new<T: Into<String>>(names: impl IntoIterator<Item = (ReplicaId, T)>) -> Self {
        let name = |text: T| Name { text: text.into(), asked: Mutex::default() };
        Self {
            names: Arc::new(names.into_iter().map(|(id, text)| (id, name(text))).collect()),
            resolve: |name| Ok(name.to_socket_addrs()?.collect()),
        }
    }
}

impl Name {
    /// Resolves the name. Cancel-safe: the next caller receives the result.
    async fn resolved(&self, resolve: Resolve) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = self.text.parse() {
            return Ok(vec![address]);
        }
        let mut asked = self.asked.lock().await;
        let answer = match &mut *asked {
            Some(answer) => answer,
            none => {
                let ((tell, answer), text) = (oneshot::channel(), self.text.clone());
                // Not `spawn_blocking`, because a runtime waits for its blocking threads when it shuts down.
                thread::Builder::new()
                    .name("vsr-resolver".to_owned())
                    .spawn(move || drop(tell.send(resolve(&text))))?;
                none.insert(answer)
            }
        };
        let found = answer.await;
        *asked = None;
        found.unwrap_or_else(|_| Err(io::Error::other("the resolver panicked")))
    }
}

impl fmt::Debug for DnsAddresses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.names.iter().map(|(id, name)| (id, &name.text))).finish()
    }
}

#[async_trait]
impl AddressBook for DnsAddresses {
    async fn address(&self, id: ReplicaId) -> Result<Vec<SocketAddr>, AddressError> {
        let name = self.names.get(&id).ok_or(AddressError::Unknown { id })?;
        let told = |error: io::Error| AddressError::failed(id, format!("{:?}: {error}", name.text));
        let found = name.resolved(self.resolve).await.map_err(told)?;
        if found.is_empty() {
            return Err(AddressError::failed(
                id,
                format!("{:?} resolves to no address", name.text),
            ));
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        sync::{
            atomic::{AtomicUsize, Ordering},
            mpsc,
        },
        time::Duration,
    };
    use tokio::{runtime, time::timeout};

    static ASKED: AtomicUsize = AtomicUsize::new(0);

    /// Answers for one name when it is unparked, and for no other.
    fn slow(name: &str) -> io::Result<Vec<SocketAddr>> {
        ASKED.fetch_add(1, Ordering::SeqCst);
        while !name.starts_with("slow") || ASKED.load(Ordering::SeqCst) < 2 {
            thread::park_timeout(Duration::from_millis(1));
        }
        Ok(vec![([127, 0, 0, 1], 9).into()])
    }

    #[test]
    fn a_silent_resolver_is_asked_once_and_keeps_no_runtime() {
        let (tell, ended) = mpsc::channel();
        thread::spawn(move || {
            let runtime =
                runtime::Builder::new_current_thread().enable_time().build().expect("a thread");
            runtime.block_on(async {
                let names = [(ReplicaId(1), "slow:9"), (ReplicaId(2), "silent:9")];
                let book = DnsAddresses { resolve: slow, ..DnsAddresses::new(names) };
                let asked = |id| timeout(Duration::ZERO, book.address(ReplicaId(id)));
                for _ in 0..3 {
                    asked(1).await.expect_err("it does not answer yet");
                }
                asked(2).await.expect_err("it does not answer");
                assert_eq!(book.address(ReplicaId(1)).await, Ok(vec![([127, 0, 0, 1], 9).into()]));
                assert_eq!(ASKED.load(Ordering::SeqCst), 2, "once for each name");
            });
            drop(runtime);
            tell.send(()).expect("the test waits for it");
        });
        ended
            .recv_timeout(Duration::from_secs(30))
            .expect("the runtime does not wait for the resolver");
    }

    #[test]
    fn a_book_may_be_used_where_panics_are_caught() {
        let book = DnsAddresses::new([(ReplicaId(1), "one:9")]);
        assert!(std::panic::catch_unwind(|| format!("{book:?}")).is_ok());
        assert!(std::panic::catch_unwind(move || drop(book)).is_ok());
    }

    #[tokio::test]
    async fn the_error_for_a_replica_missing_from_the_address_book_names_its_id() {
        let book = StaticAddresses::new([(ReplicaId(0), ([127, 0, 0, 1], 1).into())]);
        assert_eq!(book.address(ReplicaId(0)).await, Ok(vec![([127, 0, 0, 1], 1).into()]));
        assert_eq!(
            book.address(ReplicaId(7)).await,
            Err(AddressError::Unknown { id: ReplicaId(7) })
        );
    }

    #[tokio::test]
    async fn the_error_for_an_invalid_address_names_the_replica_and_the_address() {
        let book = DnsAddresses::new([(ReplicaId(1), "no port"), (ReplicaId(2), "127.0.0.1:9")]);
        assert_eq!(book.address(ReplicaId(2)).await, Ok(vec![([127, 0, 0, 1], 9).into()]));
        let told = book.address(ReplicaId(1)).await.expect_err("it has no port").to_string();
        assert!(told.starts_with("cannot look up the address of R1: \"no port\": "), "{told}");
        assert_eq!(
            book.address(ReplicaId(7)).await,
            Err(AddressError::Unknown { id: ReplicaId(7) })
        );
    }
}
