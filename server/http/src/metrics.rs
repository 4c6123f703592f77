//! The endpoint that Prometheus scrapes. Like the health checks, it needs no login and uses no session.

use std::sync::Arc;

use cairn_client::Error;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Method, StatusCode};

use crate::{Response, Router, error_response};

/// Adds `/metrics`. `collect` returns Prometheus's text format, or `None` while the server is starting. It may block.
pub fn add_metrics_route(router: &mut Router, collect: impl Fn() -> Option<String> + Send + Sync + 'static) {
    let collect = Arc::new(collect);
    router.add(Method::GET, "/metrics", move |_| {
        let collect = collect.clone();
        async move {
            match tokio::task::spawn_blocking(move || collect()).await {
                Ok(Some(text)) => text_response(text),
                Ok(None) => {
                    let error = Error::new("57P03", "the database system is starting up");
                    error_response(StatusCode::SERVICE_UNAVAILABLE, &error)
                }
                Err(error) => {
                    let error = Error::new("XX000", format!("could not collect the metrics: {error}"));
                    error_response(StatusCode::INTERNAL_SERVER_ERROR, &error)
                }
            }
        }
    });
}

fn text_response(text: String) -> Response {
    let mut response = Response::new(text.into_bytes());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8"));
    response
}
