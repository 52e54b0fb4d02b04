//! Runs a program as a saga. Its output names the work that it believes to stand.

use super::{
    deploys::Release,
    ledger::Ledger,
    program::{Part, Program},
    teller::Teller,
    world::{DAY, Request, send, world},
};
use crate::{bank::Declined, group::SECOND};
use futures_util::future::{BoxFuture, try_join};
use std::time::Duration;
use vsr_actor::actors::{
    EffectConfig,
    prelude::*,
    workflows::{saga::*, *},
};

pub(super) type Types = (Ledger, Teller, Run<Job>);

pub(super) const ROOT: &str = "root";

/// Ends the key of an independent child, whose work does not count as its parent's.
pub(super) const APART: char = '|';

/// Fills the line of an output that only makes it longer.
pub(super) const PADDING: &str = "-";

const DEADLINE: Duration = Duration::from_secs(20);

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Job {
    /// A child gets its price from its parent.
    Run(Program, Option<char>),
    Refund(Vec<String>),
    /// Repeats the outcome of an independent child with this key and input.
    Audit(String, Box<Job>),
}

impl Workflow for Job {
    const NAME: &str = "job";
    const KEY_RETENTION: Duration = Duration::MAX;
    type Signal = bool;
    type Output = Vec<String>;
}

/// The name of each piece of work has one of these, so that a refund of another amount leaves the books wrong.
const PRICES: [char; 2] = ['¢', '$'];

/// What a deploy can change in the code.
#[derive(Clone, Copy)]
struct Edition {
    release: Release,
    price: char,
}

/// Whether a saga's work stands or falls by itself, whatever a parent does.
pub(super) fn is_unit(key: &str) -> bool {
    key == ROOT || key.ends_with(APART)
}

pub(super) fn effects() -> Effects {
    let config = EffectConfig::new().backoff(SECOND, 8 * SECOND);
    Effects::new().saga(job).step_config::<Job>("send", config)
}

async fn job(job: Job, mut cx: Saga<Job>) -> Result<Vec<String>, Aborted> {
    world(|world| world.inputs.insert(cx.key().into(), job.clone()));

    match job {
        Job::Run(program, price) => {
            let release = world(|world| world.deploys.release_for(cx.key()));
            let price = price.unwrap_or(PRICES[usize::from(release == Release::RaisesPrices)]);
            let place = format!("{}:", cx.key());
            let mut done = run(&mut cx, Edition { release, price }, &program, &place, &[]).await?;

            let padding = world(|world| world.padding);
            if padding > 0 && is_unit(cx.key()) {
                done.push(PADDING.repeat(padding));
            }
            Ok(done)
        }
        Job::Refund(names) => {
            cx.irreversible(request(Request::Refund(names))).await.map(|()| Vec::new())
        }
        Job::Audit(key, job) => {
            let outcome = cx.independent(child(key, *job)).catch().await?;
            outcome.or_else(|_| cx.abort("the child has failed"))
        }
    }
}

fn request(request: Request) -> Step<Result<(), Declined>> {
    step("send", request, send).key_lifetime(DAY * 23 / 24)
}

fn work(name: &str) -> Step<Result<(), Declined>> {
    request(Request::Do(name.into()))
}

fn refund(name: &str) -> impl FnOnce(()) -> Step<Result<(), Declined>> + use<> {
    let names = vec![name.into()];
    |()| request(Request::Refund(names))
}

fn authorise(name: &str) -> Voidable<Result<(), Declined>> {
    work(name).deadline(DEADLINE).void(|key| request(Request::Void(key)))
}

fn book(name: &str, change: i64) -> Call<Result<(), String>> {
    call::<Ledger>("main", (name.into(), change))
}

fn credit(name: &str) -> impl FnOnce(()) -> Call<Result<(), String>> + use<> {
    let credit = book(name, -1);
    |()| credit
}

/// `basis` is the earlier work of this saga.
fn run<'a>(
    cx: &'a mut Saga<Job>,
    edition: Edition,
    program: &'a [Part],
    place: &'a str,
    basis: &'a [String],
) -> BoxFuture<'a, Result<Vec<String>, Aborted>> {
    Box::pin(async move {
        let mut done = Vec::new();
        for (index, part) in program.iter().enumerate() {
            let basis = [basis, &done].concat();
            done.extend(run_part(cx, edition, part, &format!("{place}{index}."), &basis).await?);
        }
        Ok(done)
    })
}

