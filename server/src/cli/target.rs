//! The database on which a client command works: a server, a data directory, a baked file or memory.

use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

use cairn_client::{Config, Host};
use cairn_node::{BoxError, Registration};
use clap::Args;

use crate::embedded::is_baked_path;
use crate::{Database, Options, process};

/// libpq's environment variables, with the connection options that they set.
const VARIABLES: [(&str, &str); 17] = [
    ("PGHOST", "host"),
    ("PGPORT", "port"),
    ("PGUSER", "user"),
    ("PGPASSWORD", "password"),
    ("PGDATABASE", "dbname"),
    ("PGSSLMODE", "sslmode"),
    ("PGSSLROOTCERT", "sslrootcert"),
    ("PGCONNECT_TIMEOUT", "connect_timeout"),
    ("PGAPPNAME", "application_name"),
    ("PGOPTIONS", "options"),
    ("PGSSLCRL", "sslcrl"),
    ("PGCHANNELBINDING", "channel_binding"),
    ("PGSSLMINPROTOCOLVERSION", "ssl_min_protocol_version"),
    // The client lacks these checks of the server, so it refuses to connect without them.
    ("PGGSSENCMODE", "gssencmode"),
    ("PGSSLCRLDIR", "sslcrldir"),
    ("PGREQUIREPEER", "requirepeer"),
    ("PGREQUIREAUTH", "require_auth"),
];

/// The options that override a target's role and database.
#[derive(Args, Default)]
pub(super) struct Login {
    /// The role to log in as.
    #[arg(short = 'U', long, visible_alias = "username", value_name = "NAME")]
    user: Option<String>,
    /// The database to connect to.
    #[arg(short = 'd', long, value_name = "NAME")]
    dbname: Option<String>,
}

impl Login {
    pub(super) fn is_given(&self) -> bool {
        self.user.is_some() || self.dbname.is_some()
    }
}

/// What to do if a data directory does not exist.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum IfMissing {
    Create,
    Fail,
}

/// A database that is ready for connections.
pub(super) struct Target {
    pub(super) config: Config,
    /// The database, if this process has opened it.
    embedded: Option<Database>,
}

impl Target {
    /// Opens a URL, a data directory, a baked file or an admin socket. Without a target, uses libpq's variables.
    pub(super) fn open(target: Option<&Path>, missing: IfMissing, engines: &[Registration]) -> Result<Self, BoxError> {
        let url = target.and_then(Path::to_str).filter(|text| Config::is_url(text));
        let Some(path) = target.filter(|_| url.is_none()) else {
            let mut config = Config::default();
            for (variable, option) in VARIABLES {
                if let Some(value) = std::env::var(variable).ok().filter(|value| !value.is_empty()) {
                    config.set(option, &value).map_err(|error| format!("{variable}: {error}"))?;
                }
            }
            url.map_or(Ok(()), |url| config.apply_url(url))?;
            return Ok(Self { config, embedded: None });
        };
        let name = path.display();
        if path.metadata().is_ok_and(|metadata| metadata.file_type().is_socket()) {
            return Ok(Self::admin(path.to_owned()));
        } else if is_baked_path(path) {
            return Ok(Self::embedded(Options::new().engines(engines).open(path)?));
        } else if path.to_string_lossy().contains("://") || !path.exists() && path.to_string_lossy().contains('=') {
            // The text may contain a password, so the message does not repeat it.
            return Err("the target is neither a data directory nor a URL that starts with postgres://".into());
        } else if !path.exists() || path.read_dir().is_ok_and(|mut entries| entries.next().is_none()) {
            match missing {
                IfMissing::Create => process::print_error(&format!("creating a database in \"{name}\"")),
                IfMissing::Fail => return Err(format!("there is no database in \"{name}\"").into()),
            }
        }
        process::raise_file_limit();
        let options = match missing {
            IfMissing::Create => Options::new(),
            IfMissing::Fail => Options::new().keep_history(),
        };
        Ok(Self::embedded(options.engines(engines).open(path)?))
    }

    /// Creates an in-memory database.
    pub(super) fn memory(engines: &[Registration]) -> Result<Self, BoxError> {
        Ok(Self::embedded(Options::new().engines(engines).open_memory()?))
    }

    /// Uses a server's admin socket, or the one in its data directory.
    pub(super) fn admin(path: PathBuf) -> Self {
        let socket = if path.is_dir() { path.join("admin.sock") } else { path };
        Self { config: Config::new(Host::Socket(socket)), embedded: None }
    }

    fn embedded(database: Database) -> Self {
        Self { config: database.client_config(), embedded: Some(database) }
    }

    /// Returns the settings for `login`.
    pub(super) fn config_for(&self, login: &Login) -> Config {
        let mut config = self.config.clone();
        config.user = login.user.clone().unwrap_or(config.user);
        config.database = login.dbname.clone().or(config.database);
        config
    }

    /// Calls `work` with the settings for `login`, after asking for a password if necessary. Then closes the target.
    pub(super) fn run(self, login: &Login, work: impl FnOnce(&Config) -> crate::Result<()>) -> Result<(), BoxError> {
        let config = cairn_shell::connect(&self.config_for(login)).map(|connection| connection.config().clone());
        let done = config.and_then(|config| work(&config));
        let closed = self.close();
        done.map_err(BoxError::from).and(closed)
    }

    /// Closes a database that this process has opened.
    pub(super) fn close(self) -> Result<(), BoxError> {
        Ok(self.embedded.map_or(Ok(()), |database| database.close())?)
    }
}
