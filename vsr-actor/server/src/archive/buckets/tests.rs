//! The three providers, against a scripted server. The order service's tests use a real S3 server.
//!
//! Every store here has static credentials and a loopback endpoint. Otherwise `object_store` would ask the cloud.

use super::{
    open_in,
    provider::Provider::{self, Azure, Google, S3},
};
use futures_util::stream;
use http_body_util::{BodyExt as _, Full, StreamBody, combinators::BoxBody};
use hyper::{
    Request, Response,
    body::{Bytes, Frame},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use object_store::{
    azure::{AzureAccessKey, AzureAuthorizer, AzureCredential},
    client::HttpRequestBody,
};
use parking_lot::Mutex;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{net::TcpListener, time::timeout};
use vsr_actor::archive::{ArchiveError, Cause, PAGE_OBJECTS, Store};
use vsr_test_support::{Directory, free_ports};

const PROVIDERS: [Provider; 3] = [S3, Google, Azure];

/// It is also valid Base64.
const SECRET: &str = "hunter22";

type Answer = Response<BoxBody<Bytes, !>>;
type Query = BTreeMap<String, String>;

struct Server {
    endpoint: String,
    requests: Arc<Mutex<Vec<Request<()>>>>,
}

impl Server {
    async fn start(answer: impl Fn(Query) -> Answer + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let requests = Arc::<Mutex<Vec<_>>>::default();

        let seen = requests.clone();
        let respond = Arc::new(move |request: Request<()>| {
            let query = request.uri().query().unwrap_or_default();
            let query = url::form_urlencoded::parse(query.as_bytes()).into_owned().collect();
            seen.lock().push(request);
            std::future::ready(Ok::<_, !>(answer(query)))
        });

        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let respond = respond.clone();
                let service = service_fn(move |request| respond(request.map(drop)));
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(socket), service));
            }
        });
        Self { endpoint, requests }
    }

    fn store(&self, provider: Provider) -> Arc<dyn Store> {
        open(provider, &self.endpoint, &[]).unwrap()
    }

    fn take_requests(&self) -> Vec<Request<()>> {
        std::mem::take(&mut self.requests.lock())
    }
}

fn google_key(endpoint: &str) -> String {
    let key = serde_json::json!({
        "gcs_base_url": endpoint,
        "disable_oauth": true,
        "client_email": "",
        "private_key_id": "",
        "private_key": SECRET,
    });
    key.to_string()
}

fn open_url(url: &str, endpoint: &str, changes: &[(&str, &str)]) -> Result<Arc<dyn Store>, String> {
    let google_key = google_key(endpoint);
    let mut variables = BTreeMap::from([
        ("AWS_ACCESS_KEY_ID", SECRET),
        ("AWS_SECRET_ACCESS_KEY", SECRET),
        ("AWS_ENDPOINT_URL", endpoint),
        ("AZURE_STORAGE_ACCOUNT", "account"),
        ("AZURE_STORAGE_KEY", SECRET),
        ("AZURE_STORAGE_ENDPOINT", endpoint),
        ("GOOGLE_SERVICE_ACCOUNT_KEY", &google_key),
    ]);
    variables.extend(changes.iter().copied());

    open_in(url, &|name| variables.get(name).map(Into::into))
}

fn open(
    provider: Provider,
    endpoint: &str,
    changes: &[(&str, &str)],
) -> Result<Arc<dyn Store>, String> {
    open_url(&format!("{}://shop/orders/", provider.scheme()), endpoint, changes)
}

fn closed_endpoint() -> String {
    format!("http://127.0.0.1:{}", free_ports(1))
}

fn answer(status: u16, body: impl Into<Bytes>) -> Answer {
    let head = Response::builder()
        .status(status)
        .header("etag", "1")
        .header("last-modified", "Mon, 04 Jan 2027 14:02:00 GMT");
    head.body(Full::new(body.into()).boxed()).unwrap()
}

/// Like S3, it repeats a credential.
fn rejection(status: u16, code: &str) -> Answer {
    answer(status, format!("<Error><Code>{code}</Code><Token>{SECRET}</Token></Error>"))
}

/// Lists at most `page_max` of the sorted `names`, as the provider that the query is meant for.
fn listing(names: &[String], page_max: usize, query: &Query) -> Answer {
    let parameter = |name| query.get(name).map_or("", String::as_str);
    let from = parameter("startFrom").max(parameter("marker")).max(parameter("continuation-token"));
    let mut names = names.iter().map(String::as_str).filter(|name| {
        name.starts_with(parameter("prefix")) && *name > parameter("start-after") && *name >= from
    });

    let page = Vec::from_iter(names.by_ref().take(page_max));
    let next = names.next().unwrap_or_default();
    let is_azure = query.contains_key("restype");
    answer(200, if is_azure { azure_listing(&page, next) } else { s3_listing(&page, next) })
}

