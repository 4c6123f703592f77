//! The listener for Cassandra's protocol.

use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use cairn_config::{AuthMethod, Config};
use cairn_cql::{ByteStream, Options, Server};
use cairn_node::{BoxError, ClientAddress, Clients};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

use crate::listener::{accept_tcp, bind_tcp};
use crate::plugins::ProtocolTask;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Starts the listener, if one is configured.
pub(crate) fn start(config: &Config, clients: &Clients) -> Result<ProtocolTask, BoxError> {
    let Some(address) = config.cql_listen() else { return Ok(Box::pin(async {})) };
    let (listener, tls) = (TcpListener::from_std(bind_tcp(address)?)?, cairn_node::tls_acceptor(config)?);
    let address = listener.local_addr()?;
    if tls.is_none() && !address.ip().is_loopback() {
        tracing::warn!(
            "SECURITY: listening for CQL clients on {address} without TLS: passwords are sent unencrypted. \
             Set instance.pg.tls_certificate and instance.pg.tls_key"
        );
    }
    tracing::info!(%address, tls = tls.is_some(), "listening for CQL clients");
    let server = Server::new(options(config, clients, address)?, clients.connector());
    let (background, slots) = (server.clone().run(), Arc::new(Semaphore::new(config.pg_connections_max)));
    let handshake_timeout = HANDSHAKE_TIMEOUT.min(config.pg_authentication_timeout);
    let accept = accept_tcp(listener, move |stream: TcpStream| {
        let Ok(slot) = slots.clone().try_acquire_owned() else { return };
        let (server, tls) = (server.clone(), tls.clone());
        tokio::task::spawn_local(async move {
            let client = stream.peer_addr()?;
            let is_private = tls.is_some() || client.ip().to_canonical().is_loopback();
            let address = ClientAddress { client: Some(client), server: Some(stream.local_addr()?), is_private };
            let stream: Box<dyn ByteStream> = match tls {
                Some(tls) => Box::new(tokio::time::timeout(handshake_timeout, tls.accept(stream)).await??),
                None => Box::new(stream),
            };
            server.serve(stream, address).await;
            drop(slot);
            std::io::Result::Ok(())
        });
    });
    Ok(Box::pin(async {
        tokio::join!(background, accept);
    }))
}

fn options(config: &Config, clients: &Clients, bound: SocketAddr) -> Result<Options, BoxError> {
    let (member, mut advertised) = (clients.member(), config.cql_advertise().unwrap_or(bound));
    if member.is_some() && advertised.ip().is_unspecified() {
        let peer = config.peer_address().to_socket_addrs().ok().and_then(|mut addresses| addresses.next());
        advertised.set_ip(peer.ok_or("cannot resolve this instance's address: set instance.cql.advertise")?.ip());
    }
    Ok(Options {
        database: config.cql_database().to_owned(),
        superuser: config.pg_user.clone(),
        requires_password: config.pg_auth != AuthMethod::Trust,
        authentication_timeout: config.pg_authentication_timeout,
        is_member: member.is_some(),
        cluster: member.map_or(&config.cluster_name, |name| &name.cluster).clone(),
        instance: member.map_or(&config.instance_name, |name| &name.instance).clone(),
        advertised,
    })
}
