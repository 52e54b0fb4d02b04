//! One customer's hanging attempts do not hold up those of another.

use super::*;
use std::future::pending;
use vsr_actor::actors::{
    EffectConfig,
    workflows::{Workflow, WorkflowContext},
};

/// Both a workflow and an effect, for this customer.
#[derive(Serialize, Deserialize)]
pub(super) struct Webhook(String);

impl Webhook {
    async fn deliver(customer: String) -> Result<(), EffectError> {
        if customer == "slow" { pending().await } else { Ok(()) }
    }
}

impl Workflow for Webhook {
    const NAME: &str = "webhook";
    type Signal = ();
    type Output = ();

    fn fairness_key(&self) -> Option<String> {
        Some(self.0.clone())
    }
}

impl Effect for Webhook {
    const NAME: &str = "webhook";
    type Actor = Order;
    type Output = ();

    fn fairness_key(&self) -> Option<String> {
        Some(self.0.clone())
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Order;

impl Actor for Order {
    const NAME: &str = "order";
    type Message = Webhook;
    type Reply = ();

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, webhook: Webhook) {
        cx.effect(webhook);
    }
}

#[tokio::test(start_paused = true)]
async fn a_step_starts_within_a_second_beside_a_thousand_that_hang() {
    let cluster = Cluster::in_process(1, Shared::default).await.unwrap();
    let code = async |Webhook(customer), cx: WorkflowContext<Webhook>| {
        cx.step("deliver", move |_| Webhook::deliver(customer)).await
    };
    tokio::spawn(
        Effects::new()
            .workflow(code)
            .step_config::<Webhook>("deliver", EffectConfig::new().concurrency(5))
            .run_in(&cluster),
    );
    let system = ActorSystem::new(cluster.client());
    for key in 0..1000 {
        system.workflow(key.to_string()).start(Webhook("slow".into())).await.unwrap();
    }

    // That covers a timeout of the hanging attempts.
    for round in 0..8 {
        sleep(5 * SECOND).await;
        let other = system.workflow(format!("other-{round}"));
        other.start(Webhook("quick".into())).await.unwrap();
        assert_eq!(timeout(SECOND, other.result()).await, Ok(Ok(Ok(()))));
    }
}

#[tokio::test(start_paused = true)]
async fn effects_keep_their_customers_through_a_snapshot() {
    let cluster = Cluster::builder(3, Shared::default).config(config()).start().await.unwrap();
    let system = ActorSystem::new(cluster.client());
    for key in 0..=300 {
        let customer = if key < 300 { "slow" } else { "quick" };
        system.actor::<Order>(key.to_string()).request(Webhook(customer.into())).await.unwrap();
    }
    for id in cluster.ids() {
        cluster.crash(*id).await.unwrap();
        cluster.restart(*id).await.unwrap();
        sleep(10 * SECOND).await;
    }

    tokio::spawn(
        Effects::new().on(|Webhook(customer), _| Webhook::deliver(customer)).run_in(&cluster),
    );
    sleep(SECOND).await;
    assert_eq!(system.stats().await.unwrap().pending_effects, 300);
}
