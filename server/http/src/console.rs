//! The files of the web console, which are compiled into the binary. Their sources are in `server/http/console`.
//!
//! The files hold no data and need no login. The page sends its queries to `POST /v1/query`, like any other client.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, HeaderValue, IF_NONE_MATCH, REFERRER_POLICY,
};
use hyper::{Method, StatusCode};
use sha2::{Digest, Sha256};

use crate::{Request, Response, Router};

/// The page may load only its own files, may contact only this listener, cannot be framed, and cannot turn a string
/// into markup or code.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; \
    trusted-types 'none'";

/// The path, media type and content of each file.
static FILES: [(&str, &str, &[u8]); 5] = [
    ("/", "text/html; charset=utf-8", include_bytes!("../console/dist/index.html")),
    ("/console/console.js", "text/javascript; charset=utf-8", include_bytes!("../console/dist/console.js")),
    ("/console/console.css", "text/css; charset=utf-8", include_bytes!("../console/dist/console.css")),
    ("/console/icon.svg", "image/svg+xml", include_bytes!("../console/dist/icon.svg")),
    ("/console/licenses.txt", "text/plain; charset=utf-8", include_bytes!("../console/dist/licenses.txt")),
];

/// Adds the console's page at `/`, and its other files below `/console/`.
pub fn add_console_routes(router: &mut Router) {
    for (path, media_type, content) in FILES {
        let tag = format!("\"{}\"", STANDARD.encode(Sha256::digest(content)));
        router.add(Method::GET, path, move |request| std::future::ready(respond(&request, media_type, content, &tag)));
    }
}

/// The browser revalidates its copy on each load, so it never uses the files of another version.
fn respond(request: &Request, media_type: &'static str, content: &[u8], tag: &str) -> Response {
    let is_cached = request.headers().get(IF_NONE_MATCH).is_some_and(|cached| cached.as_bytes() == tag.as_bytes());
    let mut response = Response::new(if is_cached { Vec::new() } else { content.to_vec() });
    *response.status_mut() = if is_cached { StatusCode::NOT_MODIFIED } else { StatusCode::OK };
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("same-origin"));
    if let Ok(tag) = HeaderValue::from_str(tag) {
        headers.insert(ETAG, tag);
    }
    response
}
