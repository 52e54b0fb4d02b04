//! Peer authentication with a shared secret or with certificates of one CA. Both sides refuse any other peer.

mod clients;
mod renewal;

use crate::common::{Journal, add};
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, CertificateRevocationListParams, DnType,
    IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose, RevokedCertParams, SerialNumber,
    date_time_ymd,
};
use std::{fs, path::PathBuf, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::mpsc::{UnboundedReceiver, unbounded_channel},
    time::timeout,
};
use vsr_replica::{
    CertificateFiles, Handle, PeerSecurity, ReplicaBuilder, ReplicaId, SecurityError,
    StaticAddresses, Tcp, TcpConfig, observe::TransportEvent,
};
use vsr_test_support::Directory;

const PATIENCE: Duration = Duration::from_secs(20);
const IDS: [ReplicaId; 2] = [ReplicaId(0), ReplicaId(1)];

/// What two replicas say of each other: whether they are connected, or why not.
struct Pair {
    replicas: Vec<(Tcp, Handle<Journal>)>,
    heard: [UnboundedReceiver<Result<(), String>>; 2],
}

impl Pair {
    async fn new(securities: [Option<PeerSecurity>; 2]) -> Self {
        let (mut listeners, mut addresses) = (Vec::new(), Vec::new());
        for id in IDS {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
            addresses.push((id, listener.local_addr().expect("it listens")));
            listeners.push(listener);
        }
        let mut replicas = Vec::new();
        let heard = [0, 1].map(|_| unbounded_channel());
        for (index, (listener, security)) in listeners.into_iter().zip(securities).enumerate() {
            let mut config = TcpConfig::new(IDS[index], IDS);
            config.security = security;
            config.renewal_interval = Duration::from_millis(10);
            let tcp = Tcp::listen(listener, config, StaticAddresses::new(addresses.clone()))
                .expect("valid");
            let tell = heard[index].0.clone();
            tcp.observe(move |event| {
                let told = match event {
                    TransportEvent::Connected { .. } => Ok(()),
                    TransportEvent::DialFailed { reason, .. } => Err(reason.to_string()),
                    TransportEvent::CallerLost { reason, .. } => Err(reason.to_string()),
                    TransportEvent::Disconnected { reason, .. } => Err(reason.to_string()),
                    TransportEvent::CertificatesUnusable { reason } => Err(reason.clone()),
                    _ => return,
                };
                let _ = tell.send(told);
            });
            let replica = tcp.start(ReplicaBuilder::new(IDS[index], IDS, Journal::default())).await;
            replicas.push((tcp, replica.expect("it starts")));
        }
        Self { replicas, heard: heard.map(|(_, heard)| heard) }
    }

    async fn work_together(&mut self) {
        let client = self.replicas[0].1.client();
        timeout(PATIENCE, add(&client, 1)).await.expect("they meet").expect("it is executed");
    }

    /// Both say why they are not connected.
    async fn are_strangers(&mut self, reasons: [&str; 2]) {
        for (replica, reason) in reasons.into_iter().enumerate() {
            self.says(replica, reason).await;
        }
    }

    async fn says(&mut self, replica: usize, reason: &str) {
        let mut all = Vec::new();
        let said = async {
            while let Some(told) = self.heard[replica].recv().await {
                let Err(told) = told else { continue };
                let found = told.contains(reason);
                all.push(told);
                if found {
                    return;
                }
            }
        };
        let in_time = timeout(PATIENCE, said).await;
        assert!(in_time.is_ok(), "replica {replica} says nothing of {reason:?}: {all:#?}");
    }
}

fn secret(of: u8) -> PeerSecurity {
    PeerSecurity::shared_secret([of; 32]).expect("long enough")
}

#[tokio::test]
async fn members_share_a_secret_and_a_peer_with_no_secret_or_another_is_refused() {
    Pair::new([Some(secret(b'a')), Some(secret(b'a'))]).await.work_together().await;
    let told = PeerSecurity::shared_secret("  short \n").expect_err("it can be guessed");
    assert_eq!(told, SecurityError::Short { bytes: 5 });
    let other = "the other side has another secret";
    Pair::new([Some(secret(b'a')), Some(secret(b'b'))]).await.are_strangers([other; 2]).await;
    Pair::new([Some(secret(b'a')), None]).await.are_strangers(["connected without TLS"; 2]).await;
}

#[tokio::test]
async fn a_byte_order_mark_and_crlf_do_not_change_the_secret() {
    let text = "0cc175b9c0f1b6a831c399e269772661\n92eb5ffee6ae2fec3ad71c777531578f\n";
    let saved_on_windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    Pair::new([text, &saved_on_windows].map(|it| PeerSecurity::shared_secret(it).ok()))
        .await
        .work_together()
        .await;
}

/// One replica after the other is restarted, twice.
#[tokio::test]
async fn a_group_gets_its_secret_while_it_serves() {
    let optional = || Some(secret(b'a').optional());
    for pair in [
        [optional(), None],
        [None, optional()],
        [optional(), optional()],
        [secret(b'a').into(), optional()],
    ] {
        Pair::new(pair).await.work_together().await;
    }
}

