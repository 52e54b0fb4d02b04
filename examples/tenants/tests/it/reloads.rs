//! Processes whose table or certificate changes while they run.

use crate::programs::{BINARY, Router, Servers, entry_at, forwarded, request};
use serde_json::{Value, json};
use std::{
    fs::{self, File},
    io::{self, Write},
    net::{TcpListener, TcpStream},
    os::unix::fs::symlink,
    path::Path,
    thread,
};
use tokio_rustls::rustls::{
    ClientConfig, ClientConnection, RootCertStore,
    crypto::ring,
    pki_types::{CertificateDer, pem::PemObject},
};
use vsr_test_support::{
    Directory, PATIENCE, Process, certificates::self_signed, command, free_ports, until,
};

#[test]
fn a_new_tenant_and_a_new_group_receive_money_without_a_restart() {
    let mut east = Servers::new("acme", 1);
    east.start(&east.entry("acme"));
    east.admit("acme");

    let router = Router::start(&east.entry("acme"));
    open_with_money(&router, "acme/ada");
    let early = transfer(&router, "acme/ada/early", "globex/bob").to_string();
    assert!(early.contains("unknown-tenant"), "{early}");

    let mut west = Servers::new("globex", 1);
    let table =
        east.entry("acme").replace("['acme']", "['acme', 'initech']") + &west.entry("globex");
    west.start(&table);
    west.admit("globex");
    east.admit("initech");

    east.write_table(&table);
    router.directory.write("table.toml", &table);
    for process in [&east.processes[0], &router.process] {
        await_log(process, "the table has changed: groups=2 tenants=3");
    }

    for (key, payee) in [("acme/ada/1", "initech/joe"), ("acme/ada/2", "globex/bob")] {
        open_with_money(&router, payee);
        transfer(&router, key, payee);
        assert_eq!(router.balance(payee), 1300);
    }
    assert_eq!(router.balance("acme/ada"), 400);
}

#[test]
fn the_sagas_dial_the_new_client_addresses_of_a_group() {
    let mut east = Servers::new("acme", 1);
    let table = east.entry("acme");
    east.start(&table);
    east.admit("acme");

    let router = Router::start(&table);
    open_with_money(&router, "acme/ada");
    open_with_money(&router, "acme/eve");
    transfer(&router, "acme/ada/1", "acme/eve");
    assert_eq!(router.balance("acme/eve"), 1300);

    // The old address still answers, so no failure replaces its client.
    let moved = TcpListener::bind("127.0.0.1:0").unwrap();
    east.write_table(&entry_at("acme", &moved));
    await_log(&east.processes[0], "the table has changed");

    router.call("acme", "POST /transfer/start?key=acme/ada/2", payment("acme/eve"));
    moved.set_nonblocking(true).unwrap();
    until(|| moved.accept().map_err(|error| error.to_string()));
}

#[test]
fn a_half_written_table_refunds_nothing() {
    let mut east = Servers::new("acme", 1);
    let half = Servers::new("globex", 1).entry("globex");
    let whole = half.clone() + &east.entry("acme");

    let path = east.group.directory.join("table.toml");
    replace_by_pipe(&path);
    east.spawn_all();
    for text in [&half, &whole, &whole] {
        next_read(&path).write_all(text.as_bytes()).unwrap();
    }

    east.admit("acme");
    let router = Router::start(&whole);
    open_with_money(&router, "acme/ada");
    open_with_money(&router, "acme/eve");
    transfer(&router, "acme/ada/1", "acme/eve");
    assert_eq!(router.balance("acme/eve"), 1300, "at the start");

    for text in [&half, &whole, &half] {
        next_read(&path).write_all(text.as_bytes()).unwrap();
    }
    let _unanswered = next_read(&path);
    transfer(&router, "acme/ada/2", "acme/eve");
    assert_eq!(router.balance("acme/eve"), 1600, "while it runs");
}

#[test]
fn a_broken_table_leaves_the_previous_one_in_use_with_one_warning() {
    let gateway = TcpListener::bind("127.0.0.1:0").unwrap();
    let table = entry_at("acme", &gateway);
    let router = Router::start(&table);
    let path = router.directory.join("table.toml");
    let read = request("acme", "GET /account/balance?key=acme/ada", &Value::Null);

    fs::remove_file(&path).unwrap();
    await_log(&router.process, "cannot use the --table table.toml: No such file");
    forwarded(&router, &read, &gateway);

    for (text, message) in [
        ("[[group", "TOML parse error at line 1"),
        (&table.replace("http:", "https:"), "name its CA with --cacert"),
        ("", "it has no group"),
    ] {
        fs::write(&path, text).unwrap();
        await_log(&router.process, message);
        forwarded(&router, &read, &gateway);
    }

    // The fault stays the same through many reads, and through an edit.
    replace_by_pipe(&path);
    for text in ["", "", "", "group = []", "group = []", "group = []", &table, &table, &table] {
        next_read(&path).write_all(text.as_bytes()).unwrap();
    }
    await_log(&router.process, "the table has changed: groups=1 tenants=1");

    let log = router.process.output();
    assert_eq!(log.matches("the previous table stays in use").count(), 4, "{log}");
}

