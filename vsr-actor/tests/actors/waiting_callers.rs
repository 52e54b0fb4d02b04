//! Callers that wait: many that give up, and those on a thread without a runtime.

use super::{common::block_on, *};
use futures_util::future::join_all;
use vsr_actor::{ClientPort, RemoteClient};

#[tokio::test(start_paused = true)]
async fn reads_work_after_many_long_polls_have_timed_out() {
    let (cluster, _) = start().await;
    let replica = cluster.handle(cluster.primary().await.unwrap()).unwrap();
    let client = RemoteClient::<Machine>::over([replica.id()], move |_| {
        let (ours, theirs) = tokio::io::duplex(1 << 16);
        tokio::spawn(ClientPort::new(&replica).serve(theirs));
        async { Ok(ours) }
    });
    let client = client.await.unwrap();

    // Each poll has a system of its own, so they share only the connection.
    let lobby = || ActorSystem::remote(client.clone()).probe("lobby");
    let poll = async || lobby().wait_until(|lobby| lobby.notes.len() > 1).await.unwrap().notes;
    lobby().request(vec![Note(1)]).await.unwrap();
    for _ in 0..22 {
        let polls = join_all((0..100).map(|_| timeout(SECOND, poll()))).await;
        assert!(polls.iter().all(Result::is_err));
    }
    assert_eq!(lobby().state().await.unwrap().0.notes, [1]);

    let post = async {
        sleep(5 * SECOND).await;
        lobby().request(vec![Note(2)]).await.unwrap();
    };
    let (first, second, ()) = tokio::join!(poll(), poll(), post);
    assert_eq!([first, second], [[1, 2], [1, 2]]);
}

#[test]
fn waits_and_feeds_work_on_a_thread_without_a_runtime() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (_cluster, system) = runtime.block_on(start());

    block_on(system.run("ada", [Publish(1)]));
    let mut feed = system.feed::<Probe>(block_on(system.position()).unwrap().into());
    block_on(system.run("ada", [timer("later", 100, [Note(1), Publish(7)])]));
    let follow = async { while feed.next().await.unwrap().items.is_empty() {} };
    let ada = system.probe("ada");
    let (waited, ()) =
        block_on(async { tokio::join!(ada.wait_until(|ada| ada.notes == [1]), follow) });
    assert_eq!(waited.unwrap().notes, [1]);
}
