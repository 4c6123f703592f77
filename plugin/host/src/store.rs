//! The tables of `schema.sql`, and the internal sessions that reach them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::functions::OWNER;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::Core;
use cairn_sql_plpgsql::spi;
use cairn_sql_types::Datum;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::{Result, error};
use crate::version::{Version, VersionId};

/// The statements that create the schema `cairn_plugin`. They need a superuser and one transaction.
pub const SCHEMA: &str = include_str!("schema.sql");
/// Stores the plugin, version, path, number and bytes of one of [`Package::pieces`](crate::Package::pieces).
pub const INSERT_PIECE: &str = "INSERT INTO cairn_plugin.files VALUES ($1, $2, $3, $4, $5)";

/// How long a follower or a restore can leave the cached versions behind.
const CACHE_TIME: Duration = Duration::from_millis(900);

/// Returns whether a database has the schema.
pub(crate) fn exists(core: &Core, database: Oid) -> bool {
    let catalog = core.databases.borrow().get(&database).map(|found| found.catalog());
    catalog.is_some_and(|catalog| catalog.plugin_relation(&core.shared.borrow(), "versions").is_some())
}

/// Opens a session of the bootstrap superuser, whatever the defaults of the database are.
pub(crate) fn open_admin(core: &Rc<Core>, database: Oid) -> Result<Box<Backend>> {
    let settings = [
        ("application_name", "plugins"),
        ("search_path", "pg_catalog"),
        ("statement_timeout", "0"),
        ("default_transaction_isolation", "read committed"),
        ("default_transaction_read_only", if core.site().can_write() { "off" } else { "on" }),
    ];
    Backend::open_internal(core, database, OWNER, &settings).map(Box::new)
}

/// Opens a session of a plugin's role.
pub(crate) fn open_as_plugin(core: &Rc<Core>, id: &VersionId) -> Result<Box<Backend>> {
    let name = format!("plugin {} {}", id.name, id.version);
    Backend::open_internal(core, Oid(id.database), role_of(core, id)?, &[("application_name", &name)]).map(Box::new)
}

/// Finds a plugin's role. Fails if it could lift the plugin's limits.
pub(crate) fn role_of(core: &Core, id: &VersionId) -> Result<Oid> {
    let name = id.role_name();
    match core.shared.borrow().role(&name) {
        Some(role) if !role.superuser && !role.create_role => Ok(role.oid()),
        Some(_) => Err(error(b"42501", format!("the role of {id} must not be a superuser or create roles"))
            .hint(format!("Run ALTER ROLE {name} NOSUPERUSER NOCREATEROLE."))),
        None => {
            Err(error(b"42704", format!("the role of {id} does not exist")).hint(format!("Run CREATE ROLE {name}.")))
        }
    }
}

pub(crate) fn text(value: &Datum) -> &str {
    if let Datum::Text(text) = value { text } else { "" }
}

pub(crate) fn from_json<T: DeserializeOwned>(value: &Datum) -> Result<T> {
    serde_json::from_str(text(value))
        .map_err(|cause| error(b"XX001", format!("invalid row in cairn_plugin.versions: {cause}")))
}

pub(crate) fn to_json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("maps have strings as keys")
}

/// Reads the versions of all plugins of a database.
pub(crate) async fn read_versions(core: &Rc<Core>, database: Oid) -> Result<Vec<Version>> {
    if !exists(core, database) {
        return Ok(Vec::new());
    }
    let sql = "SELECT plugin, version, digest, enabled, linked, manifest::text, tiers::text, config::text \
               FROM cairn_plugin.versions ORDER BY 1, 2";
    let parse = |row: &Vec<Datum>| {
        let [name, version, digest] = [0, 1, 2].map(|column| text(&row[column]).to_owned());
        Ok(Version {
            id: VersionId { database: database.0, name, version, digest },
            is_enabled: matches!(row[3], Datum::Bool(true)),
            is_linked: matches!(row[4], Datum::Bool(true)),
            manifest: from_json(&row[5])?,
            tiers: from_json(&row[6])?,
            config: from_json(&row[7])?,
        })
    };
    spi::autocommit(&mut *open_admin(core, database)?, sql, &[]).await?.rows.iter().map(parse).collect()
}

