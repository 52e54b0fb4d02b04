//! The servers and the router as processes, and their callers.

use ring::digest::{SHA256, digest};
use serde_json::Value;
use std::{
    io::{self, Read, Write},
    net::{TcpListener, TcpStream},
};
use vsr_test_support::{
    Directory, PATIENCE, Process, ProcessGroup, command, free_ports, get, http, until,
};

pub(crate) const BINARY: &str = env!("CARGO_BIN_EXE_tenants");
const SECRET: &str = "a secret that all the groups of this test share";

/// A group with one tenant, whose token is its name. The token `staff` may do anything.
pub(crate) struct Servers {
    pub(crate) processes: Vec<Process>,
    pub(crate) group: ProcessGroup,
    tenant: &'static str,
}

impl Servers {
    pub(crate) fn new(tenant: &'static str, replicas: usize) -> Self {
        Self { processes: Vec::new(), group: ProcessGroup::new(replicas), tenant }
    }

    pub(crate) fn entry(&self, tenant: &str) -> String {
        let clients: Vec<_> = self.group.ports.iter().map(|ports| ports.client_address()).collect();
        entry(tenant, self.group.ports[0].http, &clients)
    }

    pub(crate) fn start(&mut self, table: &str) {
        self.write_table(table);
        self.spawn_all();
    }

    pub(crate) fn write_table(&self, table: &str) {
        self.group.directory.write("table.toml", table);
    }

    pub(crate) fn spawn_all(&mut self) {
        let tenant = self.tenant;
        let tokens = grant("staff", "'*'", "")
            + &grant(tenant, "'account/balance', 'transfer/*'", &format!("{tenant}/"));
        self.group.directory.write("tokens.toml", tokens);
        self.group.directory.write("secret", SECRET);

        self.processes = (0..self.group.ports.len()).map(|id| self.spawn(id)).collect();
    }

    pub(crate) fn spawn(&self, id: usize) -> Process {
        let line = format!(
            "{} --http-listen 127.0.0.1:{} --http-tokens tokens.toml --table table.toml \
             --client-secret-file secret --groups-secret-file secret",
            self.group.serve_line(id),
            self.group.ports[id].http
        );
        self.group.spawn(BINARY, &line)
    }

    pub(crate) fn admit(&self, tenant: &str) {
        self.group.await_ready(0);
        let admin = self.group.ports[0].admin_address();
        let line = format!(r#"actors send tenant {tenant} {{"Admit":{{}}}} --admin {admin}"#);
        self.group.spawn(BINARY, &line).await_success();
    }
}

pub(crate) fn entry(tenant: &str, gateway: u16, clients: &[String]) -> String {
    let addresses = format!("gateway = 'http://127.0.0.1:{gateway}'\nclients = {clients:?}");
    format!("[[group]]\nname = 'of-{tenant}'\n{addresses}\ntenants = ['{tenant}']\n")
}

/// Returns the entry of a group whose gateway and client port are this listener.
pub(crate) fn entry_at(tenant: &str, gateway: &TcpListener) -> String {
    let address = gateway.local_addr().unwrap();
    entry(tenant, address.port(), &[address.to_string()])
}

fn grant(token: &str, routes: &str, prefix: &str) -> String {
    let hash = digest(&SHA256, token.as_bytes());
    let hash: String = hash.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
    let scope = format!("routes = [{routes}]\nkey-prefixes = ['{prefix}']");
    format!("[[token]]\nname = '{token}'\nsha256 = '{hash}'\n{scope}\n")
}

pub(crate) struct Router {
    pub(crate) process: Process,
    pub(crate) address: String,
    pub(crate) directory: Directory,
}

impl Router {
    pub(crate) fn start(table: &str) -> Self {
        let directory = Directory::default();
        directory.write("table.toml", table);

        let address = format!("127.0.0.1:{}", free_ports(1));
        let line = format!("route --table table.toml --listen {address}");
        let process = Process::spawn(&mut command(BINARY, &line, &directory), &directory);
        until(|| get(&address, "/healthz").map_err(|error| error.to_string()));
        Self { process, address, directory }
    }

    pub(crate) fn send(&self, request: &str) -> (u16, Value) {
        parse(&http(&self.address, request, None).unwrap())
    }

    /// Repeats a request with the same keys until it has a final answer, as a caller must.
    pub(crate) fn call(&self, token: &str, line: &str, body: Value) -> (u16, Value) {
        until(|| match self.send(&request(token, line, &body)) {
            (202 | 503, answer) => Err(answer.to_string()),
            answer => Ok(answer),
        })
    }

    pub(crate) fn balance(&self, account: &str) -> Value {
        self.call("staff", &format!("GET /account/balance?key={account}"), Value::Null).1
    }
}

/// The request's line is also its idempotency key.
pub(crate) fn request(token: &str, line: &str, body: &Value) -> String {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    format!(
        "{line} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nAuthorization: Bearer {token}\r\n\
         Idempotency-Key: {line}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
}

pub(crate) fn parse(response: &str) -> (u16, Value) {
    let (head, body) = response.split_once("\r\n\r\n").expect("the response has a head");
    (head[9..12].parse().unwrap(), serde_json::from_str(body).expect(response))
}

/// Sends a request, and returns the caller's and the gateway's connection once it has arrived.
pub(crate) fn forwarded(
    router: &Router,
    request: &str,
    gateway: &TcpListener,
) -> (TcpStream, TcpStream) {
    let mut caller = TcpStream::connect(&router.address).unwrap();
    caller.write_all(request.as_bytes()).unwrap();

    gateway.set_nonblocking(true).unwrap();
    let (mut accepted, _address) = until(|| gateway.accept().map_err(|error| error.to_string()));
    accepted.set_nonblocking(false).unwrap();
    accepted.set_read_timeout(Some(PATIENCE)).unwrap();
    accepted.read_exact(&mut [0; 3]).unwrap();
    (caller, accepted)
}

pub(crate) fn response_to(caller: TcpStream) -> (u16, Value) {
    caller.set_read_timeout(Some(PATIENCE)).unwrap();
    parse(&io::read_to_string(caller).unwrap())
}
