//! HTTP: the port, the headers of every answer, and the streams of live pages and downloads.

use std::convert::Infallible;
use std::io::Read as _;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::body::{Bytes, Frame, Incoming};
use hyper::{Response, StatusCode};
use maud::Markup;
use serde_json::json;
use strongroom_aws::encoding::percent_encode;
use strongroom_aws::http::{self, HttpServer};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_blocking;

use crate::form::Form;
use crate::pages::login;
use crate::reply::{Download, PageError, Reply, Result};
use crate::router::Request;
use crate::view::layout::Page;
use crate::{Console, SessionStore, Settings};

const CONNECTIONS_MAX: u32 = 128;
/// The largest form has two certificates of 20,000 characters.
const FORM_BYTES_MAX: usize = 128 * 1024;
const CHUNK_BYTES: u64 = 256 * 1024;
const UPDATE_PAUSE: Duration = Duration::from_millis(500);
const HEADERS: [(&str, &str); 5] = [
    ("content-security-policy", "default-src 'self'; frame-ancestors 'none'"),
    ("x-content-type-options", "nosniff"),
    // With `no-referrer`, browsers would hide the Origin of our own forms.
    ("referrer-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
];

/// The console's listening socket.
pub struct ConsoleListener {
    server: HttpServer,
    sessions: Arc<SessionStore>,
}

impl ConsoleListener {
    /// Listens as configured, or else beside the API.
    ///
    /// # Errors
    /// The port is taken, or the files for TLS can't be used.
    pub async fn open(settings: &Settings, api: SocketAddr) -> std::result::Result<Self, String> {
        let listen = settings.listen(api);
        let taken = |e| {
            format!(
                "cannot listen on {listen}: {e}. Set another `console.listen` in the region file"
            )
        };
        Self::on(TcpListener::bind(listen).await.map_err(taken)?, settings)
    }

    pub(crate) fn on(
        listener: TcpListener,
        settings: &Settings,
    ) -> std::result::Result<Self, String> {
        let address = listener.local_addr();
        let url = settings.url(address.map_err(|e| format!("the console has no address: {e}"))?);
        let server = HttpServer {
            listener,
            tls: settings.acceptor()?,
            connections_max: CONNECTIONS_MAX,
            threads: None,
        };
        Ok(Self { server, sessions: Arc::new(SessionStore::new(url, settings.idle_seconds())) })
    }

    /// The address for browsers.
    #[must_use]
    pub fn url(&self) -> String {
        self.sessions.url.to_string()
    }

    /// The sessions of this port, for the API to invite viewers.
    #[must_use]
    pub fn sessions(&self) -> Arc<SessionStore> {
        Arc::clone(&self.sessions)
    }

    /// Answers browsers until `stop` is true.
    pub async fn serve(self, console: Console, stop: watch::Receiver<bool>) {
        let console = Arc::new(console);
        self.server
            .serve(move |request, from| handle(Arc::clone(&console), request, from), stop)
            .await;
    }
}

async fn handle(
    console: Arc<Console>,
    request: hyper::Request<Incoming>,
    from: SocketAddr,
) -> Response<ResponseBody> {
    let request = match read(request, from).await {
        Ok(request) => Arc::new(request),
        Err(problem) => return refuse(&problem),
    };
    match answer(&console, &request).await {
        Err(problem) => refuse(&problem),
        Ok(Reply::Html(status, page)) => html(status, page),
        Ok(Reply::Asset { content_type, text }) => {
            response(StatusCode::OK, [("content-type", content_type)], ResponseBody::whole(text))
        }
        Ok(Reply::Redirect { to, set_cookie }) => {
            let cookie = set_cookie.as_deref().map(|cookie| ("set-cookie", cookie));
            let headers = cookie.into_iter().chain([("location", to.as_str())]);
            response(StatusCode::SEE_OTHER, headers, ResponseBody::Whole(None))
        }
        Ok(Reply::Download(download)) => attachment(download),
        Ok(Reply::Update(page)) => {
            let (sender, body) = ResponseBody::channel();
            tokio::spawn(send_updates(console, request, page, sender));
            // The second header keeps nginx from holding updates back.
            let headers = [("content-type", "text/event-stream"), ("x-accel-buffering", "no")];
            response(StatusCode::OK, headers, body)
        }
    }
}

async fn read(request: hyper::Request<Incoming>, from: SocketAddr) -> Result<Request> {
    let (head, body) = request.into_parts();
    let body = http::read_body(body, FORM_BYTES_MAX).await?;
    let parse = |text| {
        Form::parse(text).map_err(|e| PageError::invalid(format!("The request is malformed: {e}.")))
    };
    let text = String::from_utf8_lossy(&body);
    Ok(Request {
        from: from.ip(),
        query: parse(head.uri.query().unwrap_or_default())?,
        form: parse(&text)?,
        head,
    })
}

/// Pages wait for the database, so they are made off the runtime's threads.
async fn answer(console: &Arc<Console>, request: &Arc<Request>) -> Result<Reply> {
    let (console, request) = (Arc::clone(console), Arc::clone(request));
    spawn_blocking(move || console.answer(&request)).await.map_err(PageError::internal)?
}

/// Repeats the request, with all its checks, until it fails or the browser leaves.
async fn send_updates(
    console: Arc<Console>,
    request: Arc<Request>,
    mut page: Page,
    sender: mpsc::Sender<Bytes>,
) {
    let mut shown = String::new();
    loop {
        let html = page.body.into_string();
        // An update without HTML tells the script that the page is still current.
        let update = json!({ "html": (html != shown).then_some(&html), "isLast": !page.is_live });
        if sender.send(format!("retry: 500\ndata: {update}\n\n").into()).await.is_err()
            || !page.is_live
        {
            return;
        }
        tokio::time::sleep(UPDATE_PAUSE).await;
        let Ok(Reply::Update(next)) = answer(&console, &request).await else { return };
        (shown, page) = (html, next);
    }
}

/// After a read error the answer is shorter than its Content-Length, so the browser reports a failed download.
async fn send_file(mut download: Download, sender: mpsc::Sender<Bytes>) -> Option<()> {
    loop {
        let read = spawn_blocking(move || {
            let mut chunk = Vec::new();
            download.content.by_ref().take(CHUNK_BYTES).read_to_end(&mut chunk).ok()?;
            (!chunk.is_empty()).then_some((chunk, download))
        });
        let (chunk, rest) = read.await.ok()??;
        sender.send(chunk.into()).await.ok()?;
        download = rest;
    }
}

fn refuse(problem: &PageError) -> Response<ResponseBody> {
    html(problem.status, login::problem(problem))
}

fn html(status: StatusCode, page: Markup) -> Response<ResponseBody> {
    let headers = [("content-type", "text/html; charset=utf-8")];
    response(status, headers, ResponseBody::whole(page.into_string()))
}

fn attachment(download: Download) -> Response<ResponseBody> {
    let headers = [
        ("content-type", "application/octet-stream"),
        (
            "content-disposition",
            &format!("attachment; filename=\"{}\"", percent_encode(&download.name)),
        ),
        ("content-length", &download.bytes.to_string()),
    ];
    let (sender, body) = ResponseBody::channel();
    tokio::spawn(send_file(download, sender));
    response(StatusCode::OK, headers, body)
}

fn response<'a>(
    status: StatusCode,
    headers: impl IntoIterator<Item = (&'a str, &'a str)>,
    body: ResponseBody,
) -> Response<ResponseBody> {
    let mut builder = Response::builder().status(status);
    for (name, value) in headers.into_iter().chain(HEADERS) {
        builder = builder.header(name, value);
    }
    builder.body(body).unwrap_or_else(|e| refuse(&PageError::internal(e)))
}

enum ResponseBody {
    Whole(Option<Bytes>),
    Streamed(mpsc::Receiver<Bytes>),
}

impl ResponseBody {
    fn whole(bytes: impl Into<Bytes>) -> Self {
        Self::Whole(Some(bytes.into()))
    }

    /// A slow browser slows the sender down, and fills no buffer.
    fn channel() -> (mpsc::Sender<Bytes>, Self) {
        let (sender, receiver) = mpsc::channel(1);
        (sender, Self::Streamed(receiver))
    }
}

impl hyper::body::Body for ResponseBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<std::result::Result<Frame<Bytes>, Infallible>>> {
        let next = match self.get_mut() {
            Self::Whole(bytes) => Poll::Ready(bytes.take()),
            Self::Streamed(receiver) => receiver.poll_recv(context),
        };
        next.map(|bytes| bytes.map(Frame::data).map(Ok))
    }
}
