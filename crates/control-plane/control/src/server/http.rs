//! HTTP/1.1: connections in, whole requests of bounded size to the API server, responses out.

use std::net::SocketAddr;
use std::sync::Arc;

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::{Request, Response};
use strongroom_aws::http::{self, HttpServer};
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::{ApiServer, BODY_BYTES_MAX, HttpRequest, HttpResponse};
use crate::api_error::ApiError;

const CONNECTIONS_MAX: u32 = 256;

/// Serves until `stop` says so.
pub(crate) async fn serve(
    listener: TcpListener,
    api_server: Arc<ApiServer>,
    stop: watch::Receiver<bool>,
) {
    let server =
        HttpServer { listener, tls: None, connections_max: CONNECTIONS_MAX, threads: None };
    server.serve(move |incoming, from| handle(incoming, from, Arc::clone(&api_server)), stop).await;
}

async fn handle(
    incoming: Request<Incoming>,
    from: SocketAddr,
    api_server: Arc<ApiServer>,
) -> Response<Full<Bytes>> {
    let (parts, body) = incoming.into_parts();
    let mut request = HttpRequest {
        from: from.ip(),
        method: parts.method.as_str().to_owned(),
        path: parts.uri.path().to_owned(),
        query: parts.uri.query().unwrap_or_default().to_owned(),
        headers: http::headers(&parts.headers)
            .into_iter()
            .map(|(name, value)| (name.into(), value.into()))
            .collect(),
        body: Vec::new(),
    };
    match http::read_body(body, BODY_BYTES_MAX).await {
        Ok(body) => request.body = body,
        Err(error) => {
            let answer = HttpResponse::refusal(request.head().protocol(), error);
            // The rest of the request is unread, so the connection must close.
            let mut response = response(answer);
            response.headers_mut().insert("connection", "close".parse().expect("a header's value"));
            return response;
        }
    }
    if let Some((status, text)) = api_server.metrics_endpoint.answer(&request, (api_server.clock)())
    {
        let response = Response::builder()
            .status(status)
            .header("content-type", "text/plain; version=0.0.4; charset=utf-8");
        return response.body(Full::new(Bytes::from(text))).expect("headers of plain text");
    }
    // The answer may block on the disk.
    let protocol = request.head().protocol();
    let answered = tokio::task::spawn_blocking(move || api_server.answer(&request)).await;
    let bug = |_| {
        let failure = ApiError::internal("Internal error in the control plane. See its log.");
        HttpResponse::refusal(protocol, failure)
    };
    response(answered.unwrap_or_else(bug))
}

fn response(answer: HttpResponse) -> Response<Full<Bytes>> {
    let mut builder = Response::builder()
        .status(answer.status)
        .header("content-type", answer.protocol.content_type())
        .header("x-amzn-requestid", answer.request_id);
    if let Some(error) = answer.query_error {
        builder = builder.header("x-amzn-query-error", error);
    }
    if answer.protocol == super::Protocol::Cbor {
        builder = builder.header("smithy-protocol", "rpc-v2-cbor");
    }
    builder.body(Full::new(Bytes::from(answer.body))).expect("headers of plain text")
}