fn s3_listing(page: &[&str], next: &str) -> String {
    let details = "<Size>7</Size><LastModified>2027-01-04T14:02:00Z</LastModified>";
    let objects =
        page.iter().map(|name| format!("<Contents><Key>{name}</Key>{details}</Contents>"));
    format!(
        "<ListBucketResult>{}<NextContinuationToken>{next}</NextContinuationToken></ListBucketResult>",
        String::from_iter(objects)
    )
}

fn azure_listing(page: &[&str], next: &str) -> String {
    let details = "<Properties><Last-Modified>Mon, 04 Jan 2027 14:02:00 GMT</Last-Modified>\
                   <Content-Length>7</Content-Length><Content-Type>x</Content-Type></Properties>";
    let objects = page.iter().map(|name| format!("<Blob><Name>{name}</Name>{details}</Blob>"));
    format!(
        "<EnumerationResults><Blobs>{}</Blobs><NextMarker>{next}</NextMarker></EnumerationResults>",
        String::from_iter(objects)
    )
}

#[track_caller]
fn assert_explains(error: &ArchiveError, cause: Cause, parts: &[&str]) {
    assert_eq!(error.cause, cause, "{error}");
    assert!(parts.iter().all(|part| error.to_string().contains(part)), "{error}");
    assert!(!format!("{error:?}").contains(SECRET), "{error}");
}

#[tokio::test]
async fn a_listing_begins_at_its_offset_and_fills_its_page_from_short_ones() {
    let name = |number: usize| format!("{}/{:03}", number / 1000, number % 1000);
    let names = (0..5000).map(|number| format!("orders/log/{}", name(number)));
    let names = Vec::from_iter(names.chain(["orders/logs/0".into()]));
    let server = Server::start(move |query| listing(&names, 600, &query)).await;

    for provider in PROVIDERS {
        let store = server.store(provider);
        for (after, expected, requests) in [
            ("", 0..PAGE_OBJECTS, 2),
            ("3/499", 3500..3500 + PAGE_OBJECTS, 2),
            ("4/99", 4990..5000, 1),
            ("4/999", 0..0, 1),
        ] {
            let page = store.list("log", after).await.unwrap();
            let page = Vec::from_iter(page.into_iter().map(|object| (object.name, object.bytes)));

            assert_eq!(page, Vec::from_iter(expected.map(|number| (name(number), 7))));
            assert_eq!(server.take_requests().len(), requests, "{provider:?} after {after}");
        }
    }
}

#[tokio::test]
async fn a_listing_is_right_if_the_server_ignores_the_offset() {
    let names = ["a", "b", "c", "d"].map(|name| format!("orders/log/{name}"));
    let server = Server::start(move |mut query| {
        query.remove("startFrom");
        listing(&names, 1, &query)
    })
    .await;

    let page = server.store(Azure).list("log", "b").await.unwrap();
    assert_eq!(Vec::from_iter(page.iter().map(|object| &*object.name)), ["c", "d"]);
}

#[tokio::test]
async fn the_signature_for_azure_covers_the_offset() {
    let server = Server::start(|query| listing(&[], 1, &query)).await;
    let credential = AzureCredential::AccessKey(AzureAccessKey::try_new(SECRET).unwrap());

    // A signature also covers the current second.
    let (sent, expected) = loop {
        server.store(Azure).list("log", "0/1").await.unwrap();
        let sent = server.take_requests().remove(0);

        let url = format!("{}{}", server.endpoint, sent.uri());
        let mut expected = Request::get(url).body(HttpRequestBody::empty()).unwrap();
        AzureAuthorizer::new(&credential, "account").authorize(&mut expected);
        if sent.headers()["date"] == expected.headers()["date"] {
            break (sent, expected);
        }
    };

    assert!(sent.uri().to_string().ends_with("&startFrom=orders%2Flog%2F0%2F1"));
    assert_eq!(
        sent.headers().get_all("authorization"),
        expected.headers().get_all("authorization")
    );
}

#[tokio::test]
async fn an_unordered_listing_and_a_web_page_are_errors() {
    let unordered = s3_listing(&["orders/log/b", "orders/log/a"], "");

    for (body, text) in [(unordered, "in order"), ("<html></html>".into(), "not the listing")] {
        let server = Server::start(move |_| answer(200, body.clone())).await;
        let error = server.store(S3).list("log", "").await.unwrap_err();
        assert_explains(&error, Cause::Refused, &[text]);
    }
}

