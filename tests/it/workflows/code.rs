//! Runs a drawn program as a user would have written it, with the real combinators.
#![expect(deprecated, reason = "workflows with undo actions must keep working")]

use crate::{
    bank::{Bank, Booking, Instruction, Ledger, Refusal},
    program::{Node, Payment, Program, Style, Undo, Via},
    wishes::Wish,
};
use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream};
use std::{
    sync::{
        Arc, LazyLock,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};
use vsr_actor::actors::{prelude::*, reads::Reads, workflows::*};

pub(crate) const TOO_SLOW: &str = "too slow";

/// Entangled programs list their payments among the wishes, from this number on.
const FIRST_DEBT: u64 = 100;

static STEP_NAMES: LazyLock<Vec<String>> =
    LazyLock::new(|| (0..100).map(|item| format!("charge {item}")).collect());

#[derive(Serialize, Deserialize)]
pub(crate) enum Job {
    /// The index of a program.
    Order(usize),
    Payment(Payment),
    Truck,
}

impl Workflow for Job {
    const NAME: &str = "job";
    type Signal = ();
    /// The number of signals that it has read.
    type Output = u64;

    fn reads() -> Reads<Run<Self>> {
        Reads::new().update::<Wish>()
    }
}

type Cx = WorkflowContext<Job>;
type Done = Result<(), WorkflowError>;

pub(crate) fn effects(programs: &Arc<[Program]>, release: usize, bank: &Bank) -> Effects {
    Effects::new().workflow(function(programs.clone(), release, bank.clone()))
}

pub(crate) fn function(
    programs: Arc<[Program]>,
    release: usize,
    bank: Bank,
) -> impl Fn(Job, Cx) -> BoxFuture<'static, Result<u64, WorkflowError>> {
    move |job, cx| {
        let code =
            Code { cx, bank: bank.clone(), style: programs[0].style, signals: AtomicU64::new(0) };
        code.job(job, programs.clone(), release).boxed()
    }
}

struct Code {
    cx: Cx,
    bank: Bank,
    style: Style,
    signals: AtomicU64,
}

impl Code {
    async fn job(
        self,
        job: Job,
        programs: Arc<[Program]>,
        release: usize,
    ) -> Result<u64, WorkflowError> {
        match job {
            Job::Truck => self.sleep(12).await?,
            Job::Payment(payment) => {
                self.pay(Payment { via: Via::Step, undo: Undo::Before, ..payment }).await?
            }
            Job::Order(index) => {
                self.file_wishes_on_failure();
                self.in_turn(&programs[index].releases[release]).await?;
                if self.style.is_steered() {
                    close_wishes(&self.cx, &self.bank).await?;
                }
                if programs[index].tips {
                    drop(self.cx.send::<Ledger>(self.cx.key(), Instruction::Tip));
                }
            }
        }
        Ok(self.signals.into_inner())
    }

    async fn in_turn(&self, nodes: &[Node]) -> Done {
        for node in nodes {
            self.run(node).await?;
        }
        Ok(())
    }

    fn run<'a>(&'a self, node: &'a Node) -> BoxFuture<'a, Done> {
        Box::pin(async move {
            match node {
                Node::Pay(payment) => self.pay(*payment).await,
                Node::Timeout(payment, seconds) => tokio::select! {
                    // The worse of the two orders in which an unbiased `select!` polls.
                    biased;
                    slept = self.sleep(*seconds) => slept.and(Err(TOO_SLOW.into())),
                    paid = self.pay(*payment) => paid,
                },
                Node::Sleep(seconds) => self.sleep(*seconds).await,
                Node::Signal(seconds) => {
                    let signal = self.cx.signal(self.bank.clock.seconds(*seconds)).await?;
                    self.signals.fetch_add(signal.is_some().into(), SeqCst);
                    Ok(())
                }
                Node::Truck => self.cx.child("truck", Job::Truck).await.map(drop),
                Node::AwaitWish(seconds) => self.await_wish(*seconds).await,
                Node::Fail if self.style.is_steered() => Err(Refusal::SoldOut.into()),
                Node::Fail => Err("sold out".into()),
                Node::Loop(nodes) => self.in_turn(nodes).await,
                Node::Join(pair) => {
                    let (first, second) = tokio::join!(self.run(&pair[0]), self.run(&pair[1]));
                    first.and(second)
                }
                Node::TryJoin(pair) => {
                    tokio::try_join!(self.run(&pair[0]), self.run(&pair[1])).map(drop)
                }
                Node::Buffered(nodes, seconds) => self.buffered(nodes, *seconds).await,
                Node::Ship => self.ship().await,
            }
        })
    }

    async fn buffered(&self, nodes: &[Node], seconds: u64) -> Done {
        let branches: Vec<_> = nodes.iter().map(|node| self.run(node)).collect();
        let mut results = stream::iter(branches).buffer_unordered(3).boxed();
        while results.next().await.transpose()?.is_some() {
            if seconds > 0 {
                self.sleep(seconds).await?;
            }
        }
        Ok(())
    }

