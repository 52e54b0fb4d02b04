//! A type of workflow whose state grows with its updates, and a group with latency that runs it.

use super::*;
use std::collections::HashMap;
use tokio::task::JoinHandle;
use vsr_actor::{Verdict, actors::reads::Reads};

pub(super) const MILLISECOND: Duration = Duration::from_millis(1);

#[derive(Serialize, Deserialize)]
pub(super) struct Cart;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Contents {
    pub(super) lines: Vec<String>,
    pub(super) counts: HashMap<String, u64>,
    /// Only the code writes this.
    pub(super) progress: u64,
    pub(super) is_closed: bool,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Edit {
    Line(String),
    Count(String),
    Close,
}

pub(super) fn line(text: impl ToString) -> Edit {
    Edit::Line(text.to_string())
}

impl Workflow for Cart {
    const NAME: &str = "cart";
    const RETENTION: Duration = HOUR;
    type Signal = String;
    type Output = Vec<String>;

    fn reads() -> Reads<Run<Self>> {
        Reads::new().update::<Edit>()
    }
}

impl WorkflowState for Cart {
    type State = Contents;
}

impl WorkflowUpdate<Edit> for Cart {
    const UPDATE: &str = "edit";
    /// The progress of the code.
    type Accepted = u64;
    type Refused = ();

    fn update(contents: &mut Contents, edit: Edit) -> Result<u64, ()> {
        match edit {
            _ if contents.is_closed => return Err(()),
            Edit::Line(text) => {
                assert_ne!(text, "panic");
                if text == "hang" {
                    std::thread::sleep(Duration::MAX);
                }
                contents.lines.push(text);
            }
            Edit::Count(name) => *contents.counts.entry(name).or_default() += 1,
            Edit::Close => contents.is_closed = true,
        }
        Ok(contents.progress)
    }
}

pub(super) type CartCx = WorkflowContext<Cart>;
pub(super) type Lines = Result<Vec<String>, WorkflowError>;
pub(super) type Carts = Actors<(Wallet, Run<Cart>)>;

pub(super) async fn until_closed(_: Cart, cx: CartCx) -> Lines {
    cx.wait_until(Duration::MAX, |contents| contents.is_closed).await?;
    Ok(cx.state(|contents| contents.lines.clone()))
}

/// Adds each signal as a line.
pub(super) async fn listening(cart: Cart, cx: CartCx) -> Lines {
    let listen = async {
        loop {
            let signal = cx.signal(Duration::MAX).await?;
            cx.state(|contents| contents.lines.extend(signal));
        }
    };
    tokio::select! {
        biased;
        lines = until_closed(cart, cx.clone()) => lines,
        error = listen => error,
    }
}

pub(super) struct Store {
    pub(super) system: ActorSystem,
    pub(super) cart: WorkflowRef<Cart>,
    pub(super) cluster: Cluster<Carts>,
}

impl Store {
    /// Starts the cart "key", and lets its code run for a moment.
    pub(super) async fn start<F>(code: impl Fn(Cart, CartCx) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Lines> + Send + 'static,
    {
        let cluster = Cluster::builder(3, Actors::default).seed(7).start().await.unwrap();
        std::mem::forget(cluster.rule(|_, _, _| Verdict::Delay(MILLISECOND)));
        let system = ActorSystem::new(cluster.client());
        tokio::spawn(Effects::new().workflow(code).run_in(&cluster));

        let cart = system.workflow("key");
        cart.start(Cart).await.unwrap();
        sleep(100 * MILLISECOND).await;
        Self { system, cart, cluster }
    }

    pub(super) async fn close(&self) -> Vec<String> {
        self.cart.update(Edit::Close).await.unwrap().unwrap();
        timeout(60 * SECOND, self.cart.result()).await.unwrap().unwrap().unwrap()
    }

    pub(super) async fn log_length(&self) -> u64 {
        let primary = self.cluster.primary().await.unwrap();
        self.cluster.handle(primary).unwrap().status().protocol.op.0
    }

    pub(super) async fn fail_over(&self) {
        let primary = self.cluster.primary().await.unwrap();
        self.cluster.crash(primary).await.unwrap();
        self.cluster.restart(primary).await.unwrap();
    }
}

/// Sends an update, and returns once it has reached the workflow.
pub(super) async fn send_update(
    cart: &WorkflowRef<Cart>,
    edit: Edit,
) -> JoinHandle<Result<Result<u64, ()>, ActorError>> {
    let cart = cart.clone();
    let reply = tokio::spawn(async move { cart.update(edit).await });
    sleep(50 * MILLISECOND).await;
    reply
}
