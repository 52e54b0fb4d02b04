//! A request that waits is answered before a proxy or a shutdown cuts it off.

use super::{bank::*, *};
use axum::Extension;
use futures_util::future::join;
use std::pin::pin;
use tokio::{sync::watch, time::Instant};
use vsr_gateway::Shutdown;

#[tokio::test(start_paused = true)]
async fn the_longest_poll_ends_after_55_seconds() {
    let site = Site::start().await;
    site.ask("POST /review/start?key=a", "1").await;

    for (wanted, seconds) in [(5, 5), (60, 55)] {
        let began = Instant::now();
        let (status, _) = site.ask(&format!("GET /review/result?key=a&wait={wanted}"), "").await;
        assert_eq!((status, began.elapsed().as_secs()), (202, seconds));
    }
}

#[tokio::test(start_paused = true)]
async fn requests_that_still_wait_two_seconds_into_a_shutdown_get_503() {
    let mut bank = Bank::start(gateway().call::<Wallet, ()>("tip", |()| 1).state::<Wallet>()).await;
    let (stop, is_stopping) = watch::channel(false);
    bank.router = bank.router.layer(Extension(Shutdown::new(is_stopping)));

    bank.stall_backups().await;
    let mut requests =
        pin!(join(bank.ask("POST /wallet/tip?key=a", ""), bank.ask("GET /wallet/state?key=a", "")));
    assert!(timeout(3 * SECOND, &mut requests).await.is_err());

    stop.send_replace(true);
    let began = Instant::now();
    let (call, read) = requests.await;

    assert_eq!(began.elapsed().as_secs(), 2);
    assert_problem(call, 503, "outcome-unknown");
    assert_problem(read, 503, "unavailable");
}

#[tokio::test(start_paused = true)]
async fn a_start_that_waits_returns_the_output_or_the_error() {
    let site = Site::start().await;
    let start_and = async |key: &str, action: &str, body: &'static str| {
        let act = async {
            tokio::time::sleep(SECOND).await;
            site.ask(&format!("POST /review/{action}?key={key}"), body).await
        };
        join(site.ask(&format!("POST /review/start?key={key}&wait=9"), "1"), act).await.0
    };

    assert_eq!(
        start_and("a", "signal", "true").await,
        (200, json!({ "changed": true, "output": true }))
    );
    assert_eq!(
        site.ask("POST /review/start?key=a&wait=9", "1").await,
        (200, json!({ "changed": false, "output": true }))
    );
    assert_eq!(site.ask("POST /review/start?key=a", "1").await, (200, json!({ "changed": false })));
    assert_problem(site.ask("POST /review/start?key=a&wait=9", "2").await, 422, "key-reused");
    assert_problem(start_and("b", "cancel", "").await, 409, "cancelled");
}

#[tokio::test(start_paused = true)]
async fn a_start_gets_202_when_its_wait_is_over_or_the_server_stops() {
    let mut site = Site::start().await;
    let (stop, is_stopping) = watch::channel(false);
    site.router = site.router.layer(Extension(Shutdown::new(is_stopping)));
    let running = (202, json!({ "changed": true }));

    let began = Instant::now();
    assert_eq!(site.ask("POST /review/start?key=a&wait=60", "1").await, running);
    assert_eq!(began.elapsed().as_secs(), 55);

    stop.send_replace(true);
    assert_eq!(site.ask("POST /review/start?key=b&wait=60", "1").await, running);
    assert_eq!(began.elapsed().as_secs(), 55);
}

#[tokio::test(start_paused = true)]
async fn a_slow_start_counts_towards_its_wait_and_is_not_cut_short() {
    let site = Site::start().await;
    let seconds_with_an_outage = async |wait: u64| {
        site.cluster.ids().iter().for_each(|id| site.cluster.isolate(*id).unwrap());
        let heal = async {
            tokio::time::sleep(6 * SECOND).await;
            site.cluster.heal();
        };

        let began = Instant::now();
        let request = format!("POST /review/start?key={wait}&wait={wait}");
        let answer = async { (site.ask(&request, "1").await.0, began.elapsed().as_secs()) };
        join(answer, heal).await.0
    };

    assert_eq!(seconds_with_an_outage(55).await, (202, 55));
    assert!(matches!(seconds_with_an_outage(1).await, (202, 6..10)));
}

#[tokio::test(start_paused = true)]
async fn a_start_waits_only_for_a_caller_who_may_read_the_result() {
    let mut site = Site::start().await;
    let system = ActorSystem::new(site.cluster.client());
    let gateway = Gateway::new("test").workflow::<Review>();
    let only_starts = |access: Access| {
        let name = (access.route == "review/start").then(String::new);
        ready(name.ok_or(Problem::forbidden("you may only start it")))
    };

    for router in [
        gateway.router(system.clone(), only_starts),
        gateway.without("review/result").router(system.clone(), |_| ready(Ok(String::new()))),
    ] {
        site.router = Router::new().nest("/api", router);
        assert_problem(site.ask("POST /review/start?key=a&wait=1", "1").await, 403, "forbidden");
        assert_eq!(system.workflow::<Review>("a").status().await, Ok(None));
        assert_eq!(site.ask("POST /review/start?key=b", "1").await.0, 200);
    }
}

#[tokio::test(start_paused = true)]
async fn the_repeat_of_a_start_gets_410_once_its_workflow_is_deleted() {
    let site = Site::start().await;
    let start = async || {
        let headers = [("idempotency-key", "once")];
        parsed(site.send("POST /review/start?key=a&wait=1", &headers, "1").await).await
    };
    assert_eq!(start().await.0, 202);

    ActorSystem::new(site.cluster.client()).delete_workflow("review", "a").await.unwrap();
    let (status, problem) = start().await;
    assert!(
        status == 410 && problem["message"].to_string().contains("no longer stored"),
        "{problem}"
    );
}
