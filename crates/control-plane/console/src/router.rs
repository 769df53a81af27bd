//! Checks each request (Host, Origin, session, form token, in this order), and routes it to a page or an action.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use hyper::header::{ACCEPT, COOKIE, HOST, HeaderName, ORIGIN};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use strongroom_pki::calendar;

use crate::context::RequestContext;
use crate::form::Form;
use crate::inspector::StatusLevel;
use crate::pages::{self, RouteTarget};
use crate::reply::{PageError, Reply, Result};
use crate::sessions::Session;
use crate::view::layout;
use crate::{Console, actions, lock};

/// Path, content type and text.
const ASSETS: [(&str, &str, &str); 3] = [
    ("/console.css", "text/css; charset=utf-8", include_str!("../assets/console.css")),
    ("/console.js", "text/javascript; charset=utf-8", include_str!("../assets/console.js")),
    ("/logo.svg", "image/svg+xml", include_str!("../assets/logo.svg")),
];

/// A request that has arrived whole.
pub(crate) struct Request {
    pub(crate) from: IpAddr,
    pub(crate) head: Parts,
    pub(crate) query: Form,
    pub(crate) form: Form,
}

impl Request {
    /// Whether a page's script asks for live updates.
    fn is_live(&self) -> bool {
        self.head.method == Method::GET && self.header(ACCEPT) == "text/event-stream"
    }

    fn header(&self, name: HeaderName) -> &str {
        self.head.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
    }
}

impl Console {
    pub(crate) fn answer(&self, request: &Request) -> Result<Reply> {
        self.check_sender(request)?;
        let (path, now) = (request.head.uri.path(), calendar::now());
        let is_post = request.head.method == Method::POST;
        if let Some((_, content_type, text)) = ASSETS.into_iter().find(|(known, ..)| *known == path)
        {
            return Ok(Reply::Asset { content_type, text });
        }
        if path == "/sign-in" && is_post {
            return self.sign_in(request, now);
        }
        if path == "/sign-in" {
            return Ok(Reply::Html(
                StatusCode::OK,
                pages::login::sign_in(request.query.filled("code"), self.has_control_plane),
            ));
        }
        let session = self.session(request, now)?;
        let context = self.context(&session, request, now);
        if !is_post {
            return show(&context, request, None);
        }
        if !session.form_token.is(request.form.text("token")) {
            return Err(PageError::new(
                StatusCode::FORBIDDEN,
                "This form is not from your session. Reload the page and try again.",
            ));
        }
        if path == "/sign-out" {
            self.sessions.sign_out(&session);
            return Ok(Reply::Redirect {
                to: "/sign-in".to_owned(),
                set_cookie: Some(self.cookie("") + "; Max-Age=0"),
            });
        }
        if !self.has_control_plane {
            return Err(PageError::new(StatusCode::FORBIDDEN, "This console is read-only."));
        }
        match actions::run(&context, &request.form) {
            Ok(done) => {
                *lock(&session.notice) = done.notice;
                let to = done.next.unwrap_or_else(|| format!("{}{path}", self.sessions.url));
                Ok(Reply::Redirect { to, set_cookie: None })
            }
            Err(refusal) => show(&context, request, Some(refusal)),
        }
    }

    /// Another site can point its own name at our address (DNS rebinding), or post a form to us.
    fn check_sender(&self, request: &Request) -> Result<()> {
        let url = &self.sessions.url;
        if !request.header(HOST).eq_ignore_ascii_case(&url.host) {
            let mut message = format!("This console is available only at {url}.");
            if self.has_control_plane {
                message += " To use another name, set console.url in the region file.";
                message += " The container image also takes --console-url.";
            }
            return Err(PageError::new(StatusCode::MISDIRECTED_REQUEST, message));
        }
        match request.head.method {
            Method::GET | Method::HEAD => Ok(()),
            Method::POST if request.header(ORIGIN) == url.to_string() => Ok(()),
            Method::POST => Err(PageError::new(
                StatusCode::FORBIDDEN,
                "This form came from another site. Nothing was changed.",
            )),
            _ => Err(PageError::new(
                StatusCode::NOT_IMPLEMENTED,
                "The console supports only GET and POST.",
            )),
        }
    }

    fn sign_in(&self, request: &Request, now: u64) -> Result<Reply> {
        let spent = || {
            PageError::new(StatusCode::UNAUTHORIZED, "This link has expired, or was already used.")
        };
        let session = self.sessions.sign_in(request.form.text("code"), now).ok_or_else(spent)?;
        tracing::info!(
            account = session.viewer.account,
            user = session.viewer.user,
            "signed in to the console"
        );
        self.context(&session, request, now).start_watching();
        Ok(Reply::Redirect {
            to: "/".to_owned(),
            set_cookie: Some(self.cookie(session.cookie.text())),
        })
    }

    fn context<'a>(
        &'a self,
        session: &'a Session,
        request: &'a Request,
        now: u64,
    ) -> RequestContext<'a> {
        RequestContext {
            console: self,
            session,
            from: request.from,
            query: &request.query,
            now,
            began: Instant::now(),
        }
    }

    fn session(&self, request: &Request, now: u64) -> Result<Arc<Session>> {
        let name = self.cookie_name();
        // Other servers on this host may have set cookies that are not ASCII.
        let header = request
            .head
            .headers
            .get(COOKIE)
            .map(|value| String::from_utf8_lossy(value.as_bytes()))
            .unwrap_or_default();
        let cookie = cookie_value(&header, &name);
        let session = cookie.and_then(|cookie| self.sessions.find(cookie, !request.is_live(), now));
        let message =
            if cookie.is_some() { "Your session has ended." } else { "You are not signed in." };
        session.ok_or_else(|| PageError::new(StatusCode::UNAUTHORIZED, message))
    }

    /// Browsers share cookies between ports, so the name keeps two regions of one machine apart.
    fn cookie_name(&self) -> String {
        let url = &self.sessions.url;
        let prefix = if url.is_tls { "__Host-" } else { "" };
        format!("{prefix}strongroom-{}", url.host.replace([':', '[', ']'], "-"))
    }

    fn cookie(&self, value: &str) -> String {
        let secure = if self.sessions.url.is_tls { "; Secure" } else { "" };
        format!("{}={value}; Path=/; HttpOnly; SameSite=Strict{secure}", self.cookie_name())
    }
}

/// The first cookie of this name in a Cookie header.
pub(crate) fn cookie_value<'a>(header: &'a str, name: &str) -> Option<&'a str> {
    header.split(';').find_map(|pair| pair.trim().strip_prefix(name)?.strip_prefix('='))
}

/// The page at the request's path. Forms post to their own page, so a refusal appears above the form.
fn show(
    context: &RequestContext<'_>,
    request: &Request,
    refusal: Option<PageError>,
) -> Result<Reply> {
    Ok(match (pages::route(context, request.head.uri.path())?, refusal) {
        (RouteTarget::Page(page), Some(PageError { status, message })) => {
            Reply::Html(status, layout::frame(context, &page, Some((StatusLevel::Bad, &message))))
        }
        (_, Some(refusal)) => return Err(refusal),
        (RouteTarget::Page(page), None) if request.is_live() => Reply::Update(page),
        (RouteTarget::Page(page), None) => {
            let notice =
                lock(&context.session.notice).take().map(|notice| (StatusLevel::Good, notice));
            Reply::Html(StatusCode::OK, layout::frame(context, &page, notice))
        }
        (RouteTarget::Download(download), None) => Reply::Download(download),
        (RouteTarget::Redirect(to), None) => Reply::Redirect { to, set_cookie: None },
    })
}
