//! The running gateway: its listeners, its threads, and what all fronts share.

use std::net::{SocketAddr, TcpListener};
use std::os::unix::net::UnixListener;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{CONNECTION, HeaderValue};
use hyper::{Request, Response};
use strongroom_aws::document::Document;
use strongroom_aws::http::{self, BlockingPool, HttpServer};
use strongroom_aws::sigv4;
use strongroom_aws::throttle::RateLimit;
use strongroom_gateway::{CallerSlot, EventFiles, HealthCheck, Monitor, response, text_response};
use strongroom_wire::health::Problem;
use strongroom_wire::limits::GATEWAY_CONNECTIONS_MAX;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::account::{Account, AccountOwner};
use crate::cluster::{Cluster, KmsProtocol, RecordSource};
use crate::credential::{Authenticator, ListenerKind};
use crate::error::{self, ApiError, Error};
use crate::events::RequestEvent;
use crate::frontend::KMS;
use crate::housekeeping::{self};
use crate::role::BindingCache;
use crate::sts::protocol::is_sts;
use crate::sts::{STS, StsQueue};
use crate::xks::{self, XKS};
use crate::{emulator, kubernetes, last_usage};

/// A policy of 32 KiB, escaped for JSON, with tags and a description.
const BODY_BYTES_MAX: usize = 256 * 1024;
/// Connections that have a thread for themselves. Each thread needs a connection to an HSM.
const OWN_THREADS_MAX: usize = 96;
/// Threads that are always left for the requests of all other connections.
const SHARED_THREADS_MIN: usize = 64;
/// How long a stopping gateway tries to store the last uses of keys. The cluster may be gone.
const LAST_STORE_TIMEOUT: Duration = Duration::from_secs(2);

type OptionalTls = Option<Arc<rustls::ServerConfig>>;

/// A gateway's listeners and settings. A listener without TLS speaks plain HTTP.
pub struct Config {
    /// The listeners of the KMS API.
    pub kms: Vec<(SocketAddr, OptionalTls)>,
    /// The listener of the external key store proxy.
    pub xks: Option<(SocketAddr, OptionalTls)>,
    /// The prefix of its paths, before `/kms/xks/v1`.
    pub xks_prefix: String,
    /// The socket of the Kubernetes plugin, and its key.
    pub kubernetes: Option<(PathBuf, String)>,
    /// The listener for Prometheus.
    pub metrics: Option<SocketAddr>,
    /// Where events go.
    pub events: Option<EventFiles>,
    /// Requests a second for each access key.
    pub rate: u32,
    /// Whether the gateway belongs to a region that was made as an emulator. The account must agree.
    pub is_emulator: bool,
}

/// A gateway that has its account and its sockets.
pub struct BoundGateway {
    gateway: Arc<Gateway>,
    /// Without a front, a port serves metrics.
    ports: Vec<(TcpListener, OptionalTls, Option<&'static HttpProtocol>)>,
    kubernetes: Option<(UnixListener, String)>,
}

impl BoundGateway {
    /// Reads the account, and binds the sockets.
    ///
    /// # Errors
    /// If there is no account, the Kubernetes key can't encrypt, or an address is taken.
    pub fn bind(AccountOwner(cluster): AccountOwner, config: Config) -> Result<Self, Error> {
        let rate = RateLimit { per_second: config.rate, burst: config.rate };
        let authenticator = |listener_kind| Authenticator::new(listener_kind, rate);
        let account = cluster.run(RecordSource::Fresh, Account::read)?;
        account.check_emulator(config.is_emulator)?;
        let gateway = Arc::new(Gateway {
            account,
            cluster_id: cluster.client.info().cluster_id.clone(),
            cluster,
            bindings: BindingCache::default(),
            sts_queue: StsQueue::new(),
            kms: authenticator(ListenerKind::Kms),
            xks: config
                .xks
                .is_some()
                .then(|| xks::XksProxy::new(authenticator(ListenerKind::Xks), &config.xks_prefix)),
            monitor: Monitor::new::<KmsProtocol>(config.events),
            policy_problem: Mutex::default(),
        });
        let kms = config.kms.into_iter().map(|(address, tls)| (address, tls, Some(&KMS)));
        let xks = config.xks.map(|(address, tls)| (address, tls, Some(&XKS)));
        let ports = kms.chain(xks).chain(config.metrics.map(|address| (address, None, None))).map(
            |(address, tls, front)| {
                let listener = TcpListener::bind(address)
                    .map_err(|e| Error(format!("can't listen on {address}: {e}")))?;
                Ok((listener, tls, front))
            },
        );
        let ports = ports.collect::<Result<_, Error>>()?;
        let kubernetes = config
            .kubernetes
            .map(|(path, key)| Ok::<_, Error>((kubernetes::bind(&gateway, &path, &key)?, key)));
        Ok(Self { kubernetes: kubernetes.transpose()?, gateway, ports })
    }

