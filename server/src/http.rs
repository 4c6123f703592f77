//! The routes of `--http-listen`, and their connection to the node.

use std::os::unix::net::UnixStream;
use std::sync::Arc;

use cairn_client::{Connector, Host, RemoteClient};
use cairn_config::Config;
use cairn_http::{BoxFuture, CsvFile, CsvRows, Health, Listener, Router, Settings};
use cairn_node::{BoxError, ClientAddress, Handle};
use cairn_plugin_host::UsageRegistry;
use cairn_sql_files::CsvUpload;

use crate::embedded::node_error;
use crate::listener::bind_tcp;

/// Starts the HTTP listener, if one is configured. It answers health checks while the node is still recovering.
pub(crate) fn start(
    config: &Config,
    node: Handle,
    plugin_usage: Arc<UsageRegistry>,
) -> Result<Option<Listener>, BoxError> {
    let Some(address) = config.http_listen else { return Ok(None) };
    let (socket, node) = (bind_tcp(address)?, Arc::new(LocalNode(node)));
    let settings = Settings { hosts: config.http_hosts.clone(), tls: cairn_node::tls_acceptor(config)? };
    if settings.tls.is_none() && !address.ip().is_loopback() {
        tracing::warn!(
            "SECURITY: listening for HTTP on {address} without TLS: passwords are sent unencrypted. \
             Set instance.pg.tls_certificate and instance.pg.tls_key"
        );
    }
    let mut anonymous = cairn_client::Config::new(Host::Connector(node.clone()));
    anonymous.user.clone_from(&config.pg_user);
    anonymous.set("application_name", "http")?;

    let mut router = Router::default();
    let measured = node.0.clone();
    cairn_http::add_metrics_route(&mut router, move || Some(measured.metrics()? + &plugin_usage.prometheus_text()));
    crate::plugin_routes::add_routes(&mut router, &node.0);
    cairn_http::add_health_routes(&mut router, &(node as Arc<dyn Health>));
    cairn_http::add_csv_route(&mut router, anonymous.clone(), read_csv);
    cairn_http::add_query_routes(&mut router, anonymous);
    cairn_http::add_console_routes(&mut router);
    tracing::info!(address = %socket.local_addr()?, tls = settings.tls.is_some(), "listening for HTTP");
    let scheme = if settings.tls.is_some() { "https" } else { "http" };
    crate::process::print(&format!("web console: {scheme}://{}/", socket.local_addr()?));
    let listener = Listener::start(socket, settings, router);
    Ok(Some(listener.map_err(|error| format!("cannot start the HTTP listener: {error}"))?))
}

/// Reads a file that the console is about to import.
fn read_csv(file: &CsvFile) -> cairn_client::Result<CsvRows> {
    let upload = CsvUpload::read(&file.name, &file.content, &file.columns).map_err(|error| {
        let fields = error.fields();
        let parts = [Some(&fields.message), fields.hint.as_ref()];
        let message = parts.into_iter().flatten().map(String::as_str).collect::<Vec<_>>().join(". ");
        cairn_client::Error::new(error.state().as_str(), message)
    })?;
    Ok(CsvRows { columns: upload.columns, rows: upload.rows, notices: upload.notices })
}

struct LocalNode(Handle);

impl Connector for LocalNode {
    fn open(&self) -> cairn_client::Result<UnixStream> {
        self.0.connect().map_err(node_error)
    }

    fn on_behalf_of(&self, client: RemoteClient) -> Option<Arc<dyn Connector>> {
        let is_private = client.is_tls || client.address.ip().to_canonical().is_loopback();
        let address = ClientAddress { client: Some(client.address), server: Some(client.server), is_private };
        Some(Arc::new(HttpClient(self.0.clone(), address)))
    }
}

/// Opens the sessions of one HTTP client.
struct HttpClient(Handle, ClientAddress);

impl Connector for HttpClient {
    fn open(&self) -> cairn_client::Result<UnixStream> {
        self.0.connect_from(self.1).map_err(node_error)
    }
}

impl Health for LocalNode {
    fn has_started(&self) -> bool {
        self.0.has_started()
    }

    fn is_ready(&self) -> BoxFuture<bool> {
        let node = self.0.clone();
        Box::pin(async move { node.is_ready().await })
    }
}
