//! The metric that shows which type of actor keeps the handlers' thread busy.

use super::*;
use vsr_test_support::Metrics;

const HANDLER_TIME: Duration = Duration::from_millis(50);

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Sleeper;

impl Actor for Sleeper {
    const NAME: &str = "sleeper";
    type Message = ();
    type Reply = ();

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, (): ()) {
        std::thread::sleep(HANDLER_TIME);
    }
}

fn time_of(recorded: &Metrics, type_name: &str) -> Duration {
    let series = recorded.series().into_iter();
    let of_type = series.filter(|((name, labels), _)| {
        name == "vsr_actor_handler_nanoseconds_total" && labels["type"] == type_name
    });
    Duration::from_nanos(of_type.map(|(_, nanoseconds)| nanoseconds).sum())
}

/// Handlers are not timed in virtual time.
#[tokio::test]
async fn the_time_of_a_handler_counts_once_and_only_for_its_type() {
    let recorded = Metrics::default();
    let _recording = metrics::set_default_local_recorder(&recorded);
    let cluster = Cluster::in_process(1, Shared::default).await.unwrap();
    let system = ActorSystem::new(cluster.client());
    tokio::spawn(Effects::new().run(cluster.handle(cluster.ids()[0]).unwrap()));

    system.actor::<Sleeper>("key").request(()).await.unwrap();
    system.until(|_| time_of(&recorded, "sleeper") >= HANDLER_TIME).await;
    let first = time_of(&recorded, "sleeper");
    assert_eq!(time_of(&recorded, "counter"), Duration::ZERO);

    system.actor::<Counter>("key").request(1).await.unwrap();
    system.until(|_| time_of(&recorded, "counter") > Duration::ZERO).await;
    assert_eq!(time_of(&recorded, "sleeper"), first);
}
