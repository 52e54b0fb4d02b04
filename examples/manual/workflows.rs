//! The examples of docs/workflows.md.

use futures_util::future::try_join_all;
use std::{error::Error, fmt, time::Duration};
use vsr_server::prelude::*;

const MINUTE: Duration = Duration::from_secs(60);
const DAY: Duration = Duration::from_secs(24 * 3600);

#[derive(Default, Serialize, Deserialize)]
struct User {
    name: Option<String>,
}

#[actor(name = "user")]
impl User {
    #[transaction]
    fn activate(&mut self, name: String) -> Result<(), String> {
        if self.name.is_some() {
            return Err("the user is active already".into());
        }

        self.name = Some(name);
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
struct Signup {
    email: String,
}

#[workflow(name = "signup", signal = String)] // the signal is the name that the user chooses
impl Signup {
    async fn run(self, cx: WorkflowContext<Self>) -> Result<String, WorkflowError> {
        cx.step_with("mail", self.email.clone(), send_mail).await?;

        let Some(name) = cx.signal(3 * DAY).await? else {
            return Err("no reply within three days".into());
        };
        cx.invoke(self.email, Activate { name: name.clone() }).await??;
        Ok(name)
    }
}

async fn send_mail(address: String, attempt: Attempt) -> Result<(), EffectError> {
    match post("/mails", &address, &attempt.key).await? {
        200 => Ok(()),
        422 => Err(Retry::reject(BadAddress).into()),
        status => Err(format!("status {status}").into()),
    }
}

/// Stands for an HTTP client, and returns the status.
async fn post(_path: &str, body: &str, _idempotency_key: &str) -> Result<u16, EffectError> {
    Ok(match body.split_once('@') {
        None => 422,
        Some((_, "down.example")) => 503,
        Some(_) => 200,
    })
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct BadAddress;

impl FailureReason for BadAddress {
    const REASON: &str = "bad-address";
}

impl fmt::Display for BadAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the address does not exist")
    }
}

#[derive(Serialize, Deserialize)]
struct Invitation {
    guests: Vec<String>,
}

#[workflow(name = "invitation")]
impl Invitation {
    async fn run(self, cx: WorkflowContext<Self>) -> Result<(), WorkflowError> {
        let timeout = cx.sleep(10 * MINUTE);
        let mails = self.guests.into_iter().map(|guest| cx.step_with("mail", guest, send_mail));

        tokio::select! {
            sent = try_join_all(mails) => sent.map(drop),
            slept = timeout => slept.and(Err("the mails took too long".into())),
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Team {
    emails: Vec<String>,
}

#[workflow(name = "team")]
impl Team {
    async fn run(self, cx: WorkflowContext<Self>) -> Result<Vec<String>, WorkflowError> {
        let signups = self.emails.into_iter().map(|email| {
            let key = format!("{}/{email}", cx.key());
            cx.child(key, Signup { email })
        });
        try_join_all(signups).await
    }
}

#[derive(Serialize, Deserialize)]
struct Ticket;

#[derive(Default, Serialize, Deserialize)]
struct Progress {
    agent: Option<String>,
    is_closed: bool,
}

#[workflow(name = "ticket", state = Progress)]
impl Ticket {
    #[update]
    fn claim(progress: &mut Progress, agent: String) -> Result<(), String> {
        if let Some(first) = &progress.agent {
            return Err(format!("{first} has claimed the ticket"));
        }

        progress.agent = Some(agent);
        Ok(())
    }

    async fn run(self, cx: WorkflowContext<Self>) -> Result<(), WorkflowError> {
        if !cx.wait_until(DAY, |progress| progress.agent.is_some()).await? {
            return Err("no agent has claimed the ticket".into());
        }

        cx.signal(7 * DAY).await?; // the agent closes the ticket
        cx.state(|progress| progress.is_closed = true);
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
struct TestMail {
    email: String,
}

#[workflow(name = "test-mail")]
impl TestMail {
    const RETENTION: Duration = Duration::from_secs(600);

    async fn run(self, cx: WorkflowContext<Self>) -> Result<String, WorkflowError> {
        cx.step_with("mail", self.email.clone(), send_mail).await?;
        Ok(format!("sent to {}", self.email))
    }
}

type App = Actors<(User, Run<Signup>, Run<Team>, Run<TestMail>, Run<Ticket>)>;

async fn start_group() -> Result<(Cluster<App>, ActorSystem), Box<dyn Error>> {
    let config = EffectConfig::new().timeout(Duration::from_secs(5)).attempts_max(3);
    let effects = App::workflows(()).step_config::<Signup>("mail", config);

    let cluster = Cluster::in_process(3, App::default).await?;
    tokio::spawn(effects.run_in(&cluster));
    let system = ActorSystem::new(cluster.client());
    Ok((cluster, system))
}

fn signup_of(email: &str) -> Signup {
    Signup { email: email.into() }
}

#[tokio::test(start_paused = true)]
async fn a_key_starts_one_workflow() -> Result<(), Box<dyn Error>> {
    let (cluster, system) = start_group().await?;

    let signup = system.workflow::<Signup>("17");
    signup.start(Signup { email: "ada@example.com".into() }).await?;
    signup.signal("Ada".into()).await?;
    assert_eq!(signup.result().await?, Ok("Ada".into()));

    assert!(!signup.start(signup_of("ada@example.com")).await?);
    let other_input = signup.start(signup_of("bob@example.com")).await;
    assert!(matches!(other_input, Err(ActorError::Failed(Failure::WorkflowKeyReused))));
    let late = signup.signal("Eve".into()).await;
    assert!(matches!(late, Err(ActorError::Failed(Failure::WorkflowEnded))));
    Ok(cluster.shutdown().await?)
}

#[tokio::test(start_paused = true)]
async fn a_caller_awaits_io_with_one_call() -> Result<(), Box<dyn Error>> {
    let (cluster, system) = start_group().await?;
    let request_id = "4711";

    let mail = TestMail { email: "ada@example.com".into() };
    let reply = system.workflow(request_id).run(mail).await??;
    assert_eq!(reply, "sent to ada@example.com");
    Ok(cluster.shutdown().await?)
}

#[tokio::test(start_paused = true)]
async fn a_step_ends_with_a_rejection_or_its_last_attempt() -> Result<(), Box<dyn Error>> {
    let (cluster, system) = start_group().await?;

    let signup = system.workflow::<Signup>("18");
    signup.start(Signup { email: "not an address".into() }).await?;
    let error = signup.result().await?.unwrap_err();
    assert_eq!(error.reason::<BadAddress>(), Some(BadAddress));

    let unreachable = system.workflow::<Signup>("19");
    unreachable.start(signup_of("ada@down.example")).await?;
    assert!(matches!(unreachable.result().await?, Err(WorkflowError::GaveUp { .. })));
    Ok(cluster.shutdown().await?)
}

#[tokio::test(start_paused = true)]
async fn a_parent_that_fails_cancels_its_other_children() -> Result<(), Box<dyn Error>> {
    let (cluster, system) = start_group().await?;

    let team = system.workflow::<Team>("red");
    team.start(Team { emails: vec!["ada@example.com".into(), "bob".into()] }).await?;
    assert_eq!(team.result().await?.unwrap_err().reason(), Some(BadAddress));

    let sibling = system.workflow::<Signup>("red/ada@example.com");
    assert_eq!(sibling.result().await?, Err(WorkflowError::Cancelled));
    Ok(cluster.shutdown().await?)
}

#[tokio::test(start_paused = true)]
async fn only_the_first_agent_claims_a_ticket() -> Result<(), Box<dyn Error>> {
    let (cluster, system) = start_group().await?;
    let ticket = system.workflow::<Ticket>("17");
    ticket.start(Ticket).await?;

    assert_eq!(ticket.update(Claim { agent: "ada".into() }).await?, Ok(()));
    let second = ticket.update(Claim { agent: "bob".into() }).await?;
    assert_eq!(second, Err("ada has claimed the ticket".into()));
    assert_eq!(ticket.state().await?.unwrap().agent, Some("ada".into()));

    ticket.signal(()).await?;
    assert_eq!(ticket.result().await?, Ok(()));
    assert!(ticket.state().await?.unwrap().is_closed);
    Ok(cluster.shutdown().await?)
}

#[test]
fn a_signup_without_a_reply_fails() {
    let signup = Signup { email: "ada@example.com".into() };
    let mut test = TestWorkflow::start("17", signup, Signup::run);
    test.on_step("mail", |_attempt| Ok(()));

    test.advance(3 * DAY);
    assert_eq!(test.result(), Some(Err("no reply within three days".into())));
}

#[test]
fn a_cancellation_waits_for_the_step_in_flight() {
    let mut test = TestWorkflow::start("17", signup_of("ada@example.com"), Signup::run);
    test.cancel();
    assert_eq!(test.status(), WorkflowStatus::Running);

    test.on_step("mail", |_attempt| Ok(()));
    assert_eq!(test.status(), WorkflowStatus::Cancelled);
}

#[test]
fn a_second_signal_stays_unread_and_is_reported() {
    let mut test = TestWorkflow::start("17", signup_of("ada@example.com"), Signup::run);
    test.with_actor("ada@example.com", User::default());
    assert_eq!(test.signal("Ada".into()), Ok(()));
    assert_eq!(test.signal("Eve".into()), Ok(()));

    test.on_step("mail", |_attempt| Ok(()));
    assert_eq!(test.result(), Some(Ok("Ada".into())));
    assert!(test.timeline().info.possible_loss.is_some());
}

#[test]
fn a_timeout_drops_the_steps_that_have_no_result() {
    let invitation = Invitation { guests: vec!["ada@example.com".into()] };
    let mut test = TestWorkflow::start("17", invitation, Invitation::run);

    test.advance(10 * MINUTE);
    assert_eq!(test.result(), Some(Err("the mails took too long".into())));
}

#[tokio::test(start_paused = true)]
async fn a_tokio_timer_makes_a_workflow_stuck() {
    let test = TestWorkflow::start("17", Ticket, async |_ticket, _cx| {
        tokio::time::sleep(MINUTE).await;
        Ok(())
    });
    assert_eq!(test.status(), WorkflowStatus::Stuck);
}

/// Looks up each name with `step` or `step_with`, and then waits for a signal.
async fn look_up(
    cx: WorkflowContext<Team>,
    names: [&'static str; 2],
    has_input: bool,
) -> Result<Vec<String>, WorkflowError> {
    let mut found = Vec::new();
    for name in names {
        let result: u32 = if has_input {
            cx.step_with("look up", name.to_owned(), async |_name, _attempt| Ok(0)).await?
        } else {
            cx.step("look up", async |_attempt| Ok(0)).await?
        };
        found.push(format!("{name} {result}"));
    }

    cx.signal(DAY).await?;
    Ok(found)
}

/// Runs two lookups, which return 1 and 2, and replays them in the opposite order.
fn replay_in_another_order(has_input: bool) -> TestWorkflow<Team> {
    let in_order = move |names| move |_team, cx| look_up(cx, names, has_input);
    let mut test = TestWorkflow::start("red", Team { emails: vec![] }, in_order(["ada", "bob"]));
    let mut results = 1_u32..;
    test.on_step("look up", move |_attempt| Ok(results.next().unwrap()));

    test.deploy(in_order(["bob", "ada"]));
    test
}

#[test]
fn only_steps_with_an_input_notice_another_order() {
    assert_eq!(replay_in_another_order(true).status(), WorkflowStatus::Stuck);

    let mut test = replay_in_another_order(false);
    test.advance(DAY);
    assert_eq!(test.result(), Some(Ok(vec!["bob 1".into(), "ada 2".into()])));
    assert!(!test.warnings().is_empty());
}
