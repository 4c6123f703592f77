//! `cairn plugin`: creating, building, testing and uploading packages.

mod build;
mod dev;
mod template;
mod test;

use std::path::PathBuf;

use cairn_node::{BoxError, Registration};
use cairn_plugin_host::{INSERT_PIECE, Package, SCHEMA};
use cairn_plugin_wasm::WasmSandbox;
use clap::{Args, Subcommand, ValueEnum};

use super::target::{IfMissing, Login, Target};
use crate::{Connection, Error, Result, process};

#[derive(Subcommand)]
pub(super) enum PluginCommand {
    /// Creates a project with a manifest, a migration and a test.
    New {
        /// The new directory. Its last component names the plugin.
        directory: PathBuf,
        /// The language of the project.
        #[arg(long, value_enum, default_value = "rust")]
        lang: Language,
    },
    /// Compiles a Cargo project to the component that its manifest names.
    Build {
        /// The project's directory.
        #[arg(default_value = ".")]
        directory: PathBuf,
    },
    /// Runs each file tests/*.sql in a new in-memory database in which the plugin is enabled.
    Test {
        #[command(flatten)]
        source: Source,
        /// A setting to make before the migrations run.
        #[arg(long = "set", value_name = "SECTION.KEY=VALUE")]
        settings: Vec<String>,
    },
    /// Enables a package in a database, and replaces its code whenever a file changes, without a new version.
    Dev {
        #[command(flatten)]
        source: Source,
        #[command(flatten)]
        destination: Destination,
        /// A setting to make before the migrations run.
        #[arg(long = "set", value_name = "SECTION.KEY=VALUE")]
        settings: Vec<String>,
        /// Exit instead of waiting for changes.
        #[arg(long)]
        once: bool,
    },
    /// Uploads a package to a database, for CREATE PLUGIN.
    Install {
        #[command(flatten)]
        source: Source,
        #[command(flatten)]
        destination: Destination,
    },
    /// Deletes a package from a database, after DROP PLUGIN.
    Uninstall {
        /// The plugin's name.
        name: String,
        /// The package's version.
        #[arg(id = "plugin_version", value_name = "VERSION")]
        version: String,
        #[command(flatten)]
        destination: Destination,
    },
}

#[derive(Clone, Copy, ValueEnum)]
pub(super) enum Language {
    Rust,
}

#[derive(Args)]
pub(super) struct Source {
    /// A directory with manifest.yaml, or a tar archive of one. A Cargo project is built first.
    #[arg(default_value = ".")]
    package: PathBuf,
    /// Use the component as it is.
    #[arg(long)]
    no_build: bool,
}

#[derive(Args)]
pub(super) struct Destination {
    /// A URL or a data directory; by default PGHOST and PGPORT, or 127.0.0.1:4327.
    target: Option<PathBuf>,
    #[command(flatten)]
    login: Login,
}

impl PluginCommand {
    pub(super) fn run(self, engines: &[Registration]) -> Result<(), BoxError> {
        match self {
            Self::New { directory, lang: Language::Rust } => template::create(&directory),
            Self::Build { directory } => match build::build(&directory)? {
                true => Ok(()),
                false => Err("there is nothing to build: manifest.yaml names no component".into()),
            },
            Self::Test { source, settings } => test::run(&source.read()?, &source.package, &settings, engines),
            Self::Dev { source, destination, settings, once } => match once {
                true => dev::deploy_once(&source, &destination, &settings, engines),
                false => dev::watch(&source, &destination, &settings, engines),
            },
            Self::Install { source, destination } => {
                let package = source.read()?;
                destination.run(engines, |connection| install(connection, &package))?;
                let identity = sql_identity(&package);
                process::print(&format!(
                    "installed {} {}; next: CREATE PLUGIN {identity};",
                    package.name(),
                    package.version()
                ));
                Ok(())
            }
            Self::Uninstall { name, version, destination } => destination.run(engines, |connection| {
                connection.transaction(|connection| {
                    match has_schema(connection)? && delete(connection, &name, &version)? {
                        true => Ok(()),
                        false => Err(Error::new("42704", format!("plugin \"{name}\" {version} is not installed"))),
                    }
                })
            }),
        }
    }
}

impl Source {
    fn needs_build(&self) -> bool {
        !self.no_build && self.package.join("Cargo.toml").exists()
    }

    fn read(&self) -> Result<Package, BoxError> {
        if self.needs_build() {
            build::build(&self.package)?;
        }
        let package = Package::read(&self.package).map_err(|error| error.fields().message.clone())?;
        if let Some((path, bytes)) = package.component() {
            WasmSandbox::validate(bytes).map_err(|error| format!("{path}: {}", error.message))?;
        }
        Ok(package)
    }
}

impl Destination {
    fn run(&self, engines: &[Registration], work: impl FnOnce(&mut Connection) -> Result<()>) -> Result<(), BoxError> {
        Target::open(self.target.as_deref(), IfMissing::Fail, engines)?.run(&self.login, |config| {
            let mut connection = Connection::connect(config)?;
            match connection.parameter("is_superuser") {
                Some("on") => work(&mut connection),
                _ => Err(Error::new("42501", "must be superuser to install or uninstall a plugin")),
            }
        })
    }
}

/// Returns the name and version as SQL spells them. A pre-release version needs quotes.
fn sql_identity(package: &Package) -> String {
    let quote = if package.version().contains(['-', '+']) { "'" } else { "" };
    format!("{} {quote}{}{quote}", package.name(), package.version())
}

fn has_schema(connection: &mut Connection) -> Result<bool> {
    let sql = "SELECT rolsuper FROM pg_catalog.pg_namespace JOIN pg_catalog.pg_roles r ON r.oid = nspowner \
               WHERE nspname = 'cairn_plugin'";
    match connection.query(sql, &[])?.first().map(|row| row.get(0)) {
        Some(false) => Err(Error::new("42501", "schema \"cairn_plugin\" does not belong to a superuser: rename it")),
        found => Ok(found.is_some()),
    }
}

/// Stores a package, or replaces one that CREATE PLUGIN has not used.
fn install(connection: &mut Connection, package: &Package) -> Result<()> {
    let (name, version, digest) = (package.name(), package.version(), package.digest());
    connection.transaction(|connection| {
        if !has_schema(connection)? {
            connection.execute(SCHEMA)?;
        }
        if connection.execute_with("SELECT FROM cairn_plugin.versions WHERE digest = $1", &[&digest])? > 0 {
            return Ok(());
        }
        delete(connection, name, version)?;
        insert_files(connection, package)
    })
}

fn insert_files(connection: &mut Connection, package: &Package) -> Result<()> {
    let (name, version) = (package.name(), package.version());
    package.pieces().try_for_each(|(path, number, bytes)| {
        connection.execute_with(INSERT_PIECE, &[&name, &version, &path, &number, &bytes]).map(drop)
    })
}

/// Deletes a package that is not in use. Returns whether it existed.
fn delete(connection: &mut Connection, name: &str, version: &str) -> Result<bool> {
    let mut count = |start: &str| {
        connection.execute_with(&format!("{start} WHERE plugin = $1 AND version = $2"), &[&name, &version])
    };
    if count("SELECT FROM cairn_plugin.versions")? > 0 {
        let message = format!("plugin \"{name}\" {version} is in use: run DROP PLUGIN first, or use a new version");
        return Err(Error::new("55006", message));
    }
    Ok(count("DELETE FROM cairn_plugin.files")? > 0)
}
