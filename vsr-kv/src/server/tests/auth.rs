//! Authentication, read-only users and TLS.

use super::*;
use crate::{
    server::{Access, Reader},
    tls::{Tls, TlsFiles},
};
use fake::start_for;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::{
    TlsConnector,
    rustls::{
        ClientConfig, RootCertStore,
        pki_types::{CertificateDer, pem::PemObject as _},
    },
};
use vsr_test_support::{Directory, certificates::self_signed};

const NOAUTH: &str = "-NOAUTH Authentication required.";
const WRONG: &str = "-WRONGPASS invalid username-password pair or user is disabled.";

async fn guarded() -> fake::Server {
    guarded_with(None).await
}

async fn guarded_with(tls: Option<Tls>) -> fake::Server {
    let password = |text: &str| Password::from(text.to_owned());
    let settings = Settings { requirepass: Some(password("secret")), ..Settings::default() };
    let reader = Reader { name: "grafana".into(), password: password("graphs") };
    start_for(&Fake::default(), settings, Access { tls, readers: vec![reader] }).await
}

#[tokio::test]
async fn a_reader_reads_and_changes_nothing() {
    let server = guarded().await;
    let mut writer = server.connect().await;
    writer.exchange("AUTH secret", "+OK").await;
    writer.exchange("SET k v", "+OK").await;
    let mut reader = server.connect().await;
    reader.exchange("AUTH grafana graphs", "+OK").await;
    for line in [
        "SET k w",
        "DEL k",
        "GETEX k PERSIST",
        "RENAME k l",
        "EVAL x 0",
        "SCRIPT FLUSH",
        "FLUSHALL",
        "VSR.REMOVE 1",
        "VSR.CRASH 0",
    ] {
        let name = line.split(' ').next().expect("a word").to_lowercase();
        let expected =
            format!("-NOPERM User grafana has no permissions to run the '{name}' command");
        reader.exchange(line, &expected).await;
    }
    reader.exchange("MULTI", "+OK").await;
    reader.exchange("GET k", "+QUEUED").await;
    reader
        .exchange("INCR k", "-NOPERM User grafana has no permissions to run the 'incr' command")
        .await;
    reader.exchange("EXEC", "-EXECABORT Transaction discarded because of previous errors.").await;
    reader.exchange("GET k", "$1\r\nv").await;
    // Passwords would be tried there without a pause.
    reader.exchange("MULTI", "+OK").await;
    reader
        .exchange("AUTH guess", "-NOPERM User grafana has no permissions to run the 'auth' command")
        .await;
    reader.exchange("DISCARD", "+OK").await;
    // A later AUTH switches the user, in both directions.
    reader.exchange("AUTH default secret", "+OK").await;
    reader.exchange("SET k w", "+OK").await;
    reader.exchange("AUTH grafana graphs", "+OK").await;
    reader
        .exchange("DEL k", "-NOPERM User grafana has no permissions to run the 'del' command")
        .await;
    reader.exchange("AUTH grafana secret", WRONG).await;
    reader.exchange("AUTH graphs", WRONG).await;
}

#[tokio::test]
async fn a_tls_port_refuses_plaintext_clients_and_serves_tls_clients() {
    let (directory, made) = (Directory::default(), self_signed());
    let (certificate, key) =
        (directory.write("cert.pem", &made.0), directory.write("key.pem", &made.1));
    let files = TlsFiles { certificate: certificate.clone(), key, authorities: None };
    let server = guarded_with(Some(Tls::new(files).expect("they belong together"))).await;

    let mut plain = server.connect().await;
    plain.send("PING\r\n").await;
    plain
        .expect("-ERR this port speaks TLS: connect with `redis-cli --tls`, or to rediss://\r\n")
        .await;
    plain.expect_end().await;

    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(&certificate).expect("readable")).expect("valid");
    let builder = ClientConfig::builder_with_provider(vsr_actor::pki::provider());
    let config = builder
        .with_safe_default_protocol_versions()
        .expect("TLS 1.3")
        .with_root_certificates(roots)
        .with_no_client_auth();
    let connector = TlsConnector::from(Arc::new(config));
    let stream = TcpStream::connect(server.address()).await.expect("it listens");
    let mut client = connector
        .connect(server.address().ip().into(), stream)
        .await
        .expect("it has that certificate");
    // More than the sockets hold: what TLS keeps is written, too.
    let value = "v".repeat(1 << 20);
    let said = format!(
        "AUTH secret\r\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${}\r\n{value}\r\nGET k\r\nQUIT\r\n",
        value.len()
    );
    client.write_all(said.as_bytes()).await.expect("it is open");
    let mut answer = String::new();
    client.read_to_string(&mut answer).await.expect("an orderly end");
    assert_eq!(answer, format!("+OK\r\n+OK\r\n${}\r\n{value}\r\n+OK\r\n", value.len()));
}

