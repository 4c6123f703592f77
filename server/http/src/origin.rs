//! The Host and Origin checks.
//!
//! A browser sends `Origin` with every POST, which exposes a request from a foreign page. Such a page could instead
//! point its own host name at this server (DNS rebinding), so the name in `Host` must be a known one. An IP address
//! cannot be rebound.

use std::net::IpAddr;

use cairn_client::{Error, Result};
use hyper::HeaderMap;
use hyper::header::{HOST, ORIGIN};

/// Refuses an unknown host name, and unless `any_origin` is set, an origin other than that host.
pub(crate) fn check(headers: &HeaderMap, known_hosts: &[String], any_origin: bool) -> Result<()> {
    if !headers.get_all(HOST).iter().all(|host| host.to_str().is_ok_and(|host| is_known(host, known_hosts))) {
        return Err(Error::new("42501", "unknown host name in the Host header; add it to instance.http_hosts"));
    }
    let is_own = |origin: &str| {
        let authority = origin.strip_prefix("http://").or_else(|| origin.strip_prefix("https://"));
        authority.zip(headers.get(HOST)).is_some_and(|(it, host)| it.as_bytes().eq_ignore_ascii_case(host.as_bytes()))
    };
    match any_origin || headers.get_all(ORIGIN).iter().all(|origin| origin.to_str().is_ok_and(is_own)) {
        true => Ok(()),
        false => Err(Error::new("42501", "requests from web pages of another origin are refused")),
    }
}

fn is_known(host: &str, known_hosts: &[String]) -> bool {
    let with_port = host.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok());
    let name = with_port.map_or(host, |(name, _)| name);
    let address = name.strip_prefix('[').and_then(|name| name.strip_suffix(']')).unwrap_or(name);
    address.parse::<IpAddr>().is_ok()
        || name.eq_ignore_ascii_case("localhost")
        || known_hosts.iter().any(|known| known.eq_ignore_ascii_case(name))
}
