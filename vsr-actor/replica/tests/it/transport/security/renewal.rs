//! A renewal never replaces a good certificate with one that peers reject, and no CRL is ignored.

use super::*;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use std::path::Path;

fn serial(number: u64) -> impl Fn(&mut CertificateParams) {
    move |params| params.serial_number = Some(SerialNumber::from(number))
}

fn text(path: &Path) -> String {
    fs::read_to_string(path).expect("it was written")
}

fn write(path: &Path, parts: &[&str]) {
    fs::write(path, parts.concat()).expect("there is room");
}

fn load(files: &CertificateFiles) -> PeerSecurity {
    with(files).expect("there are files")
}

/// Returns whether each side accepts the other, whichever of them dials.
async fn connect(one: &PeerSecurity, other: &PeerSecurity) -> bool {
    let mut connected = true;
    for (server, client) in [(one, other), (other, one)] {
        let (near, far) = tokio::io::duplex(1 << 16);
        let (accepted, dialled) = tokio::join!(server.accept(near), client.connect(far));
        connected &= accepted.is_ok() && dialled.is_ok();
    }
    connected
}

#[tokio::test]
async fn a_certificate_that_peers_would_reject_is_not_used() {
    let ours = Authority::new("checked");
    let (foreign, namesake) = (Authority::new("foreign"), Authority::new("checked"));
    let files = CertificateFiles {
        revoked: Some(ours.revoke(7)),
        ..ours.sign("own", "r0.cluster-0", |_| ())
    };
    let (own, peer) = (load(&files), load(&ours.sign("peer", "cluster-0", |_| ())));
    type Change = fn(&mut CertificateParams);
    let cases: [(&Authority, &str, Change, &str); 10] = [
        (
            &ours,
            "cluster-0",
            |it| it.extended_key_usages = vec![ServerAuth],
            "does not allow client auth",
        ),
        (
            &ours,
            "cluster-0",
            |it| it.extended_key_usages = vec![ClientAuth],
            "does not allow server auth",
        ),
        (
            &ours,
            "cluster-0",
            |it| it.not_after = date_time_ymd(2020, 1, 1),
            "expired at 2020-01-01T00:00:00Z",
        ),
        (&ours, "cluster-0", |it| it.not_before = date_time_ymd(2090, 1, 1), "not valid yet"),
        (
            &ours,
            "cluster-0",
            |it| it.is_ca = IsCa::Ca(BasicConstraints::Unconstrained),
            "is a CA certificate",
        ),
        (&ours, "cluster-0", |it| serial(7)(it), "was revoked"),
        (&ours, "r0.cluster-7", |_| (), "needs cluster-0"),
        (&ours, "db.example", |_| (), "needs cluster-0"),
        (&foreign, "cluster-0", |_| (), "no authority"),
        (&namesake, "cluster-0", |_| (), "another CA with the same name"),
    ];
    for (authority, name, change, reason) in cases {
        let bad = authority.sign("bad", name, change);
        write(&files.certificate, &[&text(&bad.certificate)]);
        write(&files.key, &[&text(&bad.key)]);
        let error = own.renew().expect_err(reason).to_string();
        assert!(error.contains("own.pem") && error.contains(reason), "{reason}: {error}");
        assert!(connect(&own, &peer).await, "{reason}");
    }
    let (mut params, key) =
        (CertificateParams::default(), KeyPair::generate().expect("there is entropy"));
    (params.is_ca, params.not_after) =
        (IsCa::Ca(BasicConstraints::Unconstrained), date_time_ymd(2020, 1, 1));
    let expired = params.signed_by(&key, &ours.issuer).expect("valid").pem();
    let mut intermediate = Authority::new("intermediate");
    intermediate.issuer = Issuer::new(params, key);
    let issued = intermediate.sign("issued", "cluster-0", |_| ());
    write(&files.certificate, &[&text(&issued.certificate), &expired]);
    write(&files.key, &[&text(&issued.key)]);
    let error = own.renew().expect_err("its CA has expired").to_string();
    assert!(error.contains("a CA certificate that expired"), "{error}");

    ours.sign("own", "cluster-0", |it| it.extended_key_usages = vec![ServerAuth, ClientAuth]);
    assert_eq!([own.renew(), own.renew()], [Ok(true), Ok(false)]);
    assert!(connect(&own, &peer).await);
}

#[tokio::test]
async fn the_transport_refuses_the_certificate_of_another_replica() {
    let ours = Authority::new("swapped");
    let files = [0, 1].map(|id| ours.sign(&format!("r{id}"), &format!("r{id}.cluster-0"), |_| ()));
    let mut pair = Pair::new(files.each_ref().map(with)).await;
    ours.sign("r0", "r1.cluster-0", |_| ());
    pair.says(0, "needs cluster-0 or r0.cluster-0").await;
    pair.work_together().await;
}