async fn run_part(
    cx: &mut Saga<Job>,
    edition: Edition,
    part: &Part,
    place: &str,
    basis: &[String],
) -> Result<Vec<String>, Aborted> {
    match part {
        Part::Catch(first, fallback) => {
            match operate(cx, edition, first, place, basis, true).await? {
                Some(done) => Ok(done),
                None => run(cx, edition, fallback, place, basis).await,
            }
        }
        Part::Approval => {
            let wait = cx.signal(10 * SECOND);
            let id = (cx.key().into(), cx.random());
            world(|world| _ = world.approvals.entry(id).or_default());
            if wait.await? == Some(true) { Ok(Vec::new()) } else { cx.abort("not approved") }
        }
        Part::Split => {
            let names = ["charge", "authorise", "debit"]
                .map(|kind| format!("{place}{}{kind}", edition.price));
            let [first, second, third] = &names;
            let steps = vec![
                work(first).undone_by(refund(first)),
                authorise(second).undone_by(refund(second)),
            ];
            cx.undoable_all((steps, book(third, 1).undone_by(credit(third)))).await?;
            Ok(names.into())
        }
        Part::Race(body) => {
            let mail = cx.independent(request(Request::Mail(place.into())));
            let apart = cx.independent(child(
                format!("{place}{APART}"),
                Job::Run(body.clone(), Some(edition.price)),
            ));
            tokio::select! {
                both = try_join(mail, apart) => both.map(|_| Vec::new()),
                _ = cx.sleep(DEADLINE) => cx.abort("too slow"),
            }
        }
        Part::Swallow(body) => Ok(run(cx, edition, body, place, basis).await.unwrap_or_default()),
        Part::Mistake => {
            _ = cx.irreversible(book("dropped book", 1));
            Ok(Vec::new())
        }
        _ => {
            let catches = edition.release == Release::AddsCatch;
            operate(cx, edition, part, place, basis, catches).await.map(Option::unwrap_or_default)
        }
    }
}

/// Returns `None` for a failure that is caught.
async fn operate(
    cx: &mut Saga<Job>,
    edition: Edition,
    part: &Part,
    place: &str,
    basis: &[String],
    catches: bool,
) -> Result<Option<Vec<String>>, Aborted> {
    if let Part::Child(role, body) = part {
        return run_child(
            cx,
            edition,
            *role,
            Job::Run(body.clone(), Some(edition.price)),
            place,
            catches,
        )
        .await;
    }

    let name = format!("{place}{}{part:?}", edition.price).to_lowercase();
    world(|world| world.basis.insert(name.clone(), basis.into()));
    let planned = match part {
        Part::Charge if edition.release == Release::AddsVoid => {
            cx.undoable(work(&name).void(|key| request(Request::Void(key))), refund(&name))
        }
        Part::Charge => cx.undoable(work(&name), refund(&name)),
        Part::Authorise => cx.undoable(authorise(&name), refund(&name)),
        Part::Debit => cx.undoable(book(&name, 1), credit(&name)),
        Part::Wire => cx.irreversible(work(&name).deadline(DEADLINE)),
        Part::Book => cx.irreversible(book(&name, 1)),
        _ => cx.independent(request(Request::Mail(place.into())).deadline(DEADLINE)),
    };

    let done = if *part == Part::Mail { Vec::new() } else { vec![name] };
    Ok(finish(planned, catches).await?.map(|()| done))
}

async fn run_child(
    cx: &mut Saga<Job>,
    edition: Edition,
    role: Role,
    job: Job,
    place: &str,
    catches: bool,
) -> Result<Option<Vec<String>>, Aborted> {
    let key = format!("{place}/");
    let undo_key = format!("{place}undo");
    match role {
        Role::Undoable => {
            let at_own_price =
                move |name: &String| name.replace(PRICES, &edition.price.to_string());
            let undo = move |names: Vec<String>| {
                child(undo_key, Job::Refund(names.iter().map(at_own_price).collect()))
            };
            finish(cx.undoable(child(key, job), undo), catches).await
        }
        Role::Irreversible => {
            let done =
                finish(cx.irreversible(child(key, job).deadline(2 * DEADLINE)), catches).await?;
            world(|world| world.may_go_on |= done.is_some());
            Ok(done)
        }
        _ => {
            let key = format!("{place}{APART}");
            let done = finish(cx.independent(child(&key, job)), catches).await?;
            if done.is_none() {
                world(|world| world.taken_for_failed.insert(key));
            }
            Ok(done.map(|_| Vec::new()))
        }
    }
}

async fn finish<T>(planned: Planned<'_, T>, catches: bool) -> Result<Option<T>, Aborted> {
    if catches { planned.catch().await.map(Result::ok) } else { planned.await.map(Some) }
}
