//! Restate with three nodes, and the accounts as a virtual object in the package `tests/benches/restate`.
//!
//! Restate checks for updates when it starts, even with telemetry disabled. So each measurement runs in a new
//! network namespace that has only the loopback interface.

use super::{
    accounts::{key, two_keys},
    measurement::{self, Restate, Subject},
    workflows::STEPS,
};
use crate::{
    child,
    group::{Figures, said, seconds},
    processes::{Process, Program, free_ports, is_installed},
    servers::eventually,
};
use http_body_util::BodyExt;
use hyper::{Request, client::conn::http1};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};
use tokio::{net::TcpStream, time::timeout};
use vsr_benches::{
    callers::{self, Caller},
    deployment::{Fallible, TIMEOUT},
};

/// The user namespace makes this work without root. The PID namespace kills all servers at the end, also
/// those behind npm's wrapper script.
const UNSHARE: [&str; 9] = [
    "unshare",
    "--map-root-user",
    "--net",
    "--pid",
    "--fork",
    "--kill-child",
    "--mount-proc",
    "env",
    "DO_NOT_TRACK=1",
];
/// Longer than the shortest warm-up, in which a caller would complete only one call.
const WARM_UP: Duration = Duration::from_secs(2);
const PARTITIONS: usize = 4;
/// This many calls to different keys almost certainly reach every partition.
const PROBES: u64 = 32;

impl Restate {
    fn service(&self) -> Result<PathBuf, String> {
        let beside =
            || Ok(std::env::current_exe().map_err(said)?.with_file_name("vsr-benches-restate"));
        self.restate_service.clone().map_or_else(beside, Ok)
    }

    /// Returns why Restate cannot run here, if it cannot.
    pub(super) fn check(&self) -> Result<(), String> {
        let server = &self.restate_server;
        if !(is_installed(server) || server.contains('/') && Path::new(server).is_file()) {
            return Err(format!(
                "{server} was not found. Install @restatedev/restate-server with npm, or pass \
                 --restate-server"
            ));
        }
        if !self.service()?.is_file() {
            return Err(
                "Restate's service was not found. In tests/benches, run `cargo build --release --manifest-path \
                 restate/Cargo.toml --target-dir target`, or pass --restate-service"
                    .to_owned(),
            );
        }
        let mut probe = Command::new(UNSHARE[0]);
        probe.args(&UNSHARE[1..]).args(LOOPBACK_UP).stdout(Stdio::null());
        if !probe.status().is_ok_and(|status| status.success()) {
            return Err(
                "`unshare` and `ip` cannot create a network namespace, which keeps Restate's update \
                 check offline. Install both, and allow user namespaces"
                    .to_owned(),
            );
        }
        Ok(())
    }

    /// Runs `actors-once` in new namespaces.
    pub(super) fn figures(&self, mut arguments: Vec<String>) -> Result<Figures, String> {
        arguments.push(format!("--restate-server={}", self.restate_server));
        arguments.push(format!("--restate-service={}", self.service()?.display()));
        child::figures_under(&UNSHARE, &arguments)
    }

    /// Returns the operations per second of a new cluster.
    pub(super) fn rate(
        &self,
        subject: Subject,
        (accounts, callers): (u64, usize),
        time: Duration,
        directory: &Path,
    ) -> Result<f64, String> {
        let (subject, seconds) = (subject.name(), time.as_secs());
        let flags = format!(
            "actors-once --subject={subject} --accounts={accounts} --watchers=0 --clients={callers} --seconds={seconds}"
        );
        let arguments = flags
            .split(' ')
            .map(String::from)
            .chain([format!("--directory={}", directory.display())]);
        Ok(self.figures(arguments.collect())?["operations_per_second"])
    }

    /// Starts the service and the nodes, and waits until every node serves calls.
    async fn start(&self, directory: &Path) -> Fallible<Cluster> {
        require_isolation()?;
        let ports = free_ports(10)?;
        let (fabric, ingress, admin, service) =
            (&ports[0..3], &ports[3..6], &ports[6..9], ports[9]);
        let arguments = vec![format!("127.0.0.1:{service}")];
        let mut programs = vec![Program {
            path: self.service()?,
            arguments,
            output: directory.join("service.log"),
        }];
        let addresses: Vec<String> =
            fabric.iter().map(|port| format!("http://127.0.0.1:{port}")).collect();
        for node in 0..3 {
            let lines = [
                format!("node-name = \"node-{node}\""),
                format!("base-dir = {}", json!(directory)),
                format!("auto-provision = {}", node == 0),
                format!("default-num-partitions = {PARTITIONS}"),
                "default-replication = 2".to_owned(),
                "disable-telemetry = true".to_owned(),
                "listen-mode = \"tcp\"".to_owned(),
                format!("bind-address = \"127.0.0.1:{}\"", fabric[node]),
                format!("advertised-address = \"{}\"", addresses[node]),
                format!("metadata-client.addresses = {}", json!(addresses)),
                format!("ingress.bind-address = \"127.0.0.1:{}\"", ingress[node]),
                format!("admin.bind-address = \"127.0.0.1:{}\"", admin[node]),
            ];
            let config = directory.join(format!("node-{node}.toml"));
            fs::write(&config, lines.join("\n"))?;
            programs.push(Program {
                path: self.restate_server.clone().into(),
                arguments: vec![format!("--config-file={}", config.display())],
                output: directory.join(format!("node-{node}.log")),
            });
        }
        let processes = programs.iter().map(Program::start).collect::<Result<_, _>>()?;

        let deployment = json!({ "uri": format!("http://127.0.0.1:{service}") });
        let register =
            async || Http::connect(admin[0]).await?.post("/deployments", &deployment).await;
        eventually("Restate does not register the service", register).await?;
        for (account, &port) in (0..PROBES).zip(ingress.iter().cycle()) {
            let path = format!("/Account/{}/deposit", key(account));
            let call = async || Http::connect(port).await?.post(&path, &json!(0)).await;
            eventually("Restate serves no calls", call).await?;
        }
        Ok(Cluster { ingress: ingress.to_vec(), admin: admin[0], _processes: processes })
    }
}

