//! The table of routes, and the request and response types of their handlers.

use std::pin::Pin;

use cairn_client::Error;
use cairn_client::json::error_fields;
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::{Method, StatusCode};
use serde_json::Value;

/// A request with its complete body.
pub type Request = hyper::Request<Vec<u8>>;
/// A response with its complete body.
pub type Response = hyper::Response<Vec<u8>>;
/// A future that the listener's thread runs. It must not block.
pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

type Handler = Box<dyn Fn(Request) -> BoxFuture<Response> + Send + Sync>;

/// Maps a method and a path to a handler.
#[derive(Default)]
pub struct Router {
    routes: Vec<(Method, String, Handler)>,
    /// The path prefixes whose handlers check the `Origin` header.
    origin_checking_prefixes: Vec<String>,
}

impl Router {
    /// Adds a route. A path that ends with `/*` matches everything below it. The first matching route wins, and a GET
    /// route also answers HEAD. The handler's future is dropped if the client disconnects.
    pub fn add<F>(&mut self, method: Method, path: &str, handler: impl Fn(Request) -> F + Send + Sync + 'static)
    where
        F: Future<Output = Response> + Send + 'static,
    {
        self.routes.push((method, path.to_owned(), Box::new(move |request| Box::pin(handler(request)))));
    }

    /// Leaves the check of the `Origin` header to the handlers of the paths with this prefix.
    #[doc(hidden)]
    pub fn delegate_origin_check(&mut self, prefix: &str) {
        self.origin_checking_prefixes.push(prefix.to_owned());
    }

    /// Returns whether the handler of a path checks the `Origin` header.
    pub(crate) fn checks_origin(&self, path: &str) -> bool {
        self.origin_checking_prefixes.iter().any(|prefix| path.starts_with(prefix))
    }

    pub(crate) fn dispatch(&self, request: Request) -> BoxFuture<Response> {
        let wanted = if request.method() == Method::HEAD { Method::GET } else { request.method().clone() };
        let mut allowed = Vec::new();
        for (method, pattern, handler) in &self.routes {
            let path = request.uri().path();
            if pattern.strip_suffix('*').map_or(path == pattern.as_str(), |prefix| path.starts_with(prefix)) {
                if *method == wanted {
                    return handler(request);
                }
                allowed.push(method.as_str());
            }
        }
        let response = match HeaderValue::from_str(&allowed.join(", ")) {
            Ok(methods) if !allowed.is_empty() => {
                let error = Error::new("08P01", format!("this path accepts only {}", allowed.join(" and ")));
                let mut response = error_response(StatusCode::METHOD_NOT_ALLOWED, &error);
                response.headers_mut().insert(ALLOW, methods);
                response
            }
            _ => error_response(StatusCode::NOT_FOUND, &Error::new("42704", "this path does not exist")),
        };
        Box::pin(std::future::ready(response))
    }
}

/// Returns a response whose body is the JSON text `json`, followed by a newline.
pub fn json_response(status: StatusCode, json: impl Into<Vec<u8>>) -> Response {
    let mut response = Response::new(json.into());
    response.body_mut().push(b'\n');
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

/// Returns `{"error": ..., "code": ...}`, with the further fields that `error` has.
pub fn error_response(status: StatusCode, error: &Error) -> Response {
    json_response(status, Value::Object(error_fields(error)).to_string())
}
