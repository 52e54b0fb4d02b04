//! Counts the requests that three replicas with the usual settings make to a store, which bills each of them.

use super::{
    ArchivedGroup, Instruction, MINUTE, Requests, SECOND, Settings, Shop, Subject, Wallet,
};
use std::time::Duration;
use tokio::time::{interval, sleep};
use vsr_actor::actors::ActorSystem;

/// A number of calls at even intervals.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    pub(crate) time: Duration,
    pub(crate) calls: u32,
}

impl Load {
    /// Leaves out the requests of the founding.
    pub(crate) async fn requests<S: Subject>(
        self,
        group: &ArchivedGroup<S>,
        call: impl AsyncFn(u64),
    ) -> Requests {
        sleep(5 * MINUTE).await;
        group.bucket.take_requests();

        let mut ticks = interval(self.time / self.calls);
        ticks.tick().await;
        for number in 0..self.calls {
            call(number.into()).await;
            ticks.tick().await;
        }

        let requests = group.bucket.take_requests();
        println!("{self:?}: {requests:?}");
        requests
    }

    /// Each call has an effect, which waits for the archive.
    pub(crate) async fn requests_with_held_effects(self) -> Requests {
        let mut settings = Settings::default();
        settings.writer.holds_effects = true;
        let group = ArchivedGroup::<Shop>::found(settings).await;
        let system = ActorSystem::new(group.primary().await.client());

        // The receiver fails no attempt of a wallet whose key ends with a dot.
        let wallet = |number| system.actor::<Wallet>(format!("{number}."));
        let mail = async |number| wallet(number).request(Instruction::Mail(number)).await.unwrap();
        let requests = self.requests(&group, mail).await;

        sleep(SECOND).await;
        assert_eq!(group.receiver.arrivals().len(), self.calls as usize);
        requests
    }
}

impl Requests {
    /// Only a base, a proof or a pruning reads and deletes.
    #[track_caller]
    pub(crate) fn assert_at_most(self, puts: u64, lists: u64) {
        assert!(self.puts <= puts && self.lists <= lists, "{self:?}");
        assert_eq!((self.gets, self.deletes), (0, 0));
    }
}
