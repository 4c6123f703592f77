//! The table through which the CQL listeners of a cluster find each other and signal schema changes. A standalone
//! instance does not create it.

use std::net::SocketAddr;

use cairn_cql_protocol::response::Event;
use cairn_sql_access::Session;

use crate::schema::cache;
use crate::sql::{query, text};
use crate::{Result, Server, invalid};

pub(crate) const SCHEMA: &str = "cql$cluster";
const CREATE: &str = "CREATE SCHEMA cql$cluster;
    CREATE TABLE cql$cluster.instances (name text PRIMARY KEY, address text NOT NULL, schema_changes bigint NOT NULL) USING memtx";

/// Returns whether the table exists. A superuser must own it, because its triggers and views would run as one.
async fn exists(admin: &mut Session) -> Result<bool> {
    let sql = "SELECT rolsuper::text FROM pg_namespace JOIN pg_roles r ON r.oid = nspowner WHERE nspname::text = $1";
    match query(admin, sql, &[SCHEMA]).await?.first() {
        Some(row) if text(&row[0]) != "true" => invalid!("The schema {SCHEMA} must belong to a superuser"),
        row => Ok(row.is_some()),
    }
}

/// Returns a number that grows with each announced schema change.
pub(crate) async fn schema_changes(admin: &mut Session) -> Result<Option<i64>> {
    if !exists(admin).await? {
        return Ok(None);
    }
    let rows = query(admin, "SELECT sum(schema_changes)::text FROM cql$cluster.instances", &[]).await?;
    Ok(rows.first().and_then(|row| text(&row[0]).parse().ok()))
}

/// Stores this instance's address, and counts a schema change.
pub(crate) async fn announce(server: &Server) -> Result<()> {
    let address = server.options.advertised.to_string();
    let work = async |admin: &mut Session| -> Result<()> {
        if !exists(admin).await? {
            admin.script(CREATE).await?;
        }
        let sql = "INSERT INTO cql$cluster.instances AS old VALUES ($1, $2, 1) \
                   ON CONFLICT (name) DO UPDATE SET address = $2, schema_changes = old.schema_changes + 1";
        query(admin, sql, &[server.options.instance.as_str(), address.as_str()]).await?;
        Ok(admin.confirm().await?)
    };
    server.with_admin(work).await
}

/// Returns the name and address of each other instance that has had a listener.
async fn registered(server: &Server) -> Result<Vec<(String, SocketAddr)>> {
    let work = async |admin: &mut Session| -> Result<Vec<(String, SocketAddr)>> {
        if !server.options.is_member || !exists(admin).await? {
            return Ok(Vec::new());
        }
        let sql = "SELECT name, address FROM cql$cluster.instances WHERE name <> $1";
        let rows = query(admin, sql, &[server.options.instance.as_str()]).await?;
        Ok(rows.iter().filter_map(|row| Some((text(&row[0]).to_owned(), text(&row[1]).parse().ok()?))).collect())
    };
    server.with_admin(work).await
}

/// Like [`registered`], without expelled instances.
pub(crate) async fn peers(server: &Server, session: &mut Session) -> Result<Vec<(String, SocketAddr)>> {
    let mut peers = registered(server).await?;
    if !peers.is_empty() {
        let members = query(session, "SELECT name FROM pg_catalog.cairn_instance", &[]).await?;
        peers.retain(|(name, _)| members.iter().any(|member| text(&member[0]) == name));
    }
    Ok(peers)
}

/// Notices the changes that no request on this instance has caused.
#[derive(Default)]
pub(crate) struct Monitor {
    announced_version: Option<u128>,
    peers: Vec<(String, SocketAddr)>,
}

impl Monitor {
    pub(crate) async fn check(&mut self, server: &Server) -> Result<()> {
        let version = Some(cache::refresh(server, false).await?.version);
        if server.options.is_member && self.announced_version != version {
            if self.announced_version.is_none() || server.schema.is_on_leader() {
                announce(server).await?;
            }
            self.announced_version = version;
        }
        let peers = registered(server).await?;
        peers.iter().filter(|peer| !self.peers.contains(peer)).for_each(|peer| server.publish(Event::NewNode(peer.1)));
        self.peers = peers;
        if server.options.is_member { server.ring.refresh(server, version).await } else { Ok(()) }
    }
}
