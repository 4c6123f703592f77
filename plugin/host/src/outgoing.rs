//! HTTP requests from plugins to the hosts that the administrator has granted.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use cairn_plugin::{HttpRequest, HttpResponse};
use tokio::sync::Semaphore;
use ureq::Agent;
use ureq::http::{Request, Uri};
use ureq::tls::{Certificate, RootCerts, TlsConfig};

use crate::error::{Result, error, invalid};
use crate::programs::off_core;
use crate::version::Deployment;

const BODY_BYTES_MAX: u64 = 16 << 20;
/// Each request blocks a thread.
const REQUESTS_MAX: usize = 64;

pub(crate) struct HttpClient {
    /// Its first use reads files, so it must not happen on a core.
    agent: Arc<LazyLock<Agent>>,
    requests: Arc<Semaphore>,
}

impl HttpClient {
    pub(crate) fn new() -> Self {
        Self {
            agent: Arc::new(LazyLock::new(new_agent as fn() -> Agent)),
            requests: Arc::new(Semaphore::new(REQUESTS_MAX)),
        }
    }

    pub(crate) async fn send(&self, deployment: &Deployment, request: HttpRequest) -> Result<HttpResponse> {
        let mut builder = Request::builder().method(request.method.as_str()).uri(request.url);
        for (name, value) in request.headers {
            if ["host", "content-length", "transfer-encoding"].iter().any(|own| name.eq_ignore_ascii_case(own)) {
                return Err(invalid(format!("a plugin cannot set the header \"{name}\"")));
            }
            builder = builder.header(name, value);
        }
        let request = builder.body(request.body).map_err(|cause| invalid(format!("invalid HTTP request: {cause}")))?;
        let address = granted_address(deployment, request.uri())?;
        let (agent, timeout) = (self.agent.clone(), deployment.timeout);
        let permit = self.requests.clone().acquire_owned().await;
        let (response, _permit) = off_core(move || (exchange(&agent, request, timeout), permit)).await?;
        response.map_err(|cause| error(b"58030", format!("HTTP request to {address} failed: {cause}")))
    }
}

/// Returns the URL's host and port. A grant without a port covers only the default port of the scheme.
fn granted_address(deployment: &Deployment, url: &Uri) -> Result<String> {
    let default_port = match url.scheme_str() {
        Some("http") => 80,
        Some("https") => 443,
        _ => return Err(invalid("a URL must start with http:// or https://")),
    };
    let (host, port) = (url.host().unwrap_or_default().to_ascii_lowercase(), url.port_u16().unwrap_or(default_port));
    let address = format!("{host}:{port}");
    match deployment.hosts.contains(&address) || port == default_port && deployment.hosts.contains(&host) {
        true => Ok(address),
        false => Err(error(b"42501", format!("host {address} is not granted: add it to the plugin's limits.hosts"))),
    }
}

fn new_agent() -> Agent {
    let mut system = rustls_native_certs::load_native_certs().certs;
    // As in OpenSSL, SSL_CERT_FILE does not replace the default directory.
    if std::env::var_os("SSL_CERT_FILE").is_some() && std::env::var_os("SSL_CERT_DIR").is_none() {
        system.extend(
            rustls_native_certs::load_certs_from_paths(None, Some(std::path::Path::new("/etc/ssl/certs"))).certs,
        );
    }
    let roots = match system.is_empty() {
        true => RootCerts::WebPki,
        false => RootCerts::from(system.iter().map(|root| Certificate::from_der(root).to_owned())),
    };
    let settings = Agent::config_builder().tls_config(TlsConfig::builder().root_certs(roots).build());
    // A redirect or a proxy would lead to a host that is not granted.
    settings.max_redirects(0).proxy(None).http_status_as_error(false).build().into()
}

fn exchange(agent: &Agent, request: Request<Vec<u8>>, timeout: Duration) -> Result<HttpResponse, ureq::Error> {
    let request = agent.configure_request(request).timeout_global(Some(timeout)).build();
    let has_body = !request.body().is_empty() || matches!(request.method().as_str(), "POST" | "PUT" | "PATCH");
    let (head, body) = if has_body { agent.run(request) } else { agent.run(request.map(drop)) }?.into_parts();
    let headers =
        head.headers.iter().map(|(name, value)| (name.to_string(), String::from_utf8_lossy(value.as_bytes()).into()));
    let body = body.into_with_config().limit(BODY_BYTES_MAX).read_to_vec()?;
    Ok(HttpResponse { status: head.status.as_u16(), headers: headers.collect(), body })
}