#[tokio::test]
async fn a_read_of_an_endless_object_stops_at_its_limit() {
    let server = Server::start(|_| {
        let pieces = stream::repeat_with(|| Ok(Frame::data(Bytes::from_static(&[7; 4096]))));
        let mut endless = answer(200, "").map(|_| StreamBody::new(pieces).boxed());
        endless.headers_mut().insert("content-length", (1_u64 << 50).into());
        endless
    })
    .await;

    for provider in PROVIDERS {
        let object = server.store(provider).get("part", 10_000).await.unwrap();
        assert_eq!(object.unwrap(), [7; 10_000][..]);
    }
}

#[tokio::test]
async fn a_missing_object_is_no_error() {
    for (provider, code) in [(S3, "NoSuchKey"), (Google, "NoSuchKey"), (Azure, "BlobNotFound")] {
        let server = Server::start(move |_| rejection(404, code)).await;
        let store = server.store(provider);

        assert_eq!(store.get("part", 1).await, Ok(None));
        assert_eq!(store.delete("part").await, Ok(()));
    }
}

#[tokio::test]
async fn each_verb_explains_a_rejection_after_one_request() {
    for (provider, status, code, cause, advice) in [
        (S3, 404, "NoSuchBucket", Cause::Refused, "create it"),
        (Google, 404, "NoSuchBucket", Cause::Refused, "create it"),
        (Azure, 404, "ContainerNotFound", Cause::Refused, "create it"),
        (S3, 404, SECRET, Cause::Refused, "AWS_ENDPOINT_URL"),
        (S3, 403, "SignatureDoesNotMatch", Cause::Refused, "AWS_SECRET_ACCESS_KEY"),
        (Google, 401, "", Cause::Refused, "GOOGLE_APPLICATION_CREDENTIALS"),
        (Azure, 403, "AuthenticationFailed", Cause::Refused, "AZURE_STORAGE_KEY"),
        (S3, 403, "AccessDenied", Cause::Refused, "s3:ListBucket"),
        (S3, 400, "AuthorizationHeaderMalformed", Cause::Refused, "another region"),
        (S3, 403, "RequestTimeTooSkewed", Cause::Refused, "clock"),
        (S3, 400, "RequestTimeout", Cause::Unavailable, "If this lasts"),
        (S3, 500, "InternalError", Cause::Unavailable, "If this lasts"),
        (Google, 429, "", Cause::Unavailable, "rate limits"),
        (Azure, 503, "ServerBusy", Cause::Unavailable, "rate limits"),
    ] {
        let server = Server::start(move |_| rejection(status, code)).await;
        let store = server.store(provider);

        for (verb, error) in [
            ("write", store.put("log", Bytes::new()).await.unwrap_err()),
            ("read", store.get("log", 1).await.unwrap_err()),
            ("list", store.list("log", "").await.unwrap_err()),
            ("delete", store.delete("log").await.unwrap_err()),
        ] {
            let request =
                format!("cannot {verb} {}://shop/orders/log: 127.0.0.1", provider.scheme());
            assert_explains(&error, cause, &[&request, &format!("answered {status}"), advice]);
        }
        assert_eq!(server.take_requests().len(), 4);
        assert!(!format!("{store:?}").contains(SECRET));
    }
}

#[tokio::test]
async fn a_wrong_region_is_answered_with_the_right_one() {
    let server = Server::start(|_| {
        let mut moved = rejection(301, "PermanentRedirect");
        moved.headers_mut().insert("x-amz-bucket-region", "eu-north-1".parse().unwrap());
        moved
    })
    .await;

    let error = server.store(S3).list("log", "").await.unwrap_err();
    assert_explains(&error, Cause::Refused, &["set AWS_REGION=eu-north-1"]);
}

#[tokio::test]
async fn a_closed_port_is_unavailable_and_the_error_omits_the_token_in_the_url() {
    let token = format!("sv=1&sig={SECRET}");
    let changes = [("AZURE_STORAGE_KEY", ""), ("AZURE_STORAGE_SAS_TOKEN", &token)];

    for provider in PROVIDERS {
        let store = open(provider, &closed_endpoint(), &changes).unwrap();
        let error = store.list("log", "a").await.unwrap_err();
        assert_explains(&error, Cause::Unavailable, &["no answer from 127.0.0.1:", "refused"]);
    }
}

#[tokio::test]
async fn a_server_without_tls_is_reported() {
    let server = Server::start(|_| answer(200, "")).await;
    let store = open(S3, &server.endpoint.replace("http", "https"), &[]).unwrap();

    let error = store.get("part", 1).await.unwrap_err();
    assert_explains(&error, Cause::Refused, &["does not speak TLS", "http://"]);
}

#[tokio::test]
async fn a_slow_request_has_no_timeout_of_its_own() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let store = open(S3, &format!("http://{}", listener.local_addr().unwrap()), &[]).unwrap();
    let write = tokio::spawn(async move { store.put("part", Bytes::new()).await });

    let (socket, _) = listener.accept().await.unwrap();
    socket.readable().await.unwrap();
    tokio::time::pause();

    let ended = timeout(Duration::from_secs(3600), write).await;
    assert!(ended.is_err(), "{ended:?}");
}

