//! `Server::spawn` beside the runtime of an application.

use crate::{
    domain::{App, Balance, Billing, Customer, TopUp},
    site::{Application, body, peers},
};
use axum::{Router, routing};
use std::{future::pending, process::ExitCode, sync::Arc, thread, time::Duration};
use tokio::{net::TcpListener, task::spawn_blocking};
use vsr_server::{Program, ServeError, prelude::*, settings::Layer};
use vsr_test_support::{Directory, Ports, get, until};

fn app() -> Arc<App> {
    Arc::new(App { sender: String::new() })
}

fn server() -> Server<Billing> {
    Server::with_actors("billing", Billing::workflows(app()))
}

fn flags(id: usize, ports: &[Ports], directory: &Directory) -> ReplicaFlags {
    ReplicaFlags::default()
        .set("id", id.to_string())
        .set("peer", peers(ports))
        .set("data", directory.join(id.to_string()))
        .set("admin", format!("127.0.0.1:{}", ports[id].admin))
        .set("clients", "127.0.0.1:0")
}

/// The runtime of this test has one thread, so one handler blocks all of it.
#[tokio::test]
async fn a_web_handler_that_blocks_for_six_seconds_causes_no_failover() {
    let directory = Directory::default();
    let ports = [(); 3].map(|()| Ports::free());
    let mut replicas = Vec::new();
    for id in 0..3 {
        // Half of the pause, and too long for a busy machine to cause a failover by itself.
        let flags = flags(id, &ports, &directory).set("heartbeat-timeout", "3s");
        replicas.push(server().spawn(flags).await.unwrap());
    }
    ports.iter().for_each(|ports| ports.await_ready());

    let views = async || {
        let mut views = Vec::new();
        for replica in &replicas {
            replica.system().actor("ada").invoke(TopUp { cents: 1 }).await.unwrap().unwrap();
            views.push(replica.handle().status().protocol.view);
        }
        views
    };
    let before = views().await;

    let block = async move || {
        thread::sleep(Duration::from_secs(6));
        ports.iter().for_each(|ports| ports.await_ready());
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(
        axum::serve(listener, Router::new().route("/", routing::get(block))).into_future(),
    );
    spawn_blocking(move || body(get(address, "/"))).await.unwrap().unwrap();

    assert_eq!(views().await, before);
    assert!(body(get(replicas[2].admin(), "/metrics")).unwrap().contains("vsr_is_primary"));
    for replica in replicas {
        replica.shutdown().await.unwrap();
    }
}

#[tokio::test]
async fn a_replica_that_stops_ends_the_application_and_can_start_again() {
    let directory = Directory::default();
    let flags = flags(0, &[Ports::free()], &directory);
    let replica = server().spawn(flags.clone()).await.unwrap();
    let ada = replica.system().actor::<Customer>("ada");
    ada.invoke(TopUp { cents: 5 }).await.unwrap().unwrap();

    let taken =
        server().spawn(flags.clone().set("data", directory.join("other"))).await.unwrap_err();
    assert!(taken.to_string().contains("give another address with --replica-admin"), "{taken}");

    replica.handle().shutdown().await.unwrap();
    let error = replica.run_until(pending::<()>()).await.unwrap_err();
    assert!(matches!(error.reason(), ServeError::Stopped), "{error}");
    assert_eq!(ada.invoke(TopUp { cents: 5 }).await.unwrap_err().outcome(), Outcome::NotExecuted);
    assert!(ada.query(Balance).await.is_err());

    let replica = server().spawn(flags).await.unwrap();
    let ada = replica.system().actor::<Customer>("ada");
    assert_eq!(replica.run_until(ada.query(Balance)).await.unwrap(), Ok(5));
}

#[derive(Default, Deserialize, clap::Args)]
struct Mail {
    #[arg(long)]
    sender: Option<String>,
}

impl Layer for Mail {
    fn over(self, lower: Self) -> Self {
        Self { sender: self.sender.or(lower.sender) }
    }
}

fn effects(_: &Program, mail: Mail) -> Result<Effects, EffectError> {
    let sender = mail.sender.ok_or("the sender is missing")?;
    Ok(Billing::workflows(Arc::new(App { sender })))
}

#[tokio::test]
async fn spawn_makes_the_effects_and_opens_the_gateway() {
    let directory = Directory::default();
    let ports = Ports::free();
    let flags =
        flags(0, &[ports], &directory).set("http-listen", format!("127.0.0.1:{}", ports.http));
    let server = Server::<Billing>::with_effects_from("billing", effects)
        .gateway(Gateway::new("billing").query::<Customer, Balance>());
    assert_eq!(server.spawn(flags.clone()).await.unwrap_err().to_string(), "the sender is missing");

    let file = directory.write("replica.toml", "sender = 'shop'");
    let replica = server.spawn(flags.set("config", file)).await.unwrap();
    assert_eq!(ports.get("/customer/balance?key=ada"), "0");
    replica.shutdown().await.unwrap();
}

#[tokio::test]
async fn wrong_flags_and_commands_are_errors_and_do_not_end_the_process() {
    for (name, value, advice) in [
        ("hold_version", "true", "no setting \"hold_version\""),
        ("http-listen", "127.0.0.1:0", "no setting \"http-listen\""),
        ("id", "first", "invalid value 'first' for '--replica-id <ID>'"),
    ] {
        let error = server().spawn(ReplicaFlags::default().set(name, value)).await.unwrap_err();
        assert!(error.to_string().contains(advice), "{error}");
        assert_eq!(error.exit_code(), ExitCode::from(2));
    }
    assert_eq!(server().run_command(["backup"]).await, ExitCode::from(2));
}

#[tokio::test]
async fn an_embedded_replica_writes_an_archive_that_its_commands_restore() {
    let directory = Directory::default();
    let ports = [Ports::free()];
    let archive = directory.join("archive");
    let replica =
        server().spawn(flags(0, &ports, &directory).set("archive", &archive)).await.unwrap();
    replica.system().actor::<Customer>("ada").invoke(TopUp { cents: 5 }).await.unwrap().unwrap();

    let admin = replica.admin();
    let has_base = move || {
        let status = body(get(admin, "/status"))?;
        if status.contains(r#""restorable_until": ""#) { Ok(()) } else { Err(status) }
    };
    spawn_blocking(move || until(has_base)).await.unwrap();
    replica.shutdown().await.unwrap();

    let restored = Directory::default();
    let new_ports = [Ports::free()];
    let data = restored.join("0");
    let words = [
        "restore",
        "--from",
        archive.to_str().unwrap(),
        "--data",
        data.to_str().unwrap(),
        "--peer",
        &peers(&new_ports),
    ];
    assert_eq!(server().run_command(words).await, ExitCode::SUCCESS);

    let replica = server().spawn(flags(0, &new_ports, &restored)).await.unwrap();
    assert_eq!(replica.system().actor::<Customer>("ada").query(Balance).await, Ok(5));
}

/// The settings of an application that had this name first.
#[derive(Default, Deserialize, clap::Args)]
struct Invoices {
    #[arg(long)]
    archive: Option<String>,
}

impl Layer for Invoices {
    fn over(self, lower: Self) -> Self {
        Self { archive: self.archive.or(lower.archive) }
    }
}

#[tokio::test]
async fn an_applications_own_setting_named_archive_keeps_its_meaning() {
    const URL: &str = "https://invoices.example";

    let server = Server::<Billing>::with_effects_from("billing", |_: &Program, own: Invoices| {
        assert_eq!(own.archive.as_deref(), Some(URL));
        Ok(Billing::workflows(app()))
    });
    let directory = Directory::default();
    let file = directory.write("replica.toml", format!("archive = '{URL}'"));
    let flags = flags(0, &[Ports::free()], &directory);

    for flags in [flags.clone().set("archive", URL), flags.set("config", file)] {
        server.spawn(flags).await.unwrap().shutdown().await.unwrap();
    }
    assert!(!server.commands_help().contains("archive"));
}