#[tokio::test]
async fn unauthenticated_clients_can_neither_read_nor_write() {
    let server = guarded().await;
    let mut peer = server.connect().await;
    for line in [
        "SET k v",
        "GET k",
        "PING",
        "INFO",
        "COMMAND",
        "CLIENT LIST",
        "MULTI",
        "EXEC",
        "VSR.CRASH 0",
        "NOPE",
        "GET",
        "READONLY",
    ] {
        peer.exchange(line, NOAUTH).await;
    }
    for line in ["AUTH wrong", "AUTH other secret", "HELLO 3 AUTH default wrong", "AUTH secrets"] {
        peer.exchange(line, WRONG).await;
    }
    peer.send("HELLO 3\r\n").await;
    peer.expect("-NOAUTH HELLO must be called with the client already authenticated").await;
    peer.skip_to("\r\n").await;
    peer.exchange("AUTH a b c", "-ERR syntax error").await;
    peer.exchange("RESET", "+RESET").await;
    peer.send("QUIT\r\n").await;
    peer.expect("+OK\r\n").await;
    peer.expect_end().await;
    let mut other = server.connect().await;
    other.exchange("AUTH secret", "+OK").await;
    other.exchange("EXISTS k", ":0").await;
}

#[tokio::test]
async fn clients_with_an_outdated_password_do_not_lock_out_the_others() {
    let server = guarded().await;
    let mut outdated = Vec::new();
    for _ in 0..30 {
        let mut peer = server.connect().await;
        // The reply to the first command arrives once the second has its place in the throttle.
        peer.send("PING\r\nAUTH old\r\n").await;
        peer.expect(&format!("{NOAUTH}\r\n")).await;
        outdated.push(peer);
    }
    outdated.last_mut().expect("there are some").expect("-ERR too many wrong passwords").await;
    for _ in 0..20 {
        server.connect().await.exchange("AUTH secret", "+OK").await;
    }
}

#[tokio::test]
async fn pipelined_guesses_end_at_the_auth_timeout() {
    let settings =
        Settings { requirepass: Some(Password::from("secret".to_owned())), ..Settings::default() };
    let server =
        fake::start_within(&Fake::default(), settings, Access::default(), Bounds::default()).await;
    let mut stream = TcpStream::connect(server.address()).await.expect("it listens");
    let guesses: String = (0..50).map(|guess| format!("AUTH {guess}\r\n")).collect();
    stream.write_all(guesses.as_bytes()).await.expect("it is open");
    stream.read_u8().await.expect("the first reply");
    tokio::time::pause();
    let mut replies = String::new();
    stream.read_to_string(&mut replies).await.expect("an orderly end");
    // Eight guesses take 6.35 s, and each further one 5 s, so the 14th would come after 30 s.
    assert!(replies.lines().count() <= 13, "{replies}");
}

#[tokio::test]
async fn an_authenticated_client_is_served_until_reset() {
    let server = guarded().await;
    for admits in ["AUTH secret", "AUTH default secret"] {
        let mut peer = server.connect().await;
        // In one piece: what follows a password is served.
        peer.send(&format!("{admits}\r\nSET k v\r\n")).await;
        peer.expect("+OK\r\n+OK\r\n").await;
        peer.exchange("AUTH wrong", WRONG).await;
        peer.exchange("GET k", "$1\r\nv").await;
        peer.exchange("RESET", "+RESET").await;
        peer.exchange("GET k", NOAUTH).await;
    }
    let mut peer = server.connect().await;
    peer.send("HELLO 3 AUTH default secret SETNAME me\r\n").await;
    peer.expect("%7\r\n").await;
    peer.skip_to("*0\r\n").await;
    peer.exchange("CLIENT GETNAME", "$2\r\nme").await;
    peer.exchange("GET missing", "_").await;
}

#[tokio::test]
async fn requests_have_small_size_limits_before_auth() {
    let server = guarded().await;
    let mut peer = server.connect().await;
    peer.send("*2\r\n$4\r\nAUTH\r\n$20000\r\n").await;
    peer.expect(
        "-ERR Protocol error: invalid bulk length (the limit before AUTH is 16384 bytes)\r\n",
    )
    .await;
    peer.expect_end().await;
    let mut peer = server.connect().await;
    peer.send("*11\r\n").await;
    peer.expect(
        "-ERR Protocol error: invalid multibulk length (the limit before AUTH is 10 arguments)\r\n",
    )
    .await;
    peer.expect_end().await;
    let mut peer = server.connect().await;
    let value = "v".repeat(20_000);
    peer.send(&format!("AUTH secret\r\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$20000\r\n{value}\r\n")).await;
    peer.expect("+OK\r\n+OK\r\n").await;
}