    /// Serves until `wait` returns, and then finishes the requests under way.
    ///
    /// # Errors
    /// If the system gives no threads.
    // Not generic: the whole server would be compiled in the calling crate, which is optimised for size.
    pub fn serve(self, health: HealthCheck, wait: Box<dyn FnOnce() + '_>) -> std::io::Result<()> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .enable_all()
            .max_blocking_threads(OWN_THREADS_MAX + SHARED_THREADS_MIN)
            .build()?;
        let _entered = runtime.enter();
        let (stopper, stop) = watch::channel(false);
        let mut servers = JoinSet::new();
        let threads = Arc::new(BlockingPool::new(runtime.handle().clone(), OWN_THREADS_MAX));
        for (listener, tls, front) in self.ports {
            listener.set_nonblocking(true)?;
            let is_plain_http = tls.is_none();
            let server = HttpServer {
                listener: listener.try_into()?,
                tls: tls.map(Into::into),
                connections_max: GATEWAY_CONNECTIONS_MAX,
                threads: front.map(|_| Arc::clone(&threads)),
            };
            let (gateway, threads) = (Arc::clone(&self.gateway), Arc::clone(&threads));
            let admit = move |from: SocketAddr| {
                let (gateway, threads) = (Arc::clone(&gateway), Arc::clone(&threads));
                // The metrics must be readable when the other ports are full.
                let slot = match front {
                    Some(_) => Some(Arc::new(gateway.monitor.connections.open(from.ip())?)),
                    None => None,
                };
                Some(move |request, from| {
                    let (gateway, threads) = (Arc::clone(&gateway), Arc::clone(&threads));
                    gateway.handle(threads, front, request, (from, slot.clone()), is_plain_http)
                })
            };
            servers.spawn(server.serve_admitted(admit, stop.clone()));
        }
        if let Some((listener, key)) = self.kubernetes {
            listener.set_nonblocking(true)?;
            let gateway = Arc::clone(&self.gateway);
            servers.spawn(kubernetes::serve(gateway, listener.try_into()?, key.into(), stop));
        }
        let gateway = Arc::downgrade(&self.gateway);
        std::thread::Builder::new()
            .name("review".to_owned())
            .spawn(move || housekeeping::review_keys(&gateway))?;
        let gateway = Arc::downgrade(&self.gateway);
        std::thread::Builder::new()
            .name("housekeeping".to_owned())
            .spawn(move || housekeeping::run(&gateway, health))?;
        let ((stop_storing, stop), (finish, finished)) = (mpsc::channel(), mpsc::channel());
        let gateway = Arc::clone(&self.gateway);
        std::thread::Builder::new().name("last-usage".to_owned()).spawn(move || {
            last_usage::store_until_stopped(&gateway.cluster, gateway.account.is_emulator, &stop);
            // The last owner logs out, which must not be left to this thread.
            drop(gateway);
            finish.send(())
        })?;
        wait();
        drop(stopper);
        runtime.block_on(servers.join_all());
        drop(stop_storing);
        let _ = finished.recv_timeout(LAST_STORE_TIMEOUT);
        Ok(())
    }
}

/// One of the protocols over HTTP.
pub(crate) struct HttpProtocol {
    pub(crate) name: &'static str,
    pub(crate) content_type: &'static str,
    pub(crate) answer:
        fn(&Gateway, &sigv4::Request<'_>, &mut RequestEvent) -> error::Result<Document>,
    /// An error's name, status and body.
    pub(crate) refusal: fn(&ApiError) -> (&'static str, u16, Document),
    /// The bytes of a response with this status and body.
    pub(crate) encode: fn(&RequestEvent, u16, &Document) -> Vec<u8>,
}

pub(crate) struct Gateway {
    pub(crate) cluster: Cluster,
    pub(crate) cluster_id: String,
    pub(crate) account: Account,
    pub(crate) bindings: BindingCache,
    sts_queue: StsQueue,
    pub(crate) kms: Authenticator,
    pub(crate) xks: Option<xks::XksProxy>,
    pub(crate) monitor: Monitor,
    /// The result of the last review of the stored policies.
    pub(crate) policy_problem: Mutex<Option<Problem>>,
}

impl Gateway {
    async fn handle(
        self: Arc<Self>,
        threads: Arc<BlockingPool>,
        front: Option<&'static HttpProtocol>,
        request: Request<Incoming>,
        (from, slot): (SocketAddr, Option<Arc<CallerSlot>>),
        is_plain_http: bool,
    ) -> Response<Full<Bytes>> {
        let (head, body) = request.into_parts();
        let front = match (front, head.uri.path()) {
            (None, path) | (_, path @ "/ping") => return self.monitor.page(path),
            (Some(front), ..) if front.name == KMS.name && is_sts(&head.headers) => {
                if self.account.is_emulator { &emulator::STS } else { &STS }
            }
            (Some(front), ..) => front,
        };
        let mut event =
            RequestEvent { source: from.ip().to_string(), is_plain_http, ..RequestEvent::begin() };
        let body = match http::read_body(body, BODY_BYTES_MAX).await {
            Ok(body) => body,
            Err(error) => {
                let mut response = self.respond(front, &event, Err(error));
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
                return response;
            }
        };
        let mut permits = None;
        if front.name == STS.name && !self.account.is_emulator {
            match self.sts_queue.enter(from.ip()).await {
                Ok(entered) => permits = Some(entered),
                Err(error) => return self.respond(front, &event, Err(error)),
            }
        }
        let answered = threads.blocking(move || {
            // The work holds them, because it goes on if the caller hangs up.
            let _permits = permits;
            let request = sigv4::Request {
                method: head.method.as_str(),
                path: head.uri.path(),
                query: head.uri.query().unwrap_or_default(),
                headers: &http::headers(&head.headers),
                body: &body,
            };
            event.agent =
                request.text("user-agent").unwrap_or_default().chars().take(256).collect();
            let result = (front.answer)(&self, &request, &mut event);
            let mut response = self.respond(front, &event, result);
            if slot.zip(event.principal.get()).is_some_and(|(slot, caller)| !slot.assign(caller)) {
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            response
        });
        answered
            .await
            .unwrap_or_else(|| text_response(500, "internal error: see the gateway's log\n"))
    }

    fn respond(
        &self,
        front: &HttpProtocol,
        event: &RequestEvent,
        result: error::Result<Document>,
    ) -> Response<Full<Bytes>> {
        let (status, body) = match result {
            Ok(output) => {
                self.record(front.name, event, Ok(&output));
                (200, output)
            }
            Err(error) => {
                let (name, status, body) = (front.refusal)(&error);
                self.record(front.name, event, Err((name, &error.message)));
                (status, body)
            }
        };
        let mut response =
            response(status, front.content_type, (front.encode)(event, status, &body));
        if let Ok(id) = HeaderValue::from_str(&event.id) {
            response.headers_mut().insert("x-amzn-requestid", id);
        }
        response
    }

    /// Writes a request's event, and counts it. An error is its name and message.
    pub(crate) fn record(
        &self,
        front: &'static str,
        event: &RequestEvent,
        result: Result<&Document, (&'static str, &str)>,
    ) {
        if result.is_ok() {
            self.cluster.protocol.usage.note(event);
        }
        let labels = [front, event.name, result.err().map_or("ok", |(name, _)| name)];
        self.monitor
            .record(labels, event.began.elapsed(), || event.line(&self.account, front, result));
    }
}
