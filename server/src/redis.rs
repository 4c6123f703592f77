//! The Redis protocol as a linked plugin: its listener, and its connection to the node.

use std::sync::Arc;
use std::time::Duration;

use cairn_config::Config;
use cairn_node::{BoxError, Clients};
use cairn_redis::{ByteStream, Options, Peer, Server};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

use crate::listener::{accept_tcp, bind_tcp};
use crate::plugins::ProtocolTask;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Starts the listener, if one is configured.
pub(crate) fn start(config: &Config, clients: &Clients) -> Result<ProtocolTask, BoxError> {
    let Some(address) = config.redis_listen else { return Ok(Box::pin(async {})) };
    let (listener, tls) = (TcpListener::from_std(bind_tcp(address)?)?, cairn_node::tls_acceptor(config)?);
    if tls.is_none() && !address.ip().is_loopback() {
        tracing::warn!(
            "SECURITY: listening for Redis clients on {address} without TLS: passwords are sent unencrypted. \
             Set instance.pg.tls_certificate and instance.pg.tls_key"
        );
    }
    tracing::info!(address = %listener.local_addr()?, tls = tls.is_some(), "listening for Redis clients");
    let options = Options { database: config.redis_database.clone(), superuser: config.pg_user.clone() };
    let server = Server::on_node(options, clients.connector(), tls.is_some());
    server.set_authentication_timeout(config.pg_authentication_timeout);
    let host = match clients.member() {
        _ if !address.ip().is_unspecified() => address.ip().to_string(),
        Some(_) => {
            config.peer_address().rsplit_once(':').map_or("", |(host, _)| host.trim_matches(['[', ']'])).to_owned()
        }
        None => String::new(),
    };
    server.advertise(
        clients.member().map_or(&config.instance_name, |name| &name.instance),
        &host,
        listener.local_addr()?.port(),
    );
    let (background, slots) = (server.clone().run(), Arc::new(Semaphore::new(config.pg_connections_max)));
    let handshake_timeout = HANDSHAKE_TIMEOUT.min(config.pg_authentication_timeout);
    let accept = accept_tcp(listener, move |stream: TcpStream| {
        let (server, tls, slot) = (server.clone(), tls.clone(), slots.clone().try_acquire_owned());
        tokio::task::spawn_local(async move {
            let peer = Peer { client: stream.peer_addr()?, server: stream.local_addr()? };
            let mut stream: Box<dyn ByteStream> = match tls {
                Some(_) if slot.is_err() => return Ok(()),
                Some(tls) => Box::new(tokio::time::timeout(handshake_timeout, tls.accept(stream)).await??),
                None => Box::new(stream),
            };
            if slot.is_err() {
                return stream.write_all(b"-ERR max number of clients reached\r\n").await;
            }
            server.serve(stream, peer).await;
            Ok(())
        });
    });
    Ok(Box::pin(async {
        tokio::join!(background, accept);
    }))
}
