//! `cairn plugin dev`: enables a package, and replaces its code in place whenever a source file changes.
//!
//! A version's identity includes the digest of its package, so the instances treat new code like an upgrade.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use cairn_node::{BoxError, Registration};
use cairn_plugin_host::Package;

use super::{Destination, Source, has_schema, insert_files, install, sql_identity};
use crate::{Connection, Error, Result, process};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const KEY: &str = "plugin = $1 AND version = $2";
const TABLES: [&str; 2] = ["files", "versions"];

/// Deploys the package after each change, until the process is interrupted.
pub(super) fn watch(source: &Source, destination: &Destination, settings: &[String], engines: &[Registration]) -> ! {
    // The build writes the component, which must not start another build.
    let built = || Package::component_path(&source.package).ok().flatten().filter(|_| source.needs_build());
    let mut deployed = None;
    loop {
        let mut times = BTreeMap::new();
        collect_times(&source.package, &[built(), destination.target.clone()], &mut times);
        if deployed.as_ref() != Some(&times) {
            deployed = Some(times);
            if let Err(error) = deploy_once(source, destination, settings, engines) {
                process::print(&format!("FAILED: {error}"));
            }
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Builds the package and deploys it.
pub(super) fn deploy_once(
    source: &Source,
    destination: &Destination,
    settings: &[String],
    engines: &[Registration],
) -> Result<(), BoxError> {
    let package = source.read()?;
    destination.run(engines, |connection| deploy(connection, &package, settings))?;
    process::print(&format!("enabled {} {}", package.name(), package.version()));
    Ok(())
}

/// Enables the package. If it replaces another with the same version and cannot be enabled, that one is restored.
pub(super) fn deploy(connection: &mut Connection, package: &Package, settings: &[String]) -> Result<()> {
    if !(has_schema(connection)? && connection.transaction(|connection| replace(connection, package))?) {
        install(connection, package)?;
        connection.execute(&format!("CREATE PLUGIN {}", sql_identity(package)))?;
        return enable(connection, package, settings);
    }
    enable(connection, package, settings).or_else(|error| restore(connection, package).and(Err(error)))
}

/// Replaces the stored package of a version, and saves its rows in temporary tables. Returns whether the version exists.
fn replace(connection: &mut Connection, package: &Package) -> Result<bool> {
    let (name, version) = (package.name(), package.version());
    let sql =
        format!("SELECT manifest::text, tiers::text, config::text, linked FROM cairn_plugin.versions WHERE {KEY}");
    let rows = connection.query(&sql, &[&name, &version])?;
    let Some(row) = rows.first() else { return Ok(false) };
    let is_linked: bool = row.get(3);
    if is_linked {
        return Err(Error::new("0A000", "replacing the code of a linked plugin is not supported"));
    }
    let [manifest, tiers, config] = package
        .inherit([row.get(0), row.get(1), row.get(2)])
        .map_err(|error| Error::new(error.state().as_str(), error.fields().message.clone()))?;
    for table in TABLES {
        connection.execute(&format!("CREATE TEMPORARY TABLE old_{table} (LIKE cairn_plugin.{table})"))?;
        let save = format!("INSERT INTO pg_temp.old_{table} SELECT * FROM cairn_plugin.{table} WHERE {KEY}");
        connection.execute_with(&save, &[&name, &version])?;
    }
    connection.execute_with(&format!("DELETE FROM cairn_plugin.files WHERE {KEY}"), &[&name, &version])?;
    insert_files(connection, package)?;
    let update = format!(
        "UPDATE cairn_plugin.versions \
         SET digest = $3, manifest = $4::text::jsonb, tiers = $5::text::jsonb, config = $6::text::jsonb WHERE {KEY}"
    );
    connection.execute_with(&update, &[&name, &version, &package.digest(), &manifest, &tiers, &config]).map(|_| true)
}

/// Undoes [`replace`].
fn restore(connection: &mut Connection, package: &Package) -> Result<()> {
    let (name, version) = (package.name(), package.version());
    connection.transaction(|connection| {
        TABLES.iter().try_for_each(|table| {
            connection.execute_with(&format!("DELETE FROM cairn_plugin.{table} WHERE {KEY}"), &[&name, &version])?;
            connection.execute(&format!("INSERT INTO cairn_plugin.{table} SELECT * FROM pg_temp.old_{table}")).map(drop)
        })
    })?;
    if connection.execute_with("SELECT FROM pg_temp.old_versions WHERE enabled", &[])? > 0 {
        // This only waits for the instances, which return to the old code even if it fails.
        let _ = connection.execute(&format!("ALTER PLUGIN {} ENABLE", sql_identity(package)));
    }
    Ok(())
}

/// Applies the settings and migrations, adds new services to the default tier, and enables the version.
fn enable(connection: &mut Connection, package: &Package, settings: &[String]) -> Result<()> {
    let (name, version, plugin) = (package.name(), package.version(), sql_identity(package));
    let quote = |name: &str| format!("\"{}\"", name.replace('"', "\"\""));
    for setting in settings {
        let parts = setting.split_once('=').and_then(|(name, value)| Some((name.split_once('.')?, value)));
        let ((section, key), value) =
            parts.ok_or_else(|| Error::new("22023", format!("--set needs SECTION.KEY=VALUE, got \"{setting}\"")))?;
        let value = value.replace('\'', "''");
        connection.execute(&format!("ALTER PLUGIN {plugin} SET {}.{} = '{value}'", quote(section), quote(key)))?;
    }
    connection.execute(&format!("ALTER PLUGIN {name} MIGRATE TO '{version}'"))?;
    let placed = format!("SELECT FROM cairn_plugin.versions WHERE {KEY} AND tiers ? $3");
    for service in package.services() {
        if connection.execute_with(&placed, &[&name, &version, &service])? == 0 {
            connection.execute(&format!("ALTER PLUGIN {plugin} ADD SERVICE {} TO TIER default", quote(service)))?;
        }
    }
    connection.execute(&format!("ALTER PLUGIN {plugin} ENABLE")).map(drop)
}

/// Collects the modification times of the source files below `path`, except those below the `skipped` paths.
fn collect_times(path: &Path, skipped: &[Option<PathBuf>], times: &mut BTreeMap<PathBuf, SystemTime>) {
    if skipped.iter().flatten().any(|other| other.canonicalize().ok() == path.canonicalize().ok()) {
        return;
    }
    let Ok(entries) = path.read_dir() else {
        times.extend(path.metadata().and_then(|file| file.modified()).map(|time| (path.to_owned(), time)));
        return;
    };
    for entry in entries.flatten() {
        let (path, name) = (entry.path(), entry.file_name().to_string_lossy().into_owned());
        if !(name.starts_with('.') || name == "target" || name == "Cargo.lock" || path.is_symlink() && path.is_dir()) {
            collect_times(&path, skipped, times);
        }
    }
}