const LOOPBACK_UP: [&str; 5] = ["ip", "link", "set", "lo", "up"];

/// Fails unless loopback is the only network interface, and brings it up.
fn require_isolation() -> Fallible<()> {
    let devices = fs::read_to_string("/proc/self/net/dev")?;
    if !devices
        .lines()
        .filter_map(|line| line.split_once(':'))
        .map(|(name, _)| name.trim())
        .eq(["lo"])
    {
        return Err(
            "Restate was not started, because this network namespace has interfaces other than \
                    loopback and Restate checks for updates. Run `actors --modes restate`"
                .into(),
        );
    }
    if !Command::new(LOOPBACK_UP[0]).args(&LOOPBACK_UP[1..]).status()?.success() {
        return Err("cannot bring up the loopback interface".into());
    }
    Ok(())
}

/// The running nodes and service. Dropping this kills them.
struct Cluster {
    ingress: Vec<u16>,
    admin: u16,
    _processes: Vec<Process>,
}

/// Measures calls, transfers or workflows on a new cluster, and checks the sum of all balances.
pub(super) async fn measure(options: &measurement::Options) -> Fallible<Figures> {
    let cluster = options.restate.start(&options.directory).await?;
    let subject = options.subject;
    let mut customers = Vec::new();
    for &port in cluster.ingress.iter().cycle().take(options.clients) {
        customers.push(Customer {
            http: Http::connect(port).await?,
            accounts: options.accounts,
            subject,
        });
    }
    let time = seconds(options.seconds)?;
    let warm_up = WARM_UP.max(callers::warm_up_for(time));
    let (figures, acknowledged) =
        callers::run_during(customers, warm_up, measurement::wait(time), None).await?;

    let expected = if subject == Subject::RestateCalls { acknowledged } else { 0 };
    let query = json!({ "query": "SELECT sum(CAST(value_utf8 AS BIGINT)) AS cents FROM state" });
    let settled = async || {
        let answer = Http::connect(cluster.admin).await?.post("/query", &query).await?;
        let cents = &answer["rows"][0]["cents"];
        if *cents == expected {
            Ok(())
        } else {
            Err(format!("they hold {cents} cents, not {expected}"))
        }
    };
    eventually("Restate's accounts do not add up", settled).await?;
    Ok(measurement::named(&figures))
}

struct Customer {
    http: Http,
    accounts: u64,
    subject: Subject,
}

impl Caller for Customer {
    async fn call(&mut self, random: u64) -> Result<(), String> {
        if self.subject == Subject::RestateWorkflows {
            let sum = self.http.post(&format!("/Chain/{random}/run"), &json!(STEPS)).await?;
            return if sum == STEPS {
                Ok(())
            } else {
                Err(format!("{STEPS} steps add up to {sum}"))
            };
        }
        let (path, body) = if self.subject == Subject::RestateTransfers {
            let (from, to) = two_keys(random, self.accounts);
            (format!("/Account/{from}/pay"), json!({ "to": to, "cents": 1 }))
        } else {
            (format!("/Account/{}/deposit", key(random % self.accounts)), json!(1))
        };
        self.http.post(&path, &body).await.map(drop)
    }
}

/// A persistent HTTP/1.1 connection that exchanges JSON.
pub(super) struct Http(http1::SendRequest<String>);

impl Http {
    pub(super) async fn connect(port: u16) -> Result<Self, String> {
        let stream = TcpStream::connect(("127.0.0.1", port)).await.map_err(said)?;
        stream.set_nodelay(true).map_err(said)?;
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(said)?;
        tokio::spawn(connection);
        Ok(Self(sender))
    }

    pub(super) async fn post(&mut self, path: &str, body: &Value) -> Result<Value, String> {
        let request = Request::post(path)
            .header("host", "localhost")
            .header("content-type", "application/json")
            .header("accept", "application/json")
            .body(body.to_string())
            .map_err(said)?;
        let exchange = async {
            self.0.ready().await?;
            let (head, body) = self.0.send_request(request).await?.into_parts();
            Ok::<_, hyper::Error>((head.status, body.collect().await?.to_bytes()))
        };
        let answer =
            timeout(TIMEOUT, exchange).await.map_err(|_| format!("POST {path} timed out"))?;
        let (status, body) = answer.map_err(|error| format!("POST {path} failed: {error}"))?;
        if !status.is_success() {
            return Err(format!(
                "POST {path} returned {status}: {}",
                String::from_utf8_lossy(&body)
            ));
        }
        serde_json::from_slice(&body).map_err(said)
    }
}
