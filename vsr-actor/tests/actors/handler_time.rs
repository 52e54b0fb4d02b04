//! The metric that shows which type of actor keeps the handlers' thread busy.

use super::*;
use metrics::{Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use std::{
    collections::BTreeMap,
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
};

const HANDLER_TIME: Duration = Duration::from_millis(50);

#[derive(Default, Serialize, Deserialize)]
struct Sleeper;

impl Actor for Sleeper {
    const NAME: &str = "sleeper";
    type Message = ();
    type Reply = ();

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, (): ()) {
        std::thread::sleep(HANDLER_TIME);
    }
}

#[derive(Default)]
struct TimesByType(Mutex<BTreeMap<String, Arc<AtomicU64>>>);

impl TimesByType {
    fn counter(&self, type_name: &str) -> Arc<AtomicU64> {
        self.0.lock().unwrap().entry(type_name.into()).or_default().clone()
    }

    fn of(&self, type_name: &str) -> Duration {
        Duration::from_nanos(self.counter(type_name).load(SeqCst))
    }
}

impl Recorder for TimesByType {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> metrics::Counter {
        if key.name() != "vsr_actor_handler_nanoseconds_total" {
            return metrics::Counter::noop();
        }
        let label = key.labels().find(|label| label.key() == "type").unwrap();
        metrics::Counter::from_arc(self.counter(label.value()))
    }

    fn register_gauge(&self, _: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::noop()
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}

/// Handlers are not timed in virtual time.
#[tokio::test]
async fn the_time_of_a_handler_counts_once_and_only_for_its_type() {
    let times = TimesByType::default();
    let _recording = metrics::set_default_local_recorder(&times);
    let cluster = Cluster::in_process(1, Actors::<(Sleeper, Counter)>::default).await.unwrap();
    let system = ActorSystem::new(cluster.client());
    tokio::spawn(Effects::new().run(cluster.handle(cluster.ids()[0]).unwrap()));

    system.actor::<Sleeper>("key").request(()).await.unwrap();
    system.until(|_| times.of("sleeper") >= HANDLER_TIME).await;
    let first = times.of("sleeper");
    assert_eq!(times.of("counter"), Duration::ZERO);

    system.actor::<Counter>("key").request(1).await.unwrap();
    system.until(|_| times.of("counter") > Duration::ZERO).await;
    assert_eq!(times.of("sleeper"), first);
}
