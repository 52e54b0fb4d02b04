//! What the application decides about each request.

use crate::Problem;
use axum::http::{HeaderMap, header::AUTHORIZATION};
use futures_util::future::BoxFuture;
use std::{fmt, sync::Arc};

pub(crate) type Authorize =
    Arc<dyn Fn(Access) -> BoxFuture<'static, Result<String, Problem>> + Send + Sync>;

/// What a request asks for.
#[derive(Clone)]
#[non_exhaustive]
pub struct Access {
    /// The request's headers. A stream's `?access_token=` appears here as `Authorization: Bearer`.
    pub headers: HeaderMap,
    /// The path without its first slash, such as `order/start`.
    pub route: String,
    /// The actor's key, or `None` for a route that reveals all actors of a type.
    pub key: Option<String>,
}

impl Access {
    /// Returns the token of the header `Authorization: Bearer`.
    ///
    /// # Errors
    /// Status 401, if there is none.
    pub fn bearer_token(&self) -> Result<&str, Problem> {
        let header = self.headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        if let Some((scheme, token)) = header.and_then(|text| text.split_once(' '))
            && scheme.eq_ignore_ascii_case("bearer")
            && !token.trim().is_empty()
        {
            return Ok(token.trim());
        }

        Err(Problem::unauthenticated(
            "there is no token: add the header `Authorization: Bearer TOKEN`",
        ))
    }
}

/// Leaves out the headers, which hold secrets.
impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Access")
            .field("route", &self.route)
            .field("key", &self.key)
            .finish_non_exhaustive()
    }
}

/// Who has sent a request, for the functions of routes such as [`call_as`](crate::Gateway::call_as).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Caller {
    /// The name that `authorize` has returned. In `vsr-server` it is that of the token, and empty without tokens.
    pub name: String,
    /// The key of the actor or the workflow that the request is for.
    pub key: String,
}
