//! Limits how many handshakes the clients of one runtime have with one address.
//!
//! If thousands of handshakes shared the processors, all would time out together, and so would their retries. Each
//! address has its own turns, so one that hangs holds up no other. So has each runtime, because an idle one never ends
//! its handshakes.

use super::directory::Address;
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    sync::{Arc, LazyLock, Weak},
};
use tokio::{
    runtime,
    sync::{OwnedSemaphorePermit, Semaphore},
};

const TURNS: usize = 256;

type Route = (runtime::Id, String);

/// The turns of the routes on which a handshake is in progress.
static BY_ROUTE: LazyLock<Mutex<HashMap<Route, Weak<Semaphore>>>> = LazyLock::new(Mutex::default);

/// Dropping it lets the next handshake begin.
pub(super) struct Turn {
    _permit: Option<OwnedSemaphorePermit>,
}

/// Waits until a handshake may begin.
pub(super) async fn take_turn(address: &Address) -> Turn {
    // The ids of a custom transport do not tell whether two clients mean the same server.
    let Address::Tcp(address) = address else { return Turn { _permit: None } };

    let route = (runtime::Handle::current().id(), address.clone());
    Turn { _permit: turns_of(route).acquire_owned().await.ok() }
}

fn turns_of(route: Route) -> Arc<Semaphore> {
    let mut by_route = BY_ROUTE.lock();
    if let Some(turns) = by_route.get(&route).and_then(Weak::upgrade) {
        return turns;
    }

    let turns = Arc::new(Semaphore::new(TURNS));
    by_route.retain(|_, turns| turns.strong_count() > 0);
    by_route.insert(route, Arc::downgrade(&turns));
    turns
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::time::timeout;

    async fn take_all(address: &Address) -> Vec<Turn> {
        let mut taken = Vec::new();
        for _ in 0..TURNS {
            taken.push(take_turn(address).await);
        }
        taken
    }

    async fn has_turn(address: &Address) -> bool {
        timeout(Duration::from_secs(60), take_turn(address)).await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn a_handshake_waits_until_another_with_its_address_has_ended() {
        let busy = Address::Tcp("busy:1".into());
        let mut taken = take_all(&busy).await;
        assert!(!has_turn(&busy).await);

        taken.pop();
        assert!(has_turn(&busy).await);
    }

    #[tokio::test(start_paused = true)]
    async fn an_address_that_hangs_holds_up_no_other() {
        let _taken = take_all(&Address::Tcp("hanging:1".into())).await;
        assert!(has_turn(&Address::Tcp("hanging:2".into())).await);
    }

    #[test]
    fn an_idle_runtime_holds_up_no_other() {
        let address = Address::Tcp("shared:1".into());
        let runtime =
            || runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        let idle = runtime().unwrap();
        let _taken = idle.block_on(take_all(&address));

        assert!(runtime().unwrap().block_on(has_turn(&address)));
    }

    #[tokio::test(start_paused = true)]
    async fn clients_with_custom_transports_do_not_wait_for_each_other() {
        let replica = Address::Custom(vsr_core::ReplicaId(0));
        let _taken = take_all(&replica).await;
        assert!(has_turn(&replica).await);
    }
}
