//! How many requests the handlers put into one log entry.

use super::*;
use futures_util::future::join_all;
use std::time::{Instant, SystemTime};
use vsr_test_support::Wait;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Spinner;

impl Actor for Spinner {
    const NAME: &str = "spinner";
    type Message = ();
    type Reply = SystemTime;

    /// Each call uses up the time of a short batch.
    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, (): ()) -> SystemTime {
        let began = Instant::now();
        while began.elapsed() < Duration::from_millis(1) {
            std::hint::spin_loop();
        }
        cx.now()
    }
}

/// Batches have no limit in virtual time. On a busy machine they may be shorter, but never longer.
#[tokio::test]
async fn slow_handlers_share_an_entry_while_requests_wait_but_not_for_long() {
    let cluster = Cluster::in_process(1, Shared::default).await.unwrap();
    let spinner = ActorSystem::new(cluster.client()).actor::<Spinner>("key");

    let has_shared_an_entry = async || {
        let replies = join_all((0..60).map(|_| spinner.request(()))).await;
        let times = Vec::from_iter(replies.into_iter().map(Result::unwrap));

        // The times of the requests of one batch are consecutive nanoseconds.
        let batches = times.chunk_by(|one, next| *one + Duration::from_nanos(1) == *next);
        let longest = batches.map(<[_]>::len).max().unwrap();
        assert!(longest <= 4, "a batch has lasted {longest} ms");
        longest > 1
    };
    Wait::every(Duration::from_millis(1)).until("calls share an entry", has_shared_an_entry).await;
}
