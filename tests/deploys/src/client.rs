//! A remote client that makes payments, and prints each reply as a line of JSON.

use std::{
    collections::VecDeque,
    hash::{BuildHasher, RandomState},
    io,
    process::ExitCode,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};
use tokio::task::JoinSet;
use vsr_actor::{
    ClientSecurity, RemoteClient,
    actors::{ActorError, ActorSystem, Failure},
};
use vsr_deploy_tests::{Account, Bank, Message, Payment, Reply};

const CALLERS: usize = 8;
const ACCOUNTS: u64 = 10;

/// Limits the load, so that a fast machine does not build a state that is slow to check.
const PAUSE: Duration = Duration::from_millis(40);

/// Longer than any outage, so that every call has a known outcome.
const DEADLINE: Duration = Duration::from_secs(120);

/// A call with an idempotency key is repeated after this many others, and so often reaches another release.
const REPEAT_AFTER: usize = 8;

static IS_STOPPING: AtomicBool = AtomicBool::new(false);

/// Runs until standard input is closed, and then finishes the calls in flight.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(name: &str, servers: &[String]) -> ExitCode {
    let client = RemoteClient::<Bank<0>>::connect(servers, ClientSecurity::none()).await;
    let system = ActorSystem::remote(client.expect("the group is up")).with_deadline(DEADLINE);
    std::thread::spawn(|| {
        io::stdin().lines().map_while(Result::ok).for_each(drop);
        IS_STOPPING.store(true, Ordering::Relaxed);
    });
    let mut callers: JoinSet<_> = (0..CALLERS)
        .map(|index| make_payments(system.clone(), format!("{name}-{index}")))
        .collect();
    while let Some(ended) = callers.join_next().await {
        if let Err(error) = ended.expect("a caller does not panic") {
            eprintln!("error: {error}");
            return ExitCode::FAILURE;
        }
    }
    ExitCode::SUCCESS
}

async fn make_payments(system: ActorSystem, caller: String) -> Result<(), ActorError> {
    let (random, mut keyed) = (RandomState::new(), VecDeque::new());
    for number in (0_u64..).take_while(|_| !IS_STOPPING.load(Ordering::Relaxed)) {
        let account =
            |role: &str| format!("account-{}", random.hash_one((number, role)) % ACCOUNTS);
        let cents = 1 + (random.hash_one(number) % 20) as i64;
        let payment = Payment {
            order: format!("{caller}-{number}"),
            from: account("from"),
            to: account("to"),
            cents,
        };
        // Most calls have no key, because a key would hide a call that the protocol executes twice.
        let has_key = number % 4 == 0;
        if pay(&system, &payment, has_key).await? && has_key {
            keyed.push_back(payment);
        }
        if keyed.len() > REPEAT_AFTER
            && let Some(payment) = keyed.pop_front()
        {
            pay(&system, &payment, true).await?;
        }
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

/// Returns whether the payment was made.
async fn pay(system: &ActorSystem, payment: &Payment, has_key: bool) -> Result<bool, ActorError> {
    let mut account = system.actor::<Account>(&payment.from);
    if has_key {
        account = account.with_idempotency_key(&payment.order);
    }
    let reply = match account.request(Message::Pay(payment.clone())).await {
        Ok(receipt) => Reply::Paid(receipt.expect("a payment has a receipt")),
        Err(ActorError::Failed(Failure::Panicked)) if payment.is_unlucky() => {
            Reply::Refused(payment.clone())
        }
        Err(error) => return Err(error),
    };
    println!("{}", serde_json::to_string(&reply).expect("a reply has no maps"));
    Ok(matches!(reply, Reply::Paid(_)))
}
