//! Code that uses deprecated names still works.
#![expect(deprecated, reason = "that is what is tested")]

use vsr_actor::{Builder, NodeNetwork, ReplicaId, ReplyTo, doc_example::Counter};

#[tokio::test(start_paused = true)]
async fn deprecated_names_still_work() {
    let id = ReplicaId(0);
    let replica =
        Builder::new(id, [id], Counter::default()).start().await.expect("a valid configuration");
    replica.submit(5, ReplyTo::Nobody).expect("there is room");
    assert_eq!(replica.client().request(2).await, Ok(7));
    assert_eq!(NodeNetwork::default().node(id).strays(), 0);
}

#[test]
fn with_inline_flushes_returns_the_result_or_the_panic_of_its_future() {
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("it needs nothing");
    let panics = std::panic::AssertUnwindSafe(|| {
        vsr_actor::with_inline_flushes(&runtime, async { panic!("on purpose") })
    });
    assert_eq!(
        std::panic::catch_unwind(panics).map_err(|it| it.downcast_ref::<&str>().copied()),
        Err::<(), _>(Some("on purpose"))
    );
    assert_eq!(vsr_actor::with_inline_flushes(&runtime, async { 7 }), 7);
}
