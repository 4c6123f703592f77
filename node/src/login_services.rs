//! Construction of a node's audit log and LDAP client from its configuration.

use std::net::IpAddr;
use std::sync::Arc;

use cairn_config::{Config, Ldap};
use cairn_sql_session::{AuditLog, Event, EventKind};
use cairn_sql_wire::{Directory, LdapSettings, LoginServices};
use tokio_rustls::TlsConnector;

use crate::Error;

/// Opens the configured services, and records the `start` event. The caller must close the audit log.
pub(crate) fn open(config: &Config) -> Result<LoginServices, Error> {
    let directory = directory(&config.ldap)?.map(Arc::new);
    let open = |path: &std::path::Path| {
        AuditLog::open(path).map_err(|error| Error::io(format!("cannot open the audit log {}", path.display()), error))
    };
    let audit = config.audit.as_deref().map(open).transpose()?;
    if let Some(log) = &audit {
        log.record(Event::new(EventKind::Start, None).with_detail(concat!("cairn ", env!("CARGO_PKG_VERSION"))));
    }
    Ok(LoginServices { audit, directory })
}

fn directory(ldap: &Ldap) -> Result<Option<Directory>, Error> {
    let Some(server) = &ldap.server else { return Ok(None) };
    let tls = (server.is_tls || ldap.start_tls).then(|| cairn_client::verifying_tls_config(ldap.ca_file.clone()));
    let tls = tls.transpose().map_err(|error| Error::io("cannot use instance.ldap.ca_file", error))?;
    let is_loopback = server.host == "localhost" || server.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    if tls.is_none() && !is_loopback {
        tracing::warn!(
            "SECURITY: passwords are sent to the LDAP server {} unencrypted. Use ldaps:// in instance.ldap.connect, or \
             set instance.ldap.start_tls",
            server.host
        );
    }
    Ok(Some(Directory::new(LdapSettings {
        host: server.host.clone(),
        port: server.port,
        tls: tls.map(|config| TlsConnector::from(Arc::new(config))),
        start_tls: ldap.start_tls,
        dn_format: ldap.dn_format.clone(),
        timeout: ldap.timeout,
    })))
}
