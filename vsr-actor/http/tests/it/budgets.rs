//! Large bodies and answers wait for room, and small ones pass them.

use super::{bank::*, *};
use futures_util::{StreamExt, future::join_all};
use std::pin::pin;
use tokio::time::Instant;

const WRITE: &str = "POST /note/write?key=large";
const READ: &str = "GET /note/state?key=large";

const LARGE_BYTES: usize = 20_000;
const ROOM_FOR_ONE: usize = 30_000;

async fn start(budget: usize) -> Bank {
    let routes = gateway().call::<Note, String>("write", |text| text).state::<Note>();
    Bank::start(routes.in_flight_bytes_max(budget)).await
}

fn large() -> String {
    json!("x".repeat(LARGE_BYTES)).to_string()
}

/// A large body whose end never comes.
fn unfinished() -> Body {
    Body::from_stream(chunked(&large()).into_data_stream().chain(stream::pending()))
}

#[tokio::test(start_paused = true)]
async fn a_large_body_waits_until_another_has_gone_and_a_small_one_does_not() {
    let bank = start(ROOM_FOR_ONE).await;
    let mut first = Box::pin(bank.ask(WRITE, unfinished()));
    assert!(timeout(SECOND, &mut first).await.is_err());

    let mut second = pin!(bank.ask(WRITE, large()));
    assert!(timeout(SECOND, &mut second).await.is_err());
    assert_eq!(timeout(SECOND, bank.ask(WRITE, r#""small""#)).await.unwrap().0, 200);

    drop(first);
    assert_eq!(timeout(SECOND, second).await.unwrap().0, 200);
}

#[tokio::test(start_paused = true)]
async fn a_body_that_finds_no_room_gets_503_and_changes_nothing() {
    let bank = start(ROOM_FOR_ONE).await;
    // It is not polled again, so it keeps its room beyond its own timeout.
    let mut first = pin!(bank.ask(WRITE, unfinished()));
    assert!(timeout(SECOND, &mut first).await.is_err());

    let began = Instant::now();
    assert_problem(bank.ask(WRITE, large()).await, 503, "unavailable");
    assert_eq!(began.elapsed().as_secs(), 10);
    assert_eq!(bank.ask(READ, "").await.1["state"], "");
}

#[tokio::test(start_paused = true)]
async fn an_unread_answer_keeps_its_room_from_large_reads_only() {
    let bank = start(ROOM_FOR_ONE).await;
    bank.ask(WRITE, large()).await;
    let unread = bank.send(READ, &[], "").await;

    assert_problem(bank.ask(READ, "").await, 503, "unavailable");
    assert_eq!(bank.ask("GET /note/state?key=small", "").await.0, 200);
    assert_eq!(bank.ask(WRITE, large()).await.0, 200);

    assert_eq!(parsed(unread).await.0, 200);
    assert_eq!(bank.ask(READ, "").await.0, 200);
}

#[tokio::test(start_paused = true)]
async fn what_exceeds_the_whole_budget_passes_alone() {
    let bank = start(LARGE_BYTES / 2).await;

    for body in [chunked(&large()), large().into()] {
        assert_eq!(bank.ask(WRITE, body).await.0, 200);
        assert_eq!(bank.ask(READ, "").await.1["state"].to_string(), large());
    }
}

#[tokio::test(start_paused = true)]
async fn an_unread_result_keeps_its_room() {
    const RESULT: &str = "GET /payout/result?key=a";

    let bank = Bank::start(gateway().workflow::<Payout>().in_flight_bytes_max(ROOM_FOR_ONE)).await;
    bank.run(Effects::new().workflow(|_: Payout, _| ready(Ok(Err(large())))));
    bank.system.workflow("a").start(Payout(1)).await.unwrap();

    let unread = bank.send(RESULT, &[], "").await;
    assert_problem(bank.ask(RESULT, "").await, 503, "unavailable");

    assert_eq!(parsed(unread).await.0, 200);
    assert_eq!(bank.ask(RESULT, "").await.0, 200);
}

#[tokio::test(start_paused = true)]
async fn long_polls_do_not_wait_for_each_other() {
    let bank = Bank::start(gateway().workflow::<Payout>()).await;
    bank.system.workflow("a").start(Payout(1)).await.unwrap();

    let polls = (0..70).map(|_| bank.ask("GET /payout/result?key=a&wait=11", ""));
    assert!(join_all(polls).await.iter().all(|(status, _)| *status == 202));
}

/// Returns its input after half a minute.
#[derive(Serialize, Deserialize, JsonSchema)]
struct Echo(String);

impl Workflow for Echo {
    const NAME: &str = "echo";
    type Signal = ();
    type Output = String;
}

#[tokio::test(start_paused = true)]
async fn a_start_that_waits_frees_the_room_of_its_body_and_needs_room_for_its_output() {
    let cluster = Cluster::in_process(1, Actors::<Run<Echo>>::default).await.unwrap();
    let echo =
        async |Echo(text), cx: WorkflowContext<Echo>| cx.sleep(30 * SECOND).await.map(|()| text);
    tokio::spawn(Effects::new().workflow(echo).run_in(&cluster));

    let gateway = Gateway::new("test").workflow::<Echo>().in_flight_bytes_max(ROOM_FOR_ONE);
    let router = gateway.router(ActorSystem::new(cluster.client()), |_| ready(Ok(String::new())));
    let router = Router::new().nest("/api", router);
    let start = async |key: u8| {
        send(&router, &format!("POST /echo/start?key={key}&wait=50"), &[], large().into()).await
    };

    // The first answer keeps its room, because its body is not read.
    let unread = join_all([1, 2].map(start)).await;
    let mut statuses = Vec::from_iter(unread.iter().map(|response| response.status().as_u16()));
    statuses.sort_unstable();
    assert_eq!(statuses, [200, 202]);
}
