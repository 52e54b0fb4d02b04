//! A bank that logs in every kind of code that an application can have.
#![allow(missing_debug_implementations, reason = "no test prints these types")]

use std::time::Duration;
use tokio::time::sleep;
use tracing::{Instrument, info, info_span};
use vsr_actor::actors::{
    prelude::*,
    workflows::{
        Run, Workflow, WorkflowContext, WorkflowError,
        saga::{Aborted, Saga, step},
    },
};

pub const SECOND: Duration = Duration::from_secs(1);
pub const MINUTE: Duration = Duration::from_secs(60);

/// It is in messages, results and errors, and must be in no span.
pub const SECRET: &str = "card-4242";

pub type Types = (Account, Run<Payment>);

pub fn effects() -> Effects {
    Effects::new().on(mail).workflow(payment)
}

#[derive(Default, Serialize, Deserialize)]
pub struct Account {
    cents: i64,
}

#[vsr_actor::actor(name = "account")]
impl Account {
    #[message]
    pub fn add(&mut self, cents: i64) {
        self.cents += cents;
    }

    #[message]
    pub fn note(&mut self, text: String) {
        info!("noted {text}");
    }

    #[message]
    pub fn crash(&mut self) {
        panic!("{SECRET}");
    }

    #[message]
    pub fn refuse(&mut self, reason: String) -> Result<(), String> {
        Err(reason)
    }

    #[message]
    pub fn refuse_unheard(&mut self, cx: &mut ActorContext<Self>, reason: String) {
        cx.send::<Self>("bob", Refuse { reason }.into());
    }

    /// Notes a text at another account, and is rolled back.
    #[transaction]
    pub fn visit(
        &mut self,
        tx: &mut Transaction<Self>,
        other: String,
        text: String,
    ) -> Result<(), String> {
        tx.invoke(other, Note { text });
        info!("visited");
        Err(SECRET.into())
    }

    #[message]
    pub fn notify(&mut self, cx: &mut ActorContext<Self>) {
        cx.effect(Mail);
    }

    #[message]
    pub fn notify_later(&mut self, cx: &mut ActorContext<Self>, timer: String) {
        cx.set_timer(timer, MINUTE, Notify.into());
    }

    #[query]
    pub fn balance(&self) -> i64 {
        info_span!("summing").in_scope(|| info!("queried"));
        self.cents
    }
}

#[derive(Serialize, Deserialize)]
struct Mail;

impl Effect for Mail {
    const NAME: &str = "mail";
    type Actor = Account;
    type Output = ();

    fn into_message(self, _: Result<(), GaveUp>) -> Option<AccountMessage> {
        Some(Add { cents: -1 }.into())
    }
}

async fn mail(_: Mail, attempt: Attempt) -> Result<(), EffectError> {
    call_provider("mail", attempt, 2).await
}

/// Takes a second, and fails before the attempt with this number.
pub async fn call_provider(
    path: &str,
    attempt: Attempt,
    succeeds_at: u32,
) -> Result<(), EffectError> {
    sleep(SECOND).await;
    info!(
        sent = attempt.key,
        traceparent = attempt.trace.map(|trace| trace.to_string()),
        "called {path}"
    );
    if attempt.number < succeeds_at { Err(SECRET.into()) } else { Ok(()) }
}

/// Charges a card, waits for a signal, and then refunds the charge.
#[derive(Serialize, Deserialize)]
pub struct Payment {
    pub card: String,
}

impl Workflow for Payment {
    const NAME: &str = "payment";
    type Signal = ();
    type Output = ();
}

async fn payment(payment: Payment, cx: WorkflowContext<Payment>) -> Result<(), WorkflowError> {
    cx.saga(payment, charge_and_refund).await
}

async fn charge_and_refund(payment: Payment, mut cx: Saga<Payment>) -> Result<(), Aborted> {
    info!("began");
    let charge = step("charge", payment.card, |_, attempt| call_provider("charge", attempt, 2));
    let refund = step("refund", (), |(), attempt| call_provider("refund", attempt, 1));
    async { cx.undoable(charge, |()| refund).await }.instrument(info_span!("paying")).await?;
    info!("charged");

    cx.signal(60 * MINUTE).await?;
    info!("signalled");
    cx.abort(SECRET)
}
