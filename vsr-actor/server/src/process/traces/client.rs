//! The exporter's HTTP client. The default one would add a second HTTP stack and a second library for cryptography.

use super::variables::{Variable, exporter_setting};
use async_trait::async_trait;
use http_body_util::{BodyExt, Full, Limited};
use hyper::{Request, Response, Uri, body::Bytes};
use hyper_rustls::{ConfigBuilderExt, HttpsConnector, HttpsConnectorBuilder};
use hyper_util::{
    client::legacy::{self, connect::HttpConnector},
    rt::TokioExecutor,
};
use opentelemetry_http::{HttpClient, HttpError};
use opentelemetry_otlp::OTEL_EXPORTER_OTLP_TIMEOUT_DEFAULT;
use parking_lot::Mutex;
use std::{path::PathBuf, sync::Arc, time::Duration};
use tokio::{
    runtime::{self, Runtime},
    sync::watch,
    time::timeout,
};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};
use vsr_actor::{
    ErrorChain,
    pki::{self, FileError, Identity, Trust},
};

/// A collector answers with a few bytes.
const ANSWER_BYTES_MAX: usize = 1 << 20;

type Connections = legacy::Client<HttpsConnector<HttpConnector>, Full<Bytes>>;

#[derive(Debug)]
pub(super) struct Client {
    connections: Mutex<Connections>,
    timeout: Duration,
    /// The SDK's thread has none. Its worker notices when the collector closes an idle connection.
    runtime: Runtime,
    /// Why the last request got no answer. The SDK reports every cause as "network error".
    pub(super) last_error: watch::Sender<Option<String>>,
}

impl Client {
    pub(super) fn new() -> Result<Self, String> {
        let connections = Mutex::new(connections()?);
        let timeout = request_timeout()?;

        let runtime = runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("vsr-traces")
            .enable_all()
            .build()
            .map_err(|error| format!("cannot start the exporter's thread: {error}"))?;
        Ok(Self { connections, timeout, runtime, last_error: watch::Sender::default() })
    }

    async fn exchange(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let sending = self.connections.lock().request(request.map(Full::new));
        let (head, body) = sending.await.inspect_err(|_| self.reload_certificates())?.into_parts();

        let body = Limited::new(body, ANSWER_BYTES_MAX).collect().await?;
        Ok(Response::from_parts(head, body.to_bytes()))
    }

    /// A request may have failed because a certificate has expired, and its file may have been renewed since.
    fn reload_certificates(&self) {
        // Unusable files leave the earlier certificates in use, and the request's error is logged.
        if let Ok(renewed) = connections() {
            *self.connections.lock() = renewed;
        }
    }
}

fn connections() -> Result<Connections, String> {
    let connector = HttpsConnectorBuilder::new().with_tls_config(tls_config()?);
    let connector = connector.https_or_http().enable_http1().build();
    Ok(legacy::Client::builder(TokioExecutor::new()).build(connector))
}

#[async_trait]
impl HttpClient for Client {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let answered =
            self.runtime.block_on(async { timeout(self.timeout, self.exchange(request)).await });
        let answer =
            answered.unwrap_or_else(|_| Err(format!("no answer within {:?}", self.timeout).into()));

        self.last_error
            .send_replace(answer.as_ref().err().map(|error| ErrorChain(&**error).to_string()));
        answer
    }
}

fn request_timeout() -> Result<Duration, String> {
    let Some(Variable { name, value }) = exporter_setting("TIMEOUT") else {
        return Ok(OTEL_EXPORTER_OTLP_TIMEOUT_DEFAULT);
    };
    match value.parse() {
        Ok(0) => Ok(Duration::MAX),
        Ok(milliseconds) => Ok(Duration::from_millis(milliseconds)),
        Err(_) => Err(format!("{name} is {value:?}: give a number of milliseconds")),
    }
}

fn uses_tls() -> Result<bool, String> {
    let Some(Variable { name, value }) = exporter_setting("ENDPOINT") else { return Ok(false) };
    match value.parse::<Uri>().unwrap_or_default().scheme_str() {
        Some("http") => Ok(false),
        Some("https") => Ok(true),
        _ => Err(format!("{name} must be a URL that starts with http:// or https://")),
    }
}

fn tls_config() -> Result<ClientConfig, String> {
    let builder = ClientConfig::builder_with_provider(pki::provider())
        .with_safe_default_protocol_versions()
        .expect("the provider has them");
    if !uses_tls()? {
        return Ok(builder.with_root_certificates(RootCertStore::empty()).with_no_client_auth());
    }

    let file_of = |setting| exporter_setting(setting).map(|set| PathBuf::from(set.value));
    let builder = match file_of("CERTIFICATE") {
        Some(file) => {
            let trust = Trust::read(&file, None, &[]).map_err(describe)?;
            let verifier = trust.verifier(&file).map_err(describe)?;
            builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier))
        }
        None => builder.with_native_roots().map_err(|error| {
            format!("the system has no CAs, so set OTEL_EXPORTER_OTLP_CERTIFICATE: {error}")
        })?,
    };

    match (file_of("CLIENT_CERTIFICATE"), file_of("CLIENT_KEY")) {
        (None, None) => Ok(builder.with_no_client_auth()),
        (Some(certificate), Some(key)) => {
            let identity = Identity::read(&certificate, &key).map_err(describe)?;
            Ok(builder.with_client_cert_resolver(identity.resolver()))
        }
        _ => {
            Err("set both OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE and OTEL_EXPORTER_OTLP_CLIENT_KEY"
                .into())
        }
    }
}

fn describe(error: FileError) -> String {
    format!("cannot use {}: {}", error.path.display(), error.reason)
}