#[tokio::test]
async fn white_space_around_a_value_is_ignored() {
    let server = Server::start(|_| answer(200, "")).await;
    let endpoint = format!(" {}/\r\n", server.endpoint);
    let changes = [
        ("AWS_ACCESS_KEY_ID", "id\n"),
        ("AWS_SESSION_TOKEN", "token\n"),
        ("AWS_REGION", "\n"),
        ("AWS_DEFAULT_REGION", "eu-north-1\n"),
        ("AWS_ENDPOINT_URL_S3", &endpoint),
    ];
    let store = open(S3, &closed_endpoint(), &changes).unwrap();
    store.put("log/a", Bytes::new()).await.unwrap();

    let request = server.take_requests().remove(0);
    let signature = request.headers()["authorization"].to_str().unwrap();
    assert_eq!(request.uri(), "/shop/orders/log/a");
    assert_eq!(request.headers()["x-amz-security-token"], "token");
    assert!(signature.contains("Credential=id/") && signature.contains("/eu-north-1/"));
}

#[test]
fn an_invalid_value_is_refused_by_its_name_and_is_not_quoted() {
    let directory = Directory::default();
    let token_file = directory.write("token", format!("{SECRET}\n"));
    let broken = format!("{SECRET}\n{SECRET}");

    for (provider, name, value) in [
        (S3, "AWS_ACCESS_KEY_ID", &*broken),
        (S3, "AWS_SECRET_ACCESS_KEY", "\n"),
        (S3, "AWS_SESSION_TOKEN", &broken),
        (S3, "AWS_REGION", &broken),
        (S3, "AWS_ENDPOINT_URL", "127.0.0.1:9000"),
        (S3, "AWS_ENDPOINT_URL", "http://127.0.0.1:99999"),
        (S3, "AWS_ENDPOINT_URL", &format!("http://user:{SECRET}@127.0.0.1")),
        (S3, "AWS_VIRTUAL_HOSTED_STYLE_REQUEST", SECRET),
        (S3, "AWS_SERVER_SIDE_ENCRYPTION", SECRET),
        (S3, "AWS_ROLE_ARN", "arn\n"),
        (S3, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", token_file.to_str().unwrap()),
        (S3, "SSL_CERT_FILE", SECRET),
        (Azure, "AZURE_STORAGE_ACCOUNT", ""),
        (Azure, "AZURE_STORAGE_KEY", &format!("{SECRET}!")),
        (Azure, "AZURE_TENANT_ID", &broken),
        (Azure, "IDENTITY_HEADER", &format!("{SECRET}\n")),
        (Google, "GOOGLE_SERVICE_ACCOUNT_KEY", SECRET),
        (Google, "GOOGLE_SERVICE_ACCOUNT_KEY", &format!("\"{SECRET}\"")),
        (Google, "GOOGLE_SERVICE_ACCOUNT_KEY", &google_key("http://127.0.0.1\n")),
    ] {
        let error = open(provider, &closed_endpoint(), &[(name, value)]).expect_err(name);
        assert!(error.contains(name) && !error.contains(SECRET), "{error}");
    }
}

#[tokio::test]
async fn a_key_of_google_may_be_in_a_file() {
    let server = Server::start(|_| answer(200, "object")).await;
    let directory = Directory::default();
    let path = directory.write("key.json", google_key(&server.endpoint));

    let changes = [
        ("GOOGLE_SERVICE_ACCOUNT_KEY", ""),
        ("GOOGLE_APPLICATION_CREDENTIALS", path.to_str().unwrap()),
    ];
    let store = open(Google, &closed_endpoint(), &changes).unwrap();
    assert_eq!(store.get("part", 100).await, Ok(Some("object".into())));
}

#[test]
fn a_url_needs_a_known_scheme_and_plain_names() {
    let open = |url| open_url(url, &closed_endpoint(), &[]);
    assert_eq!(format!("{:?}", open("s3://shop/").unwrap()), "BucketStore(s3://shop)");

    for (url, advice) in [
        ("ftp://shop", "s3://, gs:// or az://"),
        ("s3://", "s3://BUCKET/FOLDER"),
        ("gs://shop//orders", "gs://BUCKET/FOLDER"),
        ("az://shop/../orders", "az://BUCKET/FOLDER"),
        ("s3://shop/orders\n", "only letters"),
        ("s3://shop--use1-az4--x-s3", "general purpose bucket"),
    ] {
        let error = open(url).unwrap_err();
        assert!(error.contains(advice), "{error}");
    }
}