    async fn await_wish(&self, seconds: u64) -> Done {
        let count = || self.cx.state(|wishes| wishes.numbers.len());
        let before = count();
        let wait = self.cx.wait_until(self.bank.clock.seconds(seconds), move |wishes| {
            wishes.numbers.len() > before
        });
        assert_eq!(wait.await?, count() > before, "the wait disagrees with the state");

        file_wishes(&self.cx, &self.bank).await
    }

    fn file_wishes_on_failure(&self) {
        if self.style.is_steered() {
            let bank = self.bank.clone();
            self.cx.undo(move |cx| close_wishes(&cx, &bank));
        }
    }

    fn sleep(&self, seconds: u64) -> Pending<()> {
        self.cx.sleep(self.bank.clock.seconds(seconds))
    }

    async fn ship(&self) -> Done {
        let bank = self.bank.clone();
        let ship = async move |attempt| {
            bank.post(Booking::Shipment, attempt);
            bank.clock.sleep(Duration::from_secs(2)).await;
            Ok(())
        };
        self.cx.step("ship", ship).await?;
        self.cx.commit();
        self.file_wishes_on_failure();
        Ok(())
    }

    async fn pay(&self, payment: Payment) -> Done {
        let cx = &self.cx;
        let refund = Refund { payment, bank: self.bank.clone(), style: self.style };
        if payment.undo == Undo::Before {
            refund.clone().register(cx);
        }

        let bank = self.bank.clone();
        let style = self.style;
        let charge = move |payment, attempt| bank.charge(payment, style, attempt);
        let debit = Instruction::Debit(payment);
        let child = format!("{}/{}", cx.key(), payment.item);
        match payment.via {
            Via::Step => {
                _ = refund
                    .tie(
                        cx,
                        cx.step(&STEP_NAMES[payment.name], move |attempt| charge(payment, attempt)),
                    )
                    .await?
            }
            Via::StepWith => _ = refund.tie(cx, cx.step_with("charge", payment, charge)).await?,
            Via::Call => _ = refund.tie(cx, cx.call::<Ledger>(cx.key(), debit)).await??,
            Via::Send => refund.tie(cx, cx.send::<Ledger>(cx.key(), debit)).await?,
            Via::Child => _ = refund.tie(cx, cx.child(child, Job::Payment(payment))).await?,
        }

        if self.style == Style::Entangled {
            cx.state(|wishes| wishes.numbers.push(FIRST_DEBT + payment.item as u64));
        }
        if matches!(payment.undo, Undo::After | Undo::AfterWithMail) {
            refund.register(cx);
        }
        Ok(())
    }
}

fn close_wishes(cx: &Cx, bank: &Bank) -> Pending<()> {
    cx.state(|wishes| wishes.is_closed = true);
    file_wishes(cx, bank)
}

fn file_wishes(cx: &Cx, bank: &Bank) -> Pending<()> {
    let wishes = cx.state(|wishes| {
        wishes.copies += 1;
        wishes.clone()
    });

    let bank = bank.clone();
    cx.step_with("file", wishes, move |wishes, attempt| bank.file(wishes, attempt))
}

#[derive(Clone)]
struct Refund {
    payment: Payment,
    bank: Bank,
    style: Style,
}

impl Refund {
    fn register(self, cx: &Cx) {
        cx.undo(move |cx| self.run(cx).boxed());
    }

    fn tie<T: 'static>(&self, cx: &Cx, operation: Pending<T>) -> Pending<T> {
        let refund = self.clone();
        if self.payment.undo == Undo::Tied {
            operation.undo(cx, move |cx, _| refund.run(cx))
        } else {
            operation
        }
    }

    /// Returns the ledger's reply without looking at it.
    async fn run(self, cx: Cx) -> Result<Result<String, String>, WorkflowError> {
        let Payment { item, via, undo, .. } = self.payment;
        let bank = self.bank.clone();
        let refund = move |item, attempt| bank.refund(item, attempt);

        let mut reply = Ok(String::new());
        let debt = FIRST_DEBT + item as u64;
        let asks_state = self.style == Style::Entangled && item % 2 == 0;
        if asks_state && !cx.state(|wishes| wishes.numbers.contains(&debt)) {
            return Ok(reply);
        }

        match via {
            Via::Step => cx.step("refund", move |attempt| refund(item, attempt)).await?,
            Via::StepWith | Via::Child => cx.step_with("refund", item, refund).await?,
            Via::Call | Via::Send => {
                reply = cx.call::<Ledger>(cx.key(), Instruction::Credit(item)).await?
            }
        }
        if self.style == Style::Entangled {
            cx.state(|wishes| wishes.numbers.retain(|number| *number != debt));
        }
        if undo == Undo::AfterWithMail {
            cx.step("mail", async move |_| self.bank.check_open()).await?;
        }
        Ok(reply)
    }
}