#[test]
fn a_new_table_keeps_the_count_of_requests_in_flight() {
    let hanging = TcpListener::bind("127.0.0.1:0").unwrap();
    let added = TcpListener::bind("127.0.0.1:0").unwrap();
    let router = Router::start(&entry_at("acme", &hanging));

    let read = request("acme", "GET /account/balance?key=acme/ada", &Value::Null);
    let _waiting: Vec<_> = (0..256).map(|_place| forwarded(&router, &read, &hanging)).collect();

    let table = entry_at("globex", &added) + &entry_at("acme", &hanging);
    router.directory.write("table.toml", table);
    await_log(&router.process, "the table has changed");

    assert_eq!(router.send(&read).1["code"], "unavailable");
    forwarded(&router, &read.replace("acme", "globex"), &added);
}

#[test]
fn the_router_takes_a_renewed_certificate_once_its_key_matches() {
    let (old, old_key) = self_signed();
    let (new, new_key) = self_signed();
    let directory = Directory::default();
    directory.write("table.toml", Servers::new("acme", 1).entry("acme"));
    mount(&directory, "first", &old, &old_key);

    let address = format!("127.0.0.1:{}", free_ports(1));
    let files = "--table table.toml --tls-cert secrets/tls.crt --tls-key secrets/tls.key";
    let line = format!("route {files} --listen {address}");
    let router = Process::spawn(&mut command(BINARY, &line, &directory), &directory);
    await_log(&router, "the router listens");

    mount(&directory, "half", &new, &old_key);
    await_log(&router, "the previous certificate stays in use");
    handshake(&address, &old).unwrap();

    mount(&directory, "renewed", &new, &new_key);
    await_log(&router, "the certificate has changed");
    handshake(&address, &new).unwrap();
    handshake(&address, &old).unwrap_err();
}

#[track_caller]
fn await_log(process: &Process, text: &str) {
    until(|| {
        let log = process.output();
        if log.contains(text) { Ok(()) } else { Err(format!("{text:?} is not in:\n{log}")) }
    });
}

fn open_with_money(router: &Router, account: &str) {
    for (method, body) in [("open", json!({})), ("deposit", json!({ "cents": 1000 }))] {
        let answer = router.call("staff", &format!("POST /account/{method}?key={account}"), body);
        assert_eq!(answer.0, 200, "{}", answer.1);
    }
}

fn payment(payee: &str) -> Value {
    json!({ "to": payee, "cents": 300 })
}

/// Runs a transfer to its end, and returns its result.
fn transfer(router: &Router, key: &str, payee: &str) -> Value {
    router.call("acme", &format!("POST /transfer/start?key={key}"), payment(payee));
    router.call("acme", &format!("GET /transfer/result?key={key}"), Value::Null).1
}

/// With a named pipe, the test decides what each single read of the file returns.
fn replace_by_pipe(path: &Path) {
    let directory = path.parent().unwrap();
    assert!(command("mkfifo", "pipe", directory).status().unwrap().success());
    fs::rename(directory.join("pipe"), path).unwrap();
}

/// Waits until the process opens the pipe. Its read ends when the returned file is dropped.
fn next_read(path: &Path) -> File {
    let pipe = path.to_owned();
    let opening = thread::spawn(|| File::options().write(true).open(pipe));
    until(|| opening.is_finished().then_some(()).ok_or("the table is not read again".into()));

    // The next read gets its own pipe, or two texts could run together.
    replace_by_pipe(path);
    opening.join().unwrap().unwrap()
}

/// Replaces the directory `secrets` as the kubelet does, by swapping a symbolic link.
fn mount(directory: &Directory, version: &str, cert: &str, key: &str) {
    fs::create_dir(directory.join(version)).unwrap();
    directory.write(&format!("{version}/tls.crt"), cert);
    directory.write(&format!("{version}/tls.key"), key);

    symlink(version, directory.join("link")).unwrap();
    fs::rename(directory.join("link"), directory.join("secrets")).unwrap();
}

/// Connects as a caller that trusts only this certificate.
#[allow(deprecated, reason = "ring has no post-quantum algorithms, but the router uses it anyway")]
fn handshake(address: &str, trusted: &str) -> io::Result<()> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(trusted.as_bytes()).unwrap()).unwrap();
    let config = ClientConfig::builder_with_provider(ring::default_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();

    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(PATIENCE))?;

    let mut tls = ClientConnection::new(config.into(), "127.0.0.1".try_into().unwrap()).unwrap();
    tls.complete_io(&mut stream).map(drop)
}
