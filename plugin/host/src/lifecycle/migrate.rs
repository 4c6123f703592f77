//! Applying and reverting migrations. Each file is one transaction of the plugin's role.

use std::rc::Rc;

use cairn_sql_binder::tree::Statement;
use cairn_sql_binder::utility::Utility;
use cairn_sql_catalog::functions::OWNER;
use cairn_sql_exec::auth::role_switch::RoleSwitch;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::plan::pool_bind::parse_on_pool;
use cairn_sql_parser::position::strip;
use cairn_sql_plpgsql::spi;
use cairn_sql_types::{Datum, SqlError};

use super::Lifecycle;
use crate::call_chains::Depth;
use crate::error::{Result, about, error};
use crate::migration::{Migration, substitute};
use crate::package::sha256;
use crate::routines::SessionState;
use crate::store::{self, text};
use crate::version::{MIGRATION_CONTEXT, Version, VersionId};

impl Lifecycle<'_> {
    /// Returns the number, path, hash and DOWN script of each applied file.
    async fn applied_migrations(&mut self, id: &VersionId) -> Result<Vec<Vec<Datum>>> {
        let sql = "SELECT number, path, hash, down FROM cairn_plugin.migrations WHERE plugin = $1 ORDER BY number";
        Ok(spi::autocommit(&mut self.admin, sql, &id.key()[..1]).await?.rows)
    }

    /// Returns the number, path and text of each file that is not applied. Fails if an applied one differs.
    pub(super) async fn pending_migrations(&mut self, version: &Version) -> Result<Vec<(i32, String, String)>> {
        let (mut applied, mut pending) = (self.applied_migrations(&version.id).await?.into_iter(), Vec::new());
        for (path, number) in version.manifest.migration.iter().zip(1..) {
            let bytes = store::read_file(self.core, &version.id, path).await?;
            match applied.next() {
                None => pending.push((number, path.clone(), String::from_utf8_lossy(&bytes).into_owned())),
                Some(row) if text(&row[2]) == sha256(&bytes) => {}
                Some(row) => {
                    let message = format!("migration {path} differs from the applied migration {}", text(&row[1]));
                    return Err(
                        error(b"55000", message).hint("Keep applied files unchanged, and add a new one after them.")
                    );
                }
            }
        }
        Ok(pending)
    }

    pub(super) async fn migrate(&mut self, version: &Version) -> Result<()> {
        let context = version.config.get(MIGRATION_CONTEXT).cloned().unwrap_or_default();
        for (number, path, text) in self.pending_migrations(version).await? {
            let apply = async {
                let Migration { up, down } = Migration::parse(&path, &text)?;
                let texts = [path.clone(), sha256(text.as_bytes()), substitute(&down, &context)?].map(Datum::text);
                let row = [&version.id.key()[..1], &[Datum::Int4(number)], &texts].concat();
                let record = "INSERT INTO cairn_plugin.migrations VALUES ($1, $2, $3, $4, $5)";
                self.run_file(&version.id, &substitute(&up, &context)?, record, &row).await
            };
            let hint =
                "The file was rolled back. Remove the cause and repeat the statement, or install a corrected version.";
            apply.await.map_err(|error| in_file(&path, hint, error))?;
        }
        Ok(())
    }

    /// Reverts the applied files that the plugin's other version does not list, last first.
    pub(super) async fn revert_migrations(&mut self, version: &Version) -> Result<()> {
        let kept = self.others.iter().map(|other| other.manifest.migration.len()).max().unwrap_or(0);
        for row in self.applied_migrations(&version.id).await?.iter().skip(kept).rev() {
            let record = "DELETE FROM cairn_plugin.migrations WHERE plugin = $1 AND number = $2";
            let reverted =
                self.run_file(&version.id, text(&row[3]), record, &[&version.id.key()[..1], &row[..1]].concat()).await;
            reverted.map_err(|error| {
                in_file(text(&row[1]), "Remove the cause, or drop the plugin without WITH DATA.", error)
            })?;
        }
        Ok(())
    }

    /// Runs `record` as a superuser and then the script as the plugin, in one transaction.
    async fn run_file(&self, id: &VersionId, script: &str, record: &str, params: &[Datum]) -> Result<()> {
        let mut backend = store::open_as_plugin(self.core, id)?;
        backend.cancel = self.admin.cancel.clone();
        backend.plugin_state = Some(Rc::new(SessionState::for_service(id.clone(), Depth::default())));
        let work = async {
            spi::begin(&mut backend).await?;
            let superuser = RoleSwitch::restricted(&backend, OWNER);
            spi::query(&mut backend, record, params).await?;
            drop(superuser);
            run_script(&mut backend, script).await
        };
        let done = Box::pin(work).await;
        spi::finish(&mut backend, done).await
    }
}

fn in_file(path: &str, hint: &str, mut error: SqlError) -> SqlError {
    error.fields_mut().hint.get_or_insert_with(|| hint.to_owned());
    about(&format_args!("migration {path}"), error)
}

/// Runs statements in the open transaction, which they cannot end.
pub(super) async fn run_script(backend: &mut Backend, script: &str) -> Result<()> {
    for statement in parse_on_pool(backend, script).await.map_err(strip)? {
        let run = async {
            let prepared = spi::prepare(backend, statement.text()).await?;
            if let Some(Statement::Utility(utility)) = prepared.statement()
                && let Utility::Begin { .. }
                | Utility::Commit { .. }
                | Utility::Rollback { .. }
                | Utility::PrepareTransaction(_)
                | Utility::Copy(_) = **utility
            {
                return Err(SqlError::unsupported("transaction control or COPY in a migration"));
            } else if !prepared.params().is_empty() {
                return Err(error(b"42P02", "a migration has no parameters"));
            }
            spi::execute(backend, &prepared, &[], 0).await
        };
        Box::pin(run)
            .await
            .map_err(|error| error.within(|| format!("SQL statement \"{:.200}\"", statement.text().trim())))?;
        backend.yield_and_check(None).await?;
    }
    Ok(())
}
