//! Decides who may download the data of a group or change it through the admin port.

use crate::{
    Options, Program,
    auth::{AuthThrottle, Password},
    http::{
        Caller, has_own_origin, is_called_by_address, is_same_origin_to_browser, looks_proxied,
    },
    program::TOKEN_VARIABLE,
    settings::AdminTokens,
};
use hyper::{Request, StatusCode, header::AUTHORIZATION};
use parking_lot::Mutex;
use std::{net::IpAddr, sync::Arc};
use tokio::time::sleep_until;

/// The default admits programs on this machine, and pages that this port has served.
#[derive(Debug, Default)]
pub(super) struct Guard {
    key: Option<Credential>,
    read_token: Option<Arc<Mutex<Password>>>,
    has_tls: bool,
    throttle: AuthThrottle,
}

/// What the sender of a request may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rights {
    Read,
    Change,
}

/// The secret that requests must present.
#[derive(Debug)]
struct Credential {
    secret: Arc<Mutex<Password>>,
    /// Whether it is a token for this port, and not the password of another one.
    is_token: bool,
    /// The answer to a request without it.
    advice: String,
}

impl Guard {
    pub(super) fn new(program: &Program, options: &Options) -> Self {
        let token = options.admin_token.clone().map(|secret| {
            let advice = format!(
                "a token is needed: set {TOKEN_VARIABLE} to the contents of --admin-token-file"
            );
            Credential { secret: Arc::new(Mutex::new(secret)), is_token: true, advice }
        });
        let password = options.admin_password.clone().map(|secret| {
            let variable = program.password_variable.unwrap_or(TOKEN_VARIABLE);
            let advice = format!("a password is needed: set {variable} to the client password");
            Credential { secret: Arc::new(Mutex::new(secret)), is_token: false, advice }
        });
        Self {
            key: token.or(password),
            read_token: options.admin_read_token.clone().map(|token| Arc::new(Mutex::new(token))),
            has_tls: options.tls.is_some(),
            throttle: AuthThrottle::default(),
        }
    }

    pub(super) fn tokens(&self) -> AdminTokens {
        let full = self.key.as_ref().filter(|key| key.is_token).map(|key| key.secret.clone());
        AdminTokens { full, read: self.read_token.clone() }
    }

    /// Describes the secret that each admitted change has presented.
    pub(super) fn credential(&self) -> Option<&'static str> {
        let key = self.key.as_ref()?;
        Some(if key.is_token { "the admin token" } else { "the client password" })
    }

    /// Returns the status and the text of the refusal, if the request is not allowed.
    pub(super) async fn check<B>(
        &self,
        request: &Request<B>,
        caller: &Caller,
    ) -> Result<Rights, (StatusCode, String)> {
        let has_token = self.key.as_ref().is_some_and(|key| key.is_token);
        let is_vouched_for = has_token && is_same_origin_to_browser(request.headers());
        if !has_own_origin(request.headers()) && !is_vouched_for {
            return Err((
                StatusCode::FORBIDDEN,
                "requests from the pages of other sites are not allowed".into(),
            ));
        }
        if let Err(why) = self.check_machine(request, caller) {
            let advice = "run the command on the replica's machine, or start the replica with TLS and \
                          --admin-token-file";
            return Err((StatusCode::FORBIDDEN, format!("{why}: {advice}")));
        }
        let guess = request
            .headers()
            .get(AUTHORIZATION)
            .and_then(|value| value.as_bytes().strip_prefix(b"Bearer "));
        self.check_key(guess, caller.address).await
    }

    /// Returns why a request is refused because of where it comes from.
    fn check_machine<B>(&self, request: &Request<B>, caller: &Caller) -> Result<(), &'static str> {
        let is_local = match (self.has_tls, &self.key) {
            (true, Some(Credential { is_token: true, .. })) => return Ok(()),
            // The certificate rules out DNS rebinding, and forces clients to use the name in it.
            (true, _) => caller.address.is_loopback() || caller.is_at_own_address,
            (false, _) => caller.address.is_loopback() && is_called_by_address(request.headers()),
        };
        if looks_proxied(request) {
            return Err(
                "this request seems to come through a proxy (HTTP/1.0, or a header such as X-Forwarded-For)",
            );
        }
        if is_local { Ok(()) } else { Err("backups and changes are served to this machine only") }
    }

    async fn check_key(
        &self,
        guess: Option<&[u8]>,
        from: IpAddr,
    ) -> Result<Rights, (StatusCode, String)> {
        let Some(Credential { secret, advice, .. }) = &self.key else { return Ok(Rights::Change) };
        let Some(guess) = guess else { return Err((StatusCode::UNAUTHORIZED, advice.clone())) };

        // If a reload has made both tokens equal, no reader may gain the right to change.
        let is_of_reader = self.read_token.as_ref().is_some_and(|token| token.lock().is(guess));
        let rights = if is_of_reader { Rights::Read } else { Rights::Change };
        let is_right = secret.lock().is(guess) || is_of_reader;

        let Ok(turn) = self.throttle.attempt(from, b"", guess, is_right) else {
            let text = "too many wrong passwords or tokens came from this address: try again later";
            return Err((StatusCode::TOO_MANY_REQUESTS, text.into()));
        };
        sleep_until(turn).await;
        if is_right { Ok(rights) } else { Err((StatusCode::UNAUTHORIZED, advice.clone())) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::IdleTimer;
    use std::time::Duration;

    #[tokio::test]
    async fn the_page_works_through_a_proxy_only_with_a_token() {
        let caller = Caller {
            address: [127, 0, 0, 1].into(),
            is_at_own_address: true,
            timer: IdleTimer::new(Duration::ZERO),
            admission: Default::default(),
        };
        for (site, has_token, is_allowed) in
            [("same-origin", true, true), ("same-origin", false, false), ("same-site", true, false)]
        {
            let request = Request::post("/actors")
                .header("host", "127.0.0.1:8400")
                .header("origin", "https://admin.example")
                .header("sec-fetch-site", site)
                .header(AUTHORIZATION, "Bearer right");
            let key = Credential {
                secret: Arc::new(Mutex::new("right".to_owned().into())),
                is_token: true,
                advice: String::new(),
            };
            let guard = Guard { key: has_token.then_some(key), ..Guard::default() };

            let checked = guard.check(&request.body(()).expect("valid"), &caller).await;
            assert_eq!(checked.is_ok(), is_allowed, "{site} {has_token}");
        }
    }

    #[tokio::test]
    async fn other_machines_need_both_tls_and_a_token() {
        let request = Request::post("/members").header("host", "192.0.2.1:8400");
        let request = request.header(AUTHORIZATION, "Bearer right").body(()).expect("valid");
        let timer = IdleTimer::new(Duration::ZERO);
        let caller = Caller {
            address: [192, 0, 2, 2].into(),
            is_at_own_address: false,
            timer,
            admission: Default::default(),
        };
        for (has_tls, is_token, is_allowed) in
            [(false, false, false), (false, true, false), (true, false, false), (true, true, true)]
        {
            let key = Credential {
                secret: Arc::new(Mutex::new("right".to_owned().into())),
                is_token,
                advice: String::new(),
            };
            let guard = Guard { key: Some(key), has_tls, ..Guard::default() };
            let refusal = guard.check(&request, &caller).await.err().map(|(status, _)| status);
            assert_eq!(
                refusal,
                (!is_allowed).then_some(StatusCode::FORBIDDEN),
                "{has_tls} {is_token}"
            );
        }
    }
}