#[tokio::test]
async fn every_crl_is_enforced_in_the_crl_file_and_in_the_ca_file() {
    let ours = Authority::new("lists");
    let own = ours.sign("own", "cluster-0", serial(1));
    let [revoked, good] =
        [2, 3].map(|number| load(&ours.sign("peer", "cluster-0", serial(number))));
    let [old, new] = [7, 2].map(|number| text(&ours.revoke(number)));
    let (ca, lists) = (text(&own.authorities), ours.directory.join("lists.pem"));
    for (in_ca_file, in_crl_file) in [("", [&old, &new]), ("", [&new, &old]), (&new, [&old, &old])]
    {
        write(&own.authorities, &[&ca, in_ca_file]);
        write(&lists, &in_crl_file.map(|it| it.trim_end()));
        let own = load(&CertificateFiles { revoked: Some(lists.clone()), ..own.clone() });
        assert!(!connect(&own, &revoked).await && connect(&own, &good).await);
    }
}

#[tokio::test]
async fn a_crl_applies_only_to_the_ca_that_signed_it() {
    let (old, new) = (Authority::new("rotated"), Authority::new("rotated"));
    let own = CertificateFiles {
        revoked: Some(old.revoke(2)),
        ..old.sign("own", "cluster-0", serial(1))
    };
    let peers = [&old, &new].map(|it| it.sign("peer", "cluster-0", serial(2)));
    let both = peers.each_ref().map(|it| text(&it.authorities)).concat();
    peers.iter().for_each(|it| write(&it.authorities, &[&both]));
    assert!(!connect(&load(&own), &load(&peers[0])).await);
    assert!(connect(&load(&own), &load(&peers[1])).await);
}

#[tokio::test]
async fn a_bad_certificate_does_not_delay_a_revocation() {
    let ours = Authority::new("delayed");
    let files = CertificateFiles {
        revoked: Some(ours.revoke(7)),
        ..ours.sign("own", "cluster-0", serial(1))
    };
    let own = load(&files);
    let [revoked, good] =
        [2, 3].map(|number| load(&ours.sign("peer", "cluster-0", serial(number))));
    ours.sign("own", "cluster-0", |it| it.extended_key_usages = vec![ServerAuth]);
    ours.revoke(2);
    assert_eq!(own.renew(), Ok(true));
    assert!(own.renew().is_err());
    assert!(!connect(&own, &revoked).await && connect(&own, &good).await);
}

#[test]
fn an_unusable_file_is_named_with_the_true_cause() {
    let (ours, foreign) = (Authority::new("causes"), Authority::new("causes-foreign"));
    let files =
        CertificateFiles { revoked: Some(ours.revoke(7)), ..ours.sign("own", "cluster-0", |_| ()) };
    let CertificateFiles { certificate, key, authorities, .. } = &files;
    let lists = &ours.revoke(7);
    let key_with = |label: &str| format!("-----BEGIN {label}-----\nAAAA\n-----END {label}-----\n");
    for (path, content, reason) in [
        (key, key_with("ENCRYPTED PRIVATE KEY"), "protected by a passphrase"),
        (
            key,
            key_with("EC PRIVATE KEY").replace("AAAA", "Proc-Type: 4,ENCRYPTED\n\nAAAA"),
            "protected by a passphrase",
        ),
        (key, key_with("PRIVATE KEY"), "unsupported type"),
        (key, text(certificate), "no usable private key, only CERTIFICATE"),
        (key, text(&ours.sign("other", "cluster-0", |_| ()).key), "not the key of the certificate"),
        (certificate, key_with("CERTIFICATE REQUEST"), "no certificate, only CERTIFICATE REQUEST"),
        (certificate, key_with("CERTIFICATE"), "not valid X.509"),
        (certificate, text(authorities) + &text(certificate), "wrong order"),
        (certificate, text(certificate) + &text(lists), "move the CRL"),
        (lists, text(authorities), "no CRL, only CERTIFICATE"),
        (lists, text(lists) + &text(&foreign.revoke(7)), "CRL 2 in it has no valid signature"),
    ] {
        let intact = text(path);
        write(path, &[&content]);
        let error = PeerSecurity::certificates(files.clone()).expect_err(reason).to_string();
        assert!(
            error.starts_with(&*path.to_string_lossy()) && error.contains(reason),
            "{reason}: {error}"
        );
        write(path, &[&intact]);
    }
}
