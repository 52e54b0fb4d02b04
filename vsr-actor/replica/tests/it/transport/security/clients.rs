//! TLS between client ports and remote clients.

use super::{Authority, PATIENCE};
use crate::common::{Ask, Journal, cluster};
use rcgen::{ExtendedKeyUsagePurpose, SerialNumber};
use std::{fs, time::Duration};
use vsr_replica::{
    CertificateFiles, ClientListener, ClientPort, ClientSecurity, Cluster, ConnectError,
    PeerSecurity, RemoteClient, ReplicaId,
};
use vsr_test_support::Wait;

async fn listen(cluster: &Cluster<Journal>, security: ClientSecurity) -> ClientListener {
    ClientPort::new(&cluster.handle(ReplicaId(0)).unwrap())
        .listen("127.0.0.1:0", security)
        .await
        .unwrap()
}

/// Connects and sends a request, or returns why the client was refused.
async fn connect(
    port: &ClientListener,
    security: ClientSecurity,
) -> Result<RemoteClient<Journal>, String> {
    match RemoteClient::connect([format!("localhost:{}", port.local_addr().port())], security).await
    {
        Ok(client) => Ok(client.request(Ask::Add(1)).await.map(|_| client.clone()).unwrap()),
        Err(ConnectError::Refused { reason, .. }) => Err(reason),
        Err(error) => panic!("{error}"),
    }
}

fn secret(of: u8) -> ClientSecurity {
    ClientSecurity::shared_secret([of; 32]).unwrap()
}

fn with(files: &CertificateFiles) -> ClientSecurity {
    ClientSecurity::certificates(files.clone()).unwrap()
}

#[tokio::test]
async fn only_a_client_with_the_secret_is_served() {
    let cluster = cluster(1).await;
    let (secured, plain) =
        (listen(&cluster, secret(b'a')).await, listen(&cluster, ClientSecurity::none()).await);
    let good = connect(&secured, secret(b'a')).await.unwrap();
    for (port, security, reason) in [
        (&secured, secret(b'b'), "the other side has another secret"),
        (&secured, ClientSecurity::none(), "the server uses TLS"),
        (&plain, secret(b'a'), "the other side does not use TLS"),
    ] {
        let refusal = connect(port, security).await.unwrap_err();
        assert!(refusal.contains(reason), "{refusal}");
    }
    assert_eq!(good.request(Ask::Read).await.unwrap(), [1]);
}

#[tokio::test]
async fn the_keys_of_clients_and_of_peers_differ_even_with_one_secret() {
    let port = listen(&cluster(1).await, secret(b'a')).await;
    let stream = tokio::net::TcpStream::connect(port.local_addr()).await.unwrap();
    assert!(PeerSecurity::shared_secret([b'a'; 32]).unwrap().connect(stream).await.is_err());
}

#[tokio::test]
async fn both_sides_verify_certificates_and_a_client_cannot_pose_as_a_port() {
    let (cluster, ours, theirs) =
        (cluster(1).await, Authority::new("web-ours"), Authority::new("web-theirs"));
    let web = ours.sign("web", "web", |_| ());
    for name in ["localhost", "cluster-0", "r0.cluster-0"] {
        let port = listen(&cluster, with(&ours.sign("port", name, |_| ()))).await;
        connect(&port, with(&web)).await.unwrap();
        let stranger = CertificateFiles {
            authorities: web.authorities.clone(),
            ..theirs.sign("x", "web", |_| ())
        };
        assert!(connect(&port, with(&stranger)).await.unwrap_err().contains("no authority"));
        assert!(connect(&port, secret(b'a')).await.is_err());
    }
    let refusal = connect(&listen(&cluster, with(&web)).await, with(&web)).await.unwrap_err();
    assert_eq!(
        refusal,
        "the port's certificate needs one of the names localhost, cluster-0 or r0.cluster-0"
    );
}

#[tokio::test]
async fn a_certificate_may_name_the_ip_address_of_a_port() {
    let (cluster, authority) = (cluster(1).await, Authority::new("web-address"));
    let web = with(&authority.sign("web", "web", |_| ()));
    for (name, is_valid) in [("127.0.0.1", true), ("127.0.0.2", false)] {
        let port = listen(&cluster, with(&authority.sign("port", name, |_| ()))).await;
        let connected = RemoteClient::<Journal>::connect([port.local_addr()], web.clone()).await;
        assert_eq!(connected.is_ok(), is_valid, "{name}: {connected:?}");
    }
}

#[tokio::test]
async fn a_revoked_client_is_disconnected_and_returns_with_a_renewed_certificate() {
    let (cluster, authority) = (cluster(1).await, Authority::new("web-renewal"));
    let sign = |file, name, serial: u64, usage| {
        authority.sign(file, name, |params| {
            (params.serial_number, params.extended_key_usages) =
                (Some(SerialNumber::from(serial)), vec![usage]);
        })
    };
    let server = sign("port", "localhost", 1, ExtendedKeyUsagePurpose::ServerAuth);
    let port = listen(&cluster, with(&server)).await;
    let client = connect(&port, with(&sign("web", "web", 2, ExtendedKeyUsagePurpose::ClientAuth)))
        .await
        .unwrap();

    let both =
        [fs::read(&server.authorities).unwrap(), fs::read(authority.revoke(2)).unwrap()].concat();
    fs::write(&server.authorities, both).unwrap();
    Wait::every(Duration::from_millis(10))
        .at_most(PATIENCE)
        .until("the port closes its connections", async || client.primary_hint().is_none())
        .await;
    assert!(client.with_deadline(Duration::from_millis(300)).request(Ask::Add(2)).await.is_err());

    sign("web", "web", 3, ExtendedKeyUsagePurpose::ClientAuth);
    assert_eq!(client.with_deadline(PATIENCE).request(Ask::Read).await.unwrap(), [1]);
}
