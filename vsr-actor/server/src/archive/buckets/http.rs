//! The layer between `object_store` and its HTTP client.
//!
//! It turns each failed request into a [`Failure`], because `object_store` exposes the status and the provider's error
//! code only in a text that also has the URL and the response body.

use super::{
    failure::{Code, Failure, Rejection},
    location::is_plain_name,
};
use async_trait::async_trait;
use http_body_util::{BodyExt as _, Limited};
use hyper::header::AUTHORIZATION;
use object_store::{
    ClientOptions,
    azure::{AzureAuthorizer, AzureCredential},
    client::{
        HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
        HttpService, ReqwestConnector,
    },
};
use std::{fmt, sync::Arc};
use url::form_urlencoded::byte_serialize;

const ERROR_BYTES_MAX: usize = 64 << 10;

/// The root elements of a listing: that of S3 and Google, and that of Azure.
const LISTING_ROOTS: [&str; 2] = ["<ListBucketResult", "<EnumerationResults"];

/// Marks a request whose answer must be a listing. `object_store` takes any other XML or HTML for an empty one.
#[derive(Clone)]
pub(super) struct Listing;

/// The offset of a listing in Azure. `object_store` sends one only from version 0.13.2.
#[derive(Clone)]
pub(super) struct StartFrom {
    pub(super) name: String,
    pub(super) account: String,
    pub(super) credential: Arc<AzureCredential>,
}

impl StartFrom {
    fn add_to(self, request: &mut HttpRequest) -> Result<(), Failure> {
        let name: String = byte_serialize(self.name.as_bytes()).collect();
        let uri = format!("{}&startFrom={name}", request.uri());
        *request.uri_mut() = uri.parse().map_err(|_| Failure::InvalidName)?;

        // Only the signature of an account key covers the query.
        if matches!(*self.credential, AzureCredential::AccessKey(_)) {
            request.headers_mut().remove(AUTHORIZATION);
            AzureAuthorizer::new(&self.credential, &self.account).authorize(request);
        }
        Ok(())
    }
}

#[derive(Debug)]
pub(super) struct Connector;

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = ReqwestConnector::default().connect(options)?;
        Ok(HttpClient::new(Service(client)))
    }
}

struct Service(HttpClient);

impl Service {
    async fn send(&self, mut request: HttpRequest) -> Result<HttpResponse, Failure> {
        if let Some(start) = request.extensions_mut().remove::<StartFrom>() {
            start.add_to(&mut request)?;
        }
        let is_listing = request.extensions().get::<Listing>().is_some();
        let server = request.uri().authority().map(ToString::to_string).unwrap_or_default();

        let response =
            self.0.execute(request).await.map_err(|error| Failure::of_network(&server, &error))?;

        if !response.status().is_success() {
            Err(Failure::Rejected(rejection(server, response).await))
        } else if is_listing {
            checked_listing(server, response).await
        } else {
            Ok(response)
        }
    }
}

/// Keeps nothing of the body, which may repeat the request's signature and token.
async fn rejection(server: String, response: HttpResponse) -> Rejection {
    let (head, body) = response.into_parts();
    let header = |name| head.headers.get(name)?.to_str().ok();

    let body = Limited::new(body, ERROR_BYTES_MAX).collect().await;
    let body = body.map(|body| body.to_bytes()).unwrap_or_default();
    let body = String::from_utf8_lossy(&body);
    let code = body.split_once("<Code>").and_then(|(_, rest)| rest.split('<').next());

    Rejection {
        server,
        status: head.status,
        code: header("x-ms-error-code").or(code).and_then(Code::known),
        region: header("x-amz-bucket-region").filter(|name| is_plain_name(name)).map(str::to_owned),
    }
}

async fn checked_listing(server: String, response: HttpResponse) -> Result<HttpResponse, Failure> {
    let (head, body) = response.into_parts();
    let body = body.bytes().await.map_err(|error| Failure::of_network(&server, &error))?;

    let text = String::from_utf8_lossy(&body);
    if !LISTING_ROOTS.iter().any(|root| text.contains(root)) {
        return Err(Failure::NoListing { server });
    }
    Ok(HttpResponse::from_parts(head, body.into()))
}

#[async_trait]
impl HttpService for Service {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        self.send(request).await.map_err(|failure| HttpError::new(HttpErrorKind::Unknown, failure))
    }
}

impl fmt::Debug for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Service").finish_non_exhaustive()
    }
}