/// Who connects and says nothing is cut off, as without TLS; so is who stops in the middle.
#[tokio::test]
async fn a_silent_caller_is_cut_off() {
    let mut config = TcpConfig::new(IDS[0], IDS);
    config.security = Some(secret(b'a'));
    config.handshake_timeout = Duration::from_millis(20);
    let tcp =
        Tcp::bind("127.0.0.1:0", config, StaticAddresses::new([])).await.expect("a free port");
    for said in [&b""[..], &[0x16, 3, 1, 0, 200, 1]] {
        let mut caller = TcpStream::connect(tcp.local_addr()).await.expect("it listens");
        caller.write_all(said).await.expect("it is open");
        let mut rest = Vec::new();
        // An end or an error: it is closed.
        let _ = timeout(PATIENCE, caller.read_to_end(&mut rest)).await.expect("it is cut off");
    }
}

/// Signs certificates into a directory.
struct Authority {
    issuer: Issuer<'static, KeyPair>,
    directory: Directory,
}

impl Authority {
    fn new(subject: &str) -> Self {
        let directory = Directory::default();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![
            KeyUsagePurpose::KeyCertSign,
            KeyUsagePurpose::CrlSign,
            KeyUsagePurpose::DigitalSignature,
        ];
        params.distinguished_name.push(DnType::CommonName, subject);
        let key = KeyPair::generate().expect("there is entropy");
        let own = params.self_signed(&key).expect("valid");
        fs::write(directory.join("ca.pem"), own.pem()).expect("there is room");
        Self { issuer: Issuer::new(params, key), directory }
    }

    /// A certificate for a DNS name.
    fn sign(
        &self,
        file: &str,
        name: &str,
        change: impl FnOnce(&mut CertificateParams),
    ) -> CertificateFiles {
        let mut params = CertificateParams::new([name.to_owned()]).expect("a name");
        change(&mut params);
        let key = KeyPair::generate().expect("there is entropy");
        let signed: Certificate = params.signed_by(&key, &self.issuer).expect("valid");
        let path = |kind: &str| self.directory.join(format!("{file}.{kind}"));
        fs::write(path("pem"), signed.pem()).expect("there is room");
        fs::write(path("key"), key.serialize_pem()).expect("there is room");
        CertificateFiles {
            certificate: path("pem"),
            key: path("key"),
            authorities: self.directory.join("ca.pem"),
            revoked: None,
        }
    }

    /// A list with one certificate.
    fn revoke(&self, serial: u64) -> PathBuf {
        let revoked = RevokedCertParams {
            serial_number: SerialNumber::from(serial),
            revocation_time: date_time_ymd(2020, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2020, 1, 1),
            next_update: date_time_ymd(2090, 1, 1),
            crl_number: SerialNumber::from(1),
            issuing_distribution_point: None,
            revoked_certs: vec![revoked],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let path = self.directory.join("revoked.pem");
        fs::write(&path, list.signed_by(&self.issuer).expect("valid").pem().expect("text"))
            .expect("there is room");
        path
    }
}

fn with(files: &CertificateFiles) -> Option<PeerSecurity> {
    Some(PeerSecurity::certificates(files.clone()).expect("they belong together"))
}

#[tokio::test]
async fn certificates_are_for_a_cluster_or_for_one_of_its_replicas_and_others_are_refused() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let any = ours.sign("any", "cluster-0", |_| ());
    let second = ours.sign("second", "r1.cluster-0", |_| ());
    Pair::new([with(&any), with(&second)]).await.work_together().await;

    let refused = ["certificate is for"; 2];
    let first = ours.sign("first", "r0.cluster-0", |_| ());
    Pair::new([with(&any), with(&first)]).await.are_strangers(refused).await;
    let other = ours.sign("other", "cluster-7", |_| ());
    Pair::new([with(&any), with(&other)]).await.are_strangers(refused).await;

    let stranger = theirs.sign("stranger", "cluster-0", |_| ());
    Pair::new([with(&any), with(&stranger)]).await.are_strangers(["no authority"; 2]).await;
    let old = ours.sign("old", "cluster-0", |params| params.not_after = date_time_ymd(2020, 1, 1));
    Pair::new([with(&any), with(&old)]).await.are_strangers(["expired"; 2]).await;
    let early =
        ours.sign("early", "cluster-0", |params| params.not_before = date_time_ymd(2090, 1, 1));
    Pair::new([with(&any), with(&early)]).await.are_strangers(["not valid yet"; 2]).await;

    Pair::new([with(&any), Some(secret(b'a'))])
        .await
        .are_strangers(["authentication failed"; 2])
        .await;
    Pair::new([with(&any), None]).await.are_strangers(["connected without TLS"; 2]).await;
}

#[tokio::test]
async fn certificates_are_renewed_and_revoked_without_a_restart() {
    let ours = Authority::new("renewed");
    let serial = |of: u64| {
        move |params: &mut CertificateParams| params.serial_number = Some(SerialNumber::from(of))
    };
    let first = CertificateFiles {
        revoked: Some(ours.revoke(7)),
        ..ours.sign("first", "cluster-0", serial(1))
    };
    let second = ours.sign("second", "cluster-0", serial(2));
    let mut pair = Pair::new([with(&first), with(&second)]).await;
    pair.work_together().await;

    // Files are written one after the other: what does not fit together is not used.
    fs::write(&first.key, "half a k").expect("there is room");
    pair.says(0, "first.key: it contains no usable private key").await;
    ours.sign("first", "cluster-0", serial(3));
    pair.says(0, "renewed").await;
    pair.work_together().await;

    ours.revoke(2);
    pair.are_strangers(["was revoked"; 2]).await;
}
