//! Tests of TLS on the admin port, and of certificate renewal.

use super::*;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyIdMethod, KeyPair, RevokedCertParams, date_time_ymd,
};
use tokio::net::TcpListener;
use tokio_rustls::rustls::HandshakeKind;
use vsr_test_support::Directory;

type Ca = CertifiedIssuer<'static, KeyPair>;
type Change = fn(&mut CertificateParams);

fn ca(name: &str, parent: Option<&Ca>) -> Ca {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.not_after = date_time_ymd(2080, 1, 1);
    params.distinguished_name.push(DnType::CommonName, name);
    let key = KeyPair::generate().expect("entropy");
    match parent {
        Some(parent) => Ca::signed_by(params, key, parent),
        None => Ca::self_signed(params, key),
    }
    .expect("valid")
}

/// A root CA, and a directory that is removed with it.
struct Files {
    directory: Directory,
    root: Ca,
}

impl Files {
    fn new() -> Self {
        let files = Self { directory: Directory::default(), root: ca("root", None) };
        files.directory.write("ca", files.root.pem());
        files
    }

    /// Writes a key, a certificate and `issuers` into one file.
    fn issue(&self, file: &str, host: &str, ca: &Ca, issuers: &str, change: Change) -> PathBuf {
        let mut params = CertificateParams::new([host.to_owned()]).expect("a name");
        params.use_authority_key_identifier_extension = true;
        params.not_after = date_time_ymd(2070, 1, 1);
        change(&mut params);
        let key = KeyPair::generate().expect("entropy");
        let certificate = params.signed_by(&key, ca).expect("valid").pem();
        self.directory.write(file, [&key.serialize_pem(), &certificate, issuers].concat())
    }

    fn server(&self, asks_for_certificates: bool) -> Tls {
        let certificate = self.issue("server", "db.vsr.example", &self.root, "", |_| ());
        let authorities = asks_for_certificates.then(|| self.directory.join("ca"));
        Tls::new(TlsFiles { key: certificate.clone(), certificate, authorities }).expect("valid")
    }

    fn client(&self, identity: Option<PathBuf>) -> Connector {
        let flags = ClientTls {
            cacert: Some(self.directory.join("ca")),
            cert: identity.clone(),
            key: identity,
        };
        flags.connector().expect("valid").expect("with TLS")
    }
}

/// Returns the kind of the handshake, or the client's explanation of its failure.
async fn connect(server: &Tls, client: &Connector, host: &str) -> Result<HandshakeKind, String> {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("it is bound");
    let serve = async {
        let mut stream = server.accept(listener.accept().await?.0, b"").await?;
        stream.shutdown().await.map(|()| stream)
    };
    let call = async {
        let mut stream = client.connect(TcpStream::connect(address).await?, host).await?;
        // Session tickets and the verdict on a client certificate arrive after the handshake.
        stream.read_to_end(&mut Vec::new()).await?;
        Ok::<_, io::Error>(stream.get_ref().1.handshake_kind().expect("it is complete"))
    };
    tokio::join!(serve, call)
        .1
        .map_err(|error| explain(&error).unwrap_or_else(|| format!("not TLS: {error}")))
}

#[tokio::test]
async fn a_certificate_that_clients_would_reject_is_not_used() {
    let files = Files::new();
    let (server, client, root) = (files.server(false), files.client(None), &files.root);
    let (foreign, namesake, intermediate) =
        (ca("foreign", None), ca("root", None), ca("sub", Some(root)));
    let cases: [(&str, &Ca, Change, &str); 7] = [
        (
            "db.vsr.example",
            root,
            |it| it.not_after = date_time_ymd(2020, 1, 1),
            "expired at 2020-01-01",
        ),
        ("db.vsr.example", root, |it| it.not_before = date_time_ymd(2060, 1, 1), "not valid yet"),
        (
            "db.vsr.example",
            root,
            |it| it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth],
            "serverAuth",
        ),
        ("other.vsr.example", root, |_| (), "lacks the name db.vsr.example"),
        ("db.vsr.example", &foreign, |_| (), "another CA"),
        ("db.vsr.example", &namesake, |_| (), "another CA"),
        ("db.vsr.example", &intermediate, |_| (), "lacks its intermediate"),
    ];
    for (host, ca, change, reason) in cases {
        files.issue("server", host, ca, "", change);
        let error = server.renew().expect_err(reason).to_string();
        assert!(error.contains(reason), "{reason}: {error}");
        connect(&server, &client, "db.vsr.example").await.expect(reason);
    }
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "not a CA");
    let not_a_ca =
        Ca::signed_by(params, KeyPair::generate().expect("entropy"), root).expect("valid");
    for (ca, sent, reason) in [
        (&not_a_ca, &not_a_ca, "not a CA"),
        (&intermediate, &ca("sub", Some(root)), "does not verify"),
    ] {
        files.issue("server", "db.vsr.example", ca, &sent.pem(), |_| ());
        let error = server.renew().expect_err(reason).to_string();
        assert!(error.contains(reason), "{reason}: {error}");
    }
    files.issue("server", "*.vsr.example", &intermediate, &intermediate.pem(), |_| ());
    assert_eq!([server.renew(), server.renew()], [Ok(true), Ok(false)]);
    connect(&server, &client, "other.vsr.example").await.expect("the new certificate is in use");
}

