//! The group in which the ledger, the queue and the names are tested.

use crate::{
    ledger::{Account, Entry, Line},
    names::{Name, User},
    queue::{Queue, Slot},
};
use futures_util::future::join_all;
use std::{cell::Cell, time::Duration};
use tokio::time::sleep;
use vsr_server::{prelude::*, vsr_actor::LinkSpeed};

type App = Actors<(Account, Entry, Line, Name, User, Queue, Slot)>;

/// The delay of each link, which keeps several calls in flight at once.
const DELAY: Duration = Duration::from_millis(5);

pub(crate) struct Group {
    cluster: Cluster<App>,
    pub(crate) system: ActorSystem,
}

impl Group {
    pub(crate) async fn start() -> Self {
        let cluster = Cluster::in_process(3, App::default).await.unwrap();
        cluster.set_links(LinkSpeed::megabits(100).delay(DELAY));

        Self { system: ActorSystem::new(cluster.client()), cluster }
    }

    /// Runs overlapping calls, and crashes the primary once half of them have started. Returns their replies.
    pub(crate) async fn fail_over_during<T>(
        &self,
        count: u32,
        call: impl AsyncFn(u32) -> T,
    ) -> Vec<T> {
        let primary = self.cluster.primary().await.unwrap();
        let start_of = |number| DELAY / 2 * number;
        let answered = Cell::new(0);

        let calls = (0..count).map(async |number| {
            sleep(start_of(number)).await;
            let reply = call(number).await;
            answered.set(answered.get() + 1);
            reply
        });
        let crash = async {
            sleep(start_of(count / 2)).await;
            assert!((1..count / 2).contains(&answered.get()), "the crash must come amid the calls");
            self.cluster.crash(primary).await.unwrap();
        };

        let (replies, ()) = tokio::join!(join_all(calls), crash);
        self.cluster.restart(primary).await.unwrap();
        replies
    }
}
