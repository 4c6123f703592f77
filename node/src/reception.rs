//! Authentication, TLS and connection limits for PostgreSQL clients.

use std::rc::Rc;
use std::sync::Arc;

use cairn_cluster::{AccessControl, Endpoint, certificates};
use cairn_config::{AuthMethod, Config, TlsFiles};
use cairn_sql_session::Core;
use cairn_sql_wire::{
    Auth, Binding, CancelRegistry, LeaderLease, ListenerContext, LoginServices, ResponseSignal, Verifier,
};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::sign::SingleCertAndKey;

use crate::{Error, machine};

/// Reads the certificate for clients. Returns `None` if TLS is off.
pub fn tls_acceptor(config: &Config) -> Result<Option<TlsAcceptor>, Error> {
    config.pg_tls.as_ref().map(tls).transpose()
}

/// Returns the protocol settings for sessions on `core`. Responses are sent only while `standing` holds.
pub(crate) fn new(
    config: &Config,
    core: Rc<Core>,
    cancels: CancelRegistry,
    standing: Option<Rc<dyn LeaderLease>>,
) -> Result<ListenerContext, Error> {
    let attention = Rc::new(ResponseSignal::counting(core.response_counter()));
    Ok(ListenerContext {
        core,
        tls: tls_acceptor(config)?,
        auth: auth(config),
        binding: config.pg_tls.as_ref().and_then(binding),
        secret: rand::random(),
        authentication_timeout: config.pg_authentication_timeout,
        cancels,
        attention,
        standing,
        hosts: None,
        keeps_readers: false,
    })
}

/// Creates an endpoint that accepts twice as many connections as sessions, as PostgreSQL does: a cancel request must
/// get through when all sessions are taken, and silent connections must not exhaust memory. The limit is lower if the
/// process may open few files.
pub(crate) fn endpoint(
    config: &Config,
    reception: ListenerContext,
    access: Option<Rc<AccessControl>>,
    services: LoginServices,
) -> Rc<Endpoint> {
    Endpoint::new(reception, access, services, (2 * config.pg_connections_max).min(machine::connections_max()))
}

/// Returns the configured authentication method.
fn auth(config: &Config) -> Auth {
    match (config.pg_auth, &config.pg_password) {
        (AuthMethod::Scram, Some(password)) => {
            let verifier = Verifier::new(password, rand::random());
            Auth::Scram([(config.pg_user.clone(), verifier)].into())
        }
        (AuthMethod::Scram, None) => Auth::Scram(Default::default()),
        (AuthMethod::Trust, _) => Auth::Trust,
    }
}

/// Builds the TLS acceptor from its files.
fn tls(files: &TlsFiles) -> Result<TlsAcceptor, Error> {
    let certified = SingleCertAndKey::from(certificates::read(files)?);
    let server = ServerConfig::builder_with_provider(certificates::provider())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(certified));
    Ok(TlsAcceptor::from(Arc::new(server)))
}

/// Returns the data for SCRAM channel binding.
fn binding(files: &TlsFiles) -> Option<Binding> {
    Binding::new(&std::fs::read(&files.certificate).ok()?)
}