#[tokio::test]
async fn sessions_are_not_resumed() {
    let files = Files::new();
    let server = files.server(true);
    let client = files.client(Some(files.issue("client", "app", &files.root, "", |_| ())));
    for _ in 0..2 {
        assert_eq!(connect(&server, &client, "db.vsr.example").await, Ok(HandshakeKind::Full));
    }
}

#[tokio::test]
async fn a_crl_in_the_ca_file_is_enforced_even_beside_a_bad_certificate() {
    let files = Files::new();
    let server = files.server(true);
    let client = files.client(Some(
        files.issue("client", "app", &files.root, "", |it| it.serial_number = Some(2.into())),
    ));
    connect(&server, &client, "db.vsr.example").await.expect("not revoked yet");
    let (past, future) = (date_time_ymd(2020, 1, 1), date_time_ymd(2090, 1, 1));
    let revoked = RevokedCertParams {
        serial_number: 2.into(),
        revocation_time: past,
        reason_code: None,
        invalidity_date: None,
    };
    let crl = CertificateRevocationListParams {
        this_update: past,
        next_update: future,
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: vec![revoked],
        key_identifier_method: KeyIdMethod::Sha256,
    };
    files.directory.write(
        "ca",
        &(files.root.pem() + &crl.signed_by(&files.root).expect("valid").pem().expect("text")),
    );
    files.directory.write("server", "");
    assert!(server.renew().is_err());
    assert_eq!(
        connect(&server, &client, "db.vsr.example").await,
        Err("the certificate of --cert was revoked".into())
    );
}

#[tokio::test]
async fn a_failed_handshake_is_explained() {
    let files = Files::new();
    let server = files.server(true);
    let expired = files
        .issue("expired", "app", &files.root, "", |it| it.not_after = date_time_ymd(2020, 1, 1));
    let foreign = files.issue("foreign", "app", &ca("foreign", None), "", |_| ());
    for (identity, host, reason) in [
        (None, "127.0.0.1:1", "its certificate is not for 127.0.0.1, but for db.vsr.example"),
        (None, "db.vsr.example", "give --cert and --key"),
        (Some(expired), "db.vsr.example", "--cert has expired"),
        (Some(foreign), "db.vsr.example", "--cert is signed by no authority"),
    ] {
        let error = connect(&server, &files.client(identity), host).await.expect_err(reason);
        assert!(error.contains(reason), "{reason}: {error}");
    }
}

#[test]
fn the_time_until_expiry_is_that_of_the_leaf_and_of_the_ca() {
    let files = Files::new();
    let loaded = files.server(true).loaded();
    let before = SystemTime::now();
    let left: Vec<_> = loaded.identity.seconds_left(loaded.trust.as_ref()).collect();
    let after = SystemTime::now();
    assert_eq!(left.len(), 2);
    for ((label, seconds), (expected, year)) in left.into_iter().zip([("leaf", 2070), ("ca", 2080)])
    {
        let end = SystemTime::from(date_time_ymd(year, 1, 1));
        let [least, most] =
            [after, before].map(|now| end.duration_since(now).expect("later").as_secs() as f64);
        assert!(label == expected && (least..=most).contains(&seconds), "{label}: {seconds}");
    }
}

#[test]
fn the_alert_rules_use_these_metrics() {
    let rules = include_str!("../../../../docs/monitoring/alerts.yml");

    // The rules match the names by their ends, because each binary has its own prefix.
    let used: std::collections::BTreeSet<_> =
        rules.split('"').filter_map(|pattern| pattern.strip_prefix(".+_")).collect();
    assert_eq!(used, [EXPIRY, FAILING].into());
}
