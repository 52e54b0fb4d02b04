//! Certificates and keys in PEM.

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

/// Returns a certificate for 127.0.0.1, and its key.
pub fn self_signed() -> (String, String) {
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a valid name");
    (made.cert.pem(), made.signing_key.serialize_pem())
}

/// Returns the certificate of a new CA, and for each host a certificate followed by its key.
pub fn with_authority<const N: usize>(hosts: [&str; N]) -> (String, [String; N]) {
    let (key, mut params) =
        (|| KeyPair::generate().expect("entropy"), CertificateParams::default());
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(params, key()).expect("valid");
    let issue = |host: &str| {
        let (params, key) =
            (CertificateParams::new([host.to_owned()]).expect("a valid name"), key());
        params.signed_by(&key, &authority).expect("valid").pem() + &key.serialize_pem()
    };
    (authority.pem(), hosts.map(issue))
}
