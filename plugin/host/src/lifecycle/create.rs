//! CREATE PLUGIN and DROP PLUGIN.

use std::collections::BTreeMap;

use cairn_sql_exec::backend::Backend;
use cairn_sql_plpgsql::spi;
use cairn_sql_types::Datum;
use cairn_sql_types::functions::quote_ident;

use super::Lifecycle;
use super::migrate::run_script;
use crate::coordinator::databases_with_plugins;
use crate::error::{Result, error, invalid};
use crate::programs::off_core;
use crate::version::{Version, VersionId};
use crate::{Package, store};

const VERSIONS_MAX: usize = 2;

impl Lifecycle<'_> {
    pub(super) async fn create(&mut self, id: &VersionId) -> Result<()> {
        if self.others.len() >= VERSIONS_MAX {
            let existing: Vec<&str> = self.others.iter().map(|other| other.id.version.as_str()).collect();
            let hint = format!("Drop version {} first.", existing.join(" or "));
            return Err(error(b"54000", format!("a plugin may have at most {VERSIONS_MAX} versions")).hint(hint));
        }
        let linked = self.coordinator.agent.runner.programs.find_linked(id)?.map(|(package, _)| package);
        let mut version = match &linked {
            Some(package) => {
                Version::new(VersionId { digest: package.digest(), ..id.clone() }, package.manifest.clone(), true)
            }
            None => self.read_installed(id).await?,
        };
        if let Some(other) = self.others.pop() {
            for setting in version.inherit(&other) {
                self.notice(format!("{id} does not accept the value of {setting} in version {}", other.id.version))?;
            }
        }
        self.admin.interruptible(None, self.coordinator.load(self.core, &version)).await??;
        self.transaction(async |admin| {
            if let Some(package) = &linked {
                store_linked(admin, id, package).await?;
            }
            create_role(admin, id).await?;
            store::write_version(admin, &version).await
        })
        .await
    }

    async fn read_installed(&mut self, id: &VersionId) -> Result<Version> {
        let mut files = BTreeMap::new();
        if store::exists(self.core, self.admin.database.oid) {
            let sql = "SELECT path FROM cairn_plugin.files WHERE plugin = $1 AND version = $2 AND piece = 0";
            for row in spi::autocommit(&mut self.admin, sql, &id.key()).await?.rows {
                files.insert(
                    store::text(&row[0]).to_owned(),
                    store::read_file(self.core, id, store::text(&row[0])).await?,
                );
            }
        }
        if files.is_empty() {
            let hint = "Upload its package to this database with `cairn plugin install`.";
            return Err(error(b"58P01", format!("{id} is not installed")).hint(hint));
        }
        let id = id.clone();
        off_core(move || {
            let package = Package::assemble(true, |path| Ok(files.remove(path).unwrap_or_default()))?;
            match (package.name(), package.version()) == (&id.name, &id.version) {
                true => Ok(Version::new(VersionId { digest: package.digest(), ..id }, package.manifest, false)),
                false => Err(invalid("its manifest has another name or version")),
            }
        })
        .await?
    }

    pub(super) async fn drop_version(&mut self, version: &Version, with_data: bool) -> Result<()> {
        let (id, removes_all) = (&version.id, with_data && self.others.is_empty());
        if version.is_enabled {
            let hint = format!("Run ALTER PLUGIN {} {} DISABLE first.", id.name, id.version);
            return Err(error(b"55006", format!("{id} is enabled")).hint(hint));
        } else if with_data {
            self.revert_migrations(version).await?;
        }
        self.transaction(async |admin| {
            if removes_all {
                spi::query(admin, "DELETE FROM cairn_plugin.jobs WHERE plugin = $1", &id.key()[..1]).await?;
            }
            if version.is_linked {
                spi::query(admin, DELETE_FILES, &id.key()).await?;
            }
            spi::query(admin, "DELETE FROM cairn_plugin.versions WHERE plugin = $1 AND version = $2", &id.key())
                .await
                .map(drop)
        })
        .await?;
        if removes_all && let Err(error) = self.drop_role(id).await {
            self.notices.push(error);
        }
        Ok(())
    }

    /// Fails if the role still owns objects or has privileges from the administrator.
    async fn drop_role(&mut self, id: &VersionId) -> Result<()> {
        let role = quote_ident(&id.role_name());
        if self.admin.catalog().schema("public").is_some() {
            self.transaction(async |admin| {
                run_script(admin, &format!("REVOKE ALL ON SCHEMA public FROM {role}")).await
            })
            .await?;
        }
        for database in databases_with_plugins(self.core) {
            if store::read_versions(self.core, database).await?.iter().any(|other| other.id.name == id.name) {
                return Ok(());
            }
        }
        self.transaction(async |admin| run_script(admin, &format!("DROP ROLE {role}")).await).await
    }
}

const DELETE_FILES: &str = "DELETE FROM cairn_plugin.files WHERE plugin = $1 AND version = $2";

/// Stores the manifest and migrations of a linked plugin, as `cairn plugin install` does for any other.
async fn store_linked(admin: &mut Backend, id: &VersionId, package: &Package) -> Result<()> {
    if !store::exists(&admin.core, admin.database.oid) {
        run_script(admin, store::SCHEMA).await?;
    }
    spi::query(admin, DELETE_FILES, &id.key()).await?;
    for (path, number, bytes) in package.pieces() {
        let piece = [Datum::text(path), Datum::Int4(number), Datum::Bytea(bytes.into())];
        spi::query(admin, store::INSERT_PIECE, &[&id.key()[..], &piece].concat()).await?;
    }
    Ok(())
}

/// Picodata's migrations create their tables without a schema, so the role may use `public`.
async fn create_role(admin: &mut Backend, id: &VersionId) -> Result<()> {
    let role = quote_ident(&id.role_name());
    match admin.shared_catalog().role(&id.role_name()) {
        Some(_) => store::role_of(&admin.core, id).map(drop)?,
        None => run_script(admin, &format!("CREATE ROLE {role}")).await?,
    }
    match admin.catalog().schema("public") {
        Some(_) => run_script(admin, &format!("GRANT USAGE, CREATE ON SCHEMA public TO {role}")).await,
        None => Ok(()),
    }
}
