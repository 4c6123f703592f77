//! Cross-origin requests. A web page can call a plugin's endpoint only if `limits.origins` lists the page's origin.

use cairn_plugin::{HttpRequest, HttpResponse};

use crate::error::{Result, invalid};

const REFUSAL: &str = r#"{"error":"the plugin's limits.origins does not list the origin of this page","code":"42501"}"#;

/// The treatment of a request.
pub(crate) enum Decision {
    /// The handler runs, and its response gets these headers.
    Handle(Vec<(String, String)>),
    /// The server responds without the handler.
    Respond(HttpResponse),
}

/// Checks a value of `limits.origins`.
pub(crate) fn check_origins(origins: &str) -> Result<()> {
    let is_valid = |origin: &str| origin == "*" || authority(origin).is_some_and(|own| !own.contains(['/', '*', ' ']));
    match split(origins).find(|origin| !is_valid(origin)) {
        Some(origin) => Err(invalid(format!("invalid origin \"{origin}\" in limits.origins"))
            .hint("Use * or a scheme and a host without a path, such as https://example.com.")),
        None => Ok(()),
    }
}

/// Applies `limits.origins` to a request.
pub(crate) fn decide(origins: &str, request: &HttpRequest) -> Decision {
    let values = |name: &'static str| request.headers.iter().filter(move |own| own.0 == name).map(|own| own.1.as_str());
    let host = values("host").next();
    let is_own = |origin: &str| authority(origin).zip(host).is_some_and(|(own, host)| own.eq_ignore_ascii_case(host));
    let mut headers = Vec::from_iter((!origins.is_empty()).then(|| header("vary", "origin")));
    let Some(origin) = values("origin").find(|origin| !is_own(origin)) else { return Decision::Handle(headers) };
    if !split(origins).any(|allowed| allowed == "*" || allowed.eq_ignore_ascii_case(origin)) {
        headers.push(header("content-type", "application/json"));
        return Decision::Respond(HttpResponse { status: 403, headers, body: REFUSAL.into() });
    }
    headers.push(header("access-control-allow-origin", origin));
    let Some(method) = values("access-control-request-method").next().filter(|_| request.method == "OPTIONS") else {
        return Decision::Handle(headers);
    };
    headers.push(header("access-control-allow-methods", method));
    headers.extend(values("access-control-request-headers").map(|names| header("access-control-allow-headers", names)));
    Decision::Respond(HttpResponse { status: 204, headers, body: Vec::new() })
}

fn header(name: &str, value: &str) -> (String, String) {
    (name.to_owned(), value.to_owned())
}

fn split(origins: &str) -> impl Iterator<Item = &str> {
    origins.split(',').map(str::trim).filter(|origin| !origin.is_empty())
}

fn authority(origin: &str) -> Option<&str> {
    origin.strip_prefix("http://").or_else(|| origin.strip_prefix("https://")).filter(|rest| !rest.is_empty())
}