/// Stores a version in the open transaction. If it is enabled, the plugin's other version no longer is.
pub(crate) async fn write_version(admin: &mut Backend, version: &Version) -> Result<()> {
    let key = version.id.key();
    if version.is_enabled {
        spi::query(admin, "UPDATE cairn_plugin.versions SET enabled = false WHERE plugin = $1", &key[..1]).await?;
    }
    let sql = "INSERT INTO cairn_plugin.versions \
               VALUES ($1, $2, $3, $4, $5, $6::text::jsonb, $7::text::jsonb, $8::text::jsonb) ON CONFLICT (plugin, version) \
               DO UPDATE SET enabled = excluded.enabled, tiers = excluded.tiers, config = excluded.config";
    let flags = [version.is_enabled, version.is_linked].map(Datum::Bool);
    let texts =
        [version.id.digest.clone(), to_json(&version.manifest), to_json(&version.tiers), to_json(&version.config)];
    spi::query(admin, sql, &[&key[..], &flags, &texts.map(Datum::text)].concat()).await.map(drop)
}

/// Reads one piece of a package's file. It is empty after the last one.
pub(crate) async fn read_piece(core: &Rc<Core>, id: &VersionId, path: &str, piece: i32) -> Result<Vec<u8>> {
    let sql = "SELECT bytes FROM cairn_plugin.files WHERE plugin = $1 AND version = $2 AND path = $3 AND piece = $4";
    let params = [id.key(), [Datum::text(path), Datum::Int4(piece)]].concat();
    let rows = spi::autocommit(&mut *open_admin(core, Oid(id.database))?, sql, &params).await?.rows;
    Ok(if let Some([Datum::Bytea(bytes)]) = rows.first().map(Vec::as_slice) { bytes.to_vec() } else { Vec::new() })
}

/// Joins the pieces of a file, and yields the core between them.
pub(crate) async fn join_pieces(read: impl AsyncFn(i32) -> Result<Vec<u8>>) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    for number in 0.. {
        match read(number).await? {
            piece if piece.is_empty() => break,
            piece => bytes.extend(piece),
        }
        tokio::task::yield_now().await;
    }
    Ok(bytes)
}

/// Reads a package's file. It is empty if it does not exist.
pub(crate) async fn read_file(core: &Rc<Core>, id: &VersionId, path: &str) -> Result<Vec<u8>> {
    join_pieces(async |piece| read_piece(core, id, path, piece).await).await
}

/// The committed versions. A call does not read them in its own transaction, which an upgrade would then abort.
#[derive(Default)]
pub(crate) struct VersionCache {
    databases: RefCell<BTreeMap<Oid, CachedVersions>>,
    /// Counts the calls of [`Self::invalidate`].
    generation: Cell<u64>,
}

struct CachedVersions {
    expires: Instant,
    versions: Rc<[Version]>,
}

impl VersionCache {
    pub(crate) async fn get(&self, core: &Rc<Core>, database: Oid) -> Result<Rc<[Version]>> {
        let (now, generation) = (Instant::now(), self.generation.get());
        if let Some(cached) = self.databases.borrow().get(&database).filter(|cached| cached.expires > now) {
            return Ok(cached.versions.clone());
        }
        let versions: Rc<[Version]> = Box::pin(read_versions(core, database)).await?.into();
        let mut databases = self.databases.borrow_mut();
        databases.retain(|_, cached| cached.expires > now);
        if generation == self.generation.get() && !versions.is_empty() {
            databases.insert(database, CachedVersions { expires: now + CACHE_TIME, versions: versions.clone() });
        }
        Ok(versions)
    }

    pub(crate) fn invalidate(&self) {
        self.generation.set(self.generation.get() + 1);
        self.databases.borrow_mut().clear();
    }
}
