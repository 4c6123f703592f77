//! The [`Config`] type, and its construction from assignments.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use crate::keys::{self, KEYS};
use crate::ldap::Ldap;
use crate::tier::{self, Tier};
use crate::users::User;
use crate::{toml_file, yaml};

/// The complete configuration of a server.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    /// Name of the cluster.
    pub cluster_name: String,
    /// Name of this instance.
    pub instance_name: String,
    /// Tier of this instance.
    pub tier: String,
    /// Replication factor of a new cluster.
    pub replication_factor: u32,
    /// Addresses of instances of the cluster to join.
    pub peers: Vec<String>,
    /// The location of this instance, as keys and values.
    pub failure_domain: Vec<(String, String)>,
    /// `cluster.tier`: tiers whose instances join this cluster and are placed in replica sets automatically.
    pub own_tiers: Vec<Tier>,
    /// `cluster.tiers`: external replica sets that store tiers of this database, as name and address.
    pub tiers: Vec<(String, String)>,
    /// Rebalancing weights of replica sets. The default is 1.
    pub weights: Vec<(String, u32)>,
    /// The file with the secret that all instances share.
    pub cluster_secret_file: Option<PathBuf>,
    /// The minimum time that a follower waits for a heartbeat before it starts an election.
    pub election_timeout: Duration,
    /// The data directory.
    pub data_dir: PathBuf,
    /// Whether all data is kept in memory. `data_dir` is then not used.
    pub memory: bool,
    /// Whether an in-memory server warns at shutdown about changes that no dump contains.
    pub warn_on_dirty_shutdown: bool,
    /// The number of cores that serve clients. 0 means all processors.
    pub cores: usize,
    /// Whether each core owns a shard. `None` means only if the data directory already has such shards.
    pub shard_per_core: Option<bool>,
    /// The path of the admin socket, if it is not the default; see [`Config::admin_socket_path`].
    pub admin_socket: Option<PathBuf>,
    /// The directory for BACKUP, if it is not the default; see [`Config::backup_dir_path`].
    pub backup_dir: Option<PathBuf>,
    /// The file of the audit log. `None` disables it.
    pub audit: Option<PathBuf>,
    /// The directory server for LDAP roles.
    pub ldap: Ldap,
    /// Whether an option or an environment variable has set `instance.name`, even to its default.
    pub has_explicit_name: bool,
    /// Whether an option or an environment variable has set `instance.pg.listen`, even to its default.
    pub has_explicit_pg_listen: bool,
    /// Address for HTTP clients. `None` disables HTTP.
    pub http_listen: Option<SocketAddr>,
    /// The host names under which HTTP clients reach this instance, besides `localhost` and IP addresses.
    pub http_hosts: Vec<String>,
    /// Address for Redis clients. `None` disables the protocol.
    pub redis_listen: Option<SocketAddr>,
    /// The database that stores the keys of Redis clients.
    pub redis_database: String,
    /// The memory of all WebAssembly instances together, in bytes.
    pub plugins_memory: u64,
    /// Address for PostgreSQL clients.
    pub pg_listen: SocketAddr,
    /// Directories for Unix sockets.
    pub pg_socket_dirs: Vec<PathBuf>,
    /// The authentication method for clients.
    pub pg_auth: AuthMethod,
    /// The name of the bootstrap superuser.
    pub pg_user: String,
    /// That user's password.
    pub pg_password: Option<String>,
    /// The roles of `[[auth.users]]`.
    pub users: Vec<User>,
    /// Whether `trust` refuses a user name that is not a role. Otherwise it logs in as the bootstrap superuser.
    pub pg_refuse_unknown_roles: bool,
    /// The certificate and key for clients. `None` disables TLS.
    pub pg_tls: Option<TlsFiles>,
    /// Whether SQL may read and write server files. With `None`, [`Config::opens_files`] decides.
    pub pg_files: Option<bool>,
    /// The maximum number of concurrent sessions.
    pub pg_connections_max: usize,
    /// The time limit for a client to complete authentication.
    pub pg_authentication_timeout: Duration,
    /// How long a core polls for the next message before it sleeps.
    pub pg_busy_poll: Duration,
    /// `instance.pg.io_offload`: whether other cores perform the socket I/O of clients. `None` means while the primary
    /// core is saturated.
    pub pg_carriers: Option<bool>,
    /// Address for other instances.
    pub iproto_listen: String,
    /// The address at which other instances reach this one, if it differs from [`Self::iproto_listen`].
    pub iproto_advertise: Option<String>,
    /// The TLS files for connections between instances. `None` disables TLS.
    pub iproto_tls: Option<PeerTls>,
    /// The address for read-only sessions, which a follower serves from its own replica.
    pub pg_read_listen: Option<SocketAddr>,
    /// The maximum staleness of a follower's replica for those sessions.
    pub pg_read_age_max: Duration,
    /// The address at which clients reach this instance, if it differs from [`Self::pg_listen`].
    pub pg_advertise: Option<String>,
    /// What a commit waits for before it is acknowledged.
    pub durability: Durability,
    /// The size of a WAL segment, in bytes.
    pub log_segment_bytes: u64,
    /// How the WAL is written.
    pub log_device: LogDevice,
    /// The amount of WAL that triggers a checkpoint, in bytes.
    pub checkpoint_log_bytes: u64,
    /// The maximum time between checkpoints, in seconds. 0 disables this trigger.
    pub checkpoint_seconds: u64,
    /// How far back time travel can read, in seconds. 0 turns history off.
    pub history_seconds: u64,
    /// The memory limit of history, in bytes. 0 means a tenth of memtx's limit.
    pub history_memory: u64,
    /// The maximum size of one transaction's buffered writes, in bytes.
    pub transaction_memory: u64,
    /// The memory limit of memtx tables, in bytes. 0 means half of the machine's memory.
    pub memtx_memory: u64,
    /// The size of vinyl's block cache, in bytes.
    pub vinyl_cache: u64,
    /// The size of vinyl's memtable, in bytes.
    pub vinyl_write_buffer: u64,
    /// The maximum number of analytical queries that run at once. 0 selects the default.
    pub analytics_threads: usize,
    /// The memory limit of one analytical query, in bytes.
    pub analytics_memory: u64,
    /// The memory limit of all analytical queries together, in bytes. 0 derives it from the machine's memory.
    pub analytics_budget: u64,
    /// `instance.analytics.column_cache`: the memory limit of the column cache, in bytes.
    pub analytics_copies: u64,
    /// The CPU priority of analytical queries.
    pub analytics_priority: Priority,
    /// The percentage of time that analytical queries get while short statements need all processors.
    pub analytics_share: u8,
    /// The level or filter of the server log.
    pub trace_level: String,
    /// The format of the server log.
    pub trace_format: TraceFormat,
    /// How transactions are validated.
    pub validation: Validation,
    /// Defaults of SQL settings: (name, value).
    pub settings: Vec<(String, String)>,
}

/// The authentication method for clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthMethod {
    /// No authentication.
    Trust,
    /// Passwords, verified with SCRAM-SHA-256.
    Scram,
}

/// The PEM files of a certificate and its key.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct TlsFiles {
    /// Certificate chain.
    pub certificate: PathBuf,
    /// Private key.
    pub key: PathBuf,
}

/// The PEM files for TLS between instances.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct PeerTls {
    /// The certificate and key that this instance presents.
    pub own: TlsFiles,
    /// The CA certificates that verify all instances.
    pub authority: PathBuf,
}

/// What a commit waits for before it is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// A sync of the WAL. The commit survives a power loss.
    Sync,
    /// A write to the operating system. The commit survives a crash of the process.
    Os,
    /// Nothing. A crash may lose the commit.
    None,
}

/// The CPU priority of the threads of analytical queries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Priority {
    /// A tenth of the scheduling weight of other threads.
    Low,
    /// They run only on otherwise idle processors.
    Idle,
}

/// How the WAL is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogDevice {
    /// io_uring if the kernel allows it, and otherwise `Portable`.
    Auto,
    /// io_uring. Startup fails if it is unavailable.
    Uring,
    /// A thread with `pwrite` and `fdatasync`.
    Portable,
}

/// How transactions are validated. All modes but `Full` are deliberately incorrect, for tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Validation {
    /// Validates the rows and the ranges that were read.
    Full,
    /// Validates only rows, and so allows phantoms.
    RowsOnly,
    /// Validates nothing.
    None,
}

/// The format of the server log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TraceFormat {
    /// Lines of text.
    Plain,
    /// One JSON object per line.
    Json,
}

/// Why a configuration is not accepted.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// No key has this path, or no environment variable this name.
    #[error("unknown configuration key \"{key}\" in {source_name}{}", hint(.nearest))]
    UnknownKey {
        /// The unknown key or variable.
        key: String,
        /// The source of the assignment.
        source_name: String,
        /// The most similar name that exists.
        nearest: Option<String>,
    },
    /// The value is invalid for its key.
    #[error("bad value \"{value}\" for {key} in {source_name}: {reason}")]
    BadValue {
        /// The key's path.
        key: String,
        /// The invalid value.
        value: String,
        /// The source of the assignment.
        source_name: String,
        /// Why the value is invalid.
        reason: String,
    },
    /// The file cannot be read, or is not a mapping of keys to values.
    #[error("cannot read configuration file {path}: {reason}")]
    File {
        /// The file.
        path: PathBuf,
        /// The cause.
        reason: String,
    },
    /// Several values contradict each other. The text is for the user.
    #[error("{0}")]
    Conflict(String),
}

fn hint(nearest: &Option<String>) -> String {
    nearest.as_ref().map(|key| format!(", did you mean \"{key}\"?")).unwrap_or_default()
}

/// Checks the name and value of a SQL setting, and returns the reason if they are invalid.
pub type SettingCheck<'a> = dyn Fn(&str, &str) -> Result<(), String> + 'a;

/// One value from one source.
#[derive(Clone, Debug)]
pub struct Assignment {
    /// The key's path.
    pub key: String,
    /// The value as text.
    pub value: String,
    /// For messages: "command line", "environment variable X", "file Y".
    pub source: String,
}

impl Config {
    /// Returns the built-in defaults.
    pub fn defaults() -> Self {
        let mut config = Self {
            cluster_name: String::new(),
            instance_name: String::new(),
            tier: String::new(),
            replication_factor: 1,
            peers: Vec::new(),
            failure_domain: Vec::new(),
            own_tiers: Vec::new(),
            tiers: Vec::new(),
            weights: Vec::new(),
            cluster_secret_file: None,
            election_timeout: Duration::ZERO,
            data_dir: PathBuf::new(),
            memory: false,
            warn_on_dirty_shutdown: true,
            cores: 1,
            shard_per_core: None,
            admin_socket: None,
            backup_dir: None,
            audit: None,
            ldap: Ldap::default(),
            has_explicit_name: false,
            has_explicit_pg_listen: false,
            http_listen: None,
            http_hosts: Vec::new(),
            redis_listen: None,
            redis_database: String::new(),
            plugins_memory: 0,
            pg_listen: SocketAddr::from(([127, 0, 0, 1], 0)),
            pg_socket_dirs: Vec::new(),
            pg_auth: AuthMethod::Trust,
            pg_user: String::new(),
            pg_password: None,
            users: Vec::new(),
            pg_refuse_unknown_roles: false,
            pg_tls: None,
            pg_files: None,
            pg_connections_max: 0,
            pg_authentication_timeout: Duration::ZERO,
            pg_busy_poll: Duration::ZERO,
            pg_carriers: None,
            iproto_listen: String::new(),
            iproto_advertise: None,
            iproto_tls: None,
            pg_advertise: None,
            pg_read_listen: None,
            pg_read_age_max: Duration::ZERO,
            durability: Durability::Sync,
            log_segment_bytes: 0,
            log_device: LogDevice::Auto,
            checkpoint_log_bytes: 0,
            checkpoint_seconds: 0,
            history_seconds: 0,
            history_memory: 0,
            transaction_memory: 0,
            memtx_memory: 0,
            vinyl_cache: 0,
            vinyl_write_buffer: 0,
            analytics_threads: 0,
            analytics_memory: 0,
            analytics_budget: 0,
            analytics_copies: 0,
            analytics_priority: Priority::Low,
            analytics_share: 5,
            trace_level: String::new(),
            trace_format: TraceFormat::Plain,
            validation: Validation::Full,
            settings: Vec::new(),
        };
        for key in KEYS {
            (key.set)(&mut config, key.default).expect("the built-in defaults are valid");
        }
        config
    }

    /// Returns whether SQL may read and write server files. By default it may, unless a non-loopback address accepts
    /// clients without a password, because any of those could log in as a superuser.
    pub fn opens_files(&self) -> bool {
        let is_loopback = |address: SocketAddr| address.ip().is_loopback();
        let addresses = [Some(self.pg_listen), self.pg_read_listen];
        self.pg_files.unwrap_or(self.pg_auth != AuthMethod::Trust || addresses.into_iter().flatten().all(is_loopback))
    }

    /// Returns the path of the admin socket. An in-memory database has one only if it is configured.
    pub fn admin_socket_path(&self) -> Option<PathBuf> {
        self.admin_socket.clone().or_else(|| (!self.memory).then(|| self.data_dir.join("admin.sock")))
    }

    /// Returns the directory for BACKUP. An in-memory database has one only if it is configured.
    pub fn backup_dir_path(&self) -> Option<PathBuf> {
        self.backup_dir.clone().or_else(|| (!self.memory).then(|| self.data_dir.join("backup")))
    }

    /// Returns the name that the operator has chosen for this instance, or `None` if its cluster should assign one.
    pub fn chosen_name(&self) -> Option<&str> {
        (self.has_explicit_name || self.instance_name != Self::defaults().instance_name).then_some(&*self.instance_name)
    }

    /// Returns whether the operator has chosen the address for PostgreSQL clients.
    pub fn has_chosen_pg_listen(&self) -> bool {
        self.has_explicit_pg_listen || self.pg_listen != Self::defaults().pg_listen
    }

    /// Builds a configuration from the file, the environment and the command line, in that order. `check` validates the
    /// defaults of SQL settings, which are the keys under `settings`.
    pub fn from_sources(
        file: Option<&std::path::Path>,
        environment: impl Iterator<Item = (String, String)>,
        command_line: Vec<Assignment>,
        check: &SettingCheck<'_>,
    ) -> Result<Self, ConfigError> {
        Self::with_assigned_keys(file, environment, command_line, check).map(|(config, _)| config)
    }

    /// Like [`Self::from_sources`], and also returns the paths of the keys that any source sets.
    #[doc(hidden)]
    pub fn with_assigned_keys(
        file: Option<&std::path::Path>,
        environment: impl Iterator<Item = (String, String)>,
        command_line: Vec<Assignment>,
        check: &SettingCheck<'_>,
    ) -> Result<(Self, Vec<&'static str>), ConfigError> {
        let mut config = Self::defaults();
        let mut assignments = Vec::new();
        match file {
            Some(path) if toml_file::is_toml(path) => (assignments, config.users) = toml_file::read(path)?,
            Some(path) => assignments = yaml::read(path)?,
            None => {}
        }
        assignments.extend(crate::environment::assignments(environment)?);
        assignments.extend(command_line);
        for assignment in &assignments {
            config.assign(assignment, check)?;
        }
        // The replication factor of this instance's own tier overrides the default.
        let own = config.own_tiers.iter().find(|tier| tier.name == config.tier);
        config.replication_factor = own.and_then(|tier| tier.copies).unwrap_or(config.replication_factor);
        config.check()?;
        Ok((config, assignments.iter().filter_map(|it| keys::find(&it.key)).map(|key| key.path).collect()))
    }

    fn assign(&mut self, assignment: &Assignment, check: &SettingCheck<'_>) -> Result<(), ConfigError> {
        let Assignment { key, value, source } = assignment;
        let bad_value = |reason| ConfigError::BadValue {
            key: key.clone(),
            value: value.clone(),
            source_name: source.clone(),
            reason,
        };
        if let Some(name) = key.strip_prefix("settings.") {
            check(name, value).map_err(bad_value)?;
            self.settings.push((name.to_owned(), value.clone()));
            return Ok(());
        }
        if let Some(path) = tier::below(key) {
            return tier::assign(self, path, value).map_err(bad_value);
        }
        let Some(known) = keys::find(key) else {
            return Err(ConfigError::UnknownKey {
                key: key.clone(),
                source_name: source.clone(),
                nearest: nearest(key),
            });
        };
        // A file that is based on `cairn config default` names every key, so only other sources show a choice.
        let is_explicit = source.starts_with("option") || source.starts_with("environment");
        self.has_explicit_name |= is_explicit && known.path == "instance.name";
        self.has_explicit_pg_listen |= is_explicit && known.path == "instance.pg.listen";
        (known.set)(self, value).map_err(bad_value)
    }

    /// Returns whether the configuration makes this instance a cluster member.
    pub fn wants_cluster(&self) -> bool {
        self.replication_factor > 1
            || !self.peers.is_empty()
            || self.own_tiers.iter().any(|tier| tier.name != self.tier && !tier.is_disabled())
    }

    /// Returns whether this instance is an arbiter, which votes and stores no rows.
    pub fn is_arbiter(&self) -> bool {
        self.has_arbiters_in(&self.tier)
    }

    /// Returns whether a tier consists of arbiters. Its entry in `cluster.tier` decides, or else its name.
    pub fn has_arbiters_in(&self, name: &str) -> bool {
        self.own_tiers.iter().find(|tier| tier.name == name).map_or(name == tier::ARBITER, Tier::is_of_arbiters)
    }

    /// Returns the configured tiers other than this instance's own and those of arbiters, with their replication
    /// factors.
    pub fn other_tiers(&self) -> impl Iterator<Item = (&str, u32)> {
        let others = self
            .own_tiers
            .iter()
            .filter(|tier| tier.name != self.tier && !tier.is_of_arbiters() && !tier.is_disabled());
        others.map(|tier| (tier.name.as_str(), tier.copies.unwrap_or(self.replication_factor)))
    }

    /// Returns the rebalancing weight of a replica set.
    pub fn weight_of(&self, cluster: &str) -> u32 {
        self.weights.iter().find(|(name, _)| name == cluster).map_or(1, |(_, weight)| *weight)
    }

    /// Returns the address at which other instances reach this one.
    pub fn peer_address(&self) -> &str {
        self.iproto_advertise.as_deref().unwrap_or(&self.iproto_listen)
    }

    /// Returns whether this instance founds a cluster if its directory belongs to none yet.
    pub fn founds_cluster(&self) -> bool {
        self.peers.first().is_none_or(|first| first == self.peer_address())
    }

    fn check(&self) -> Result<(), ConfigError> {
        let twice = |(name, _): &(&str, u32)| self.tiers.iter().any(|(set, _)| set.split('/').next() == Some(name));
        if let Some((name, _)) = self.other_tiers().find(twice) {
            let both = format!(
                "tier {name} is listed both in cluster.tier, whose instances join this cluster, and in \
                 cluster.tiers, which names external replica sets"
            );
            return Err(ConfigError::Conflict(both));
        }
        if self.is_arbiter() && self.founds_cluster() {
            return Err(ConfigError::Conflict(
                "an arbiter cannot found a cluster: --peer must name one of the instances that store rows first. (To \
                 use the name arbiter for an ordinary tier, list it in cluster.tier.)"
                    .to_owned(),
            ));
        }
        if self.wants_cluster() && self.memory {
            return Err(ConfigError::Conflict(
                "a cluster member needs a disk: instance.memory must be false".to_owned(),
            ));
        }
        if self.wants_cluster() && self.durability != Durability::Sync {
            return Err(ConfigError::Conflict(
                "a cluster member needs a durable Raft log: instance.durability must be sync".to_owned(),
            ));
        }
        self.ldap.check().map_err(|reason| ConfigError::Conflict(reason.to_owned()))?;
        if self.users.iter().any(|user| user.name == self.pg_user) {
            return Err(ConfigError::Conflict(format!(
                "auth.users lists the bootstrap superuser \"{}\": set instance.pg.password instead",
                self.pg_user
            )));
        }
        let has_password = self.pg_password.is_some() || self.users.iter().any(|user| user.password.is_some());
        if self.pg_auth == AuthMethod::Scram && !has_password {
            return Err(ConfigError::Conflict(
                "instance.pg.auth is scram-sha-256, but instance.pg.password is not set".to_owned(),
            ));
        }
        for (key, address) in [
            ("instance.http_listen", self.http_listen),
            ("instance.redis.listen", self.redis_listen),
            ("instance.cql.listen", self.cql_listen()),
        ] {
            if self.pg_auth == AuthMethod::Trust && address.is_some_and(|address| !address.ip().is_loopback()) {
                return Err(ConfigError::Conflict(format!(
                    "{key} must be a loopback address while instance.pg.auth is trust: set instance.pg.auth to \
                     scram-sha-256"
                )));
            }
        }
        if self.validation != Validation::Full && !self.memory {
            return Err(ConfigError::Conflict(
                "instance.debug.validation disables serializability checks, so it is allowed only with \
                 instance.memory"
                    .to_owned(),
            ));
        }
        if let Some(tls) = &self.pg_tls
            && (tls.certificate.as_os_str().is_empty() || tls.key.as_os_str().is_empty())
        {
            return Err(ConfigError::Conflict(
                "TLS needs both instance.pg.tls_certificate and instance.pg.tls_key".to_owned(),
            ));
        }
        if let Some(tls) = &self.iproto_tls
            && [&tls.own.certificate, &tls.own.key, &tls.authority].iter().any(|file| file.as_os_str().is_empty())
        {
            return Err(ConfigError::Conflict(
                "TLS between instances needs all of instance.iproto.tls_certificate, instance.iproto.tls_key \
                 and instance.iproto.tls_authority"
                    .to_owned(),
            ));
        }
        Ok(())
    }
}

fn nearest(key: &str) -> Option<String> {
    let own = KEYS.iter().flat_map(|known| std::iter::once(known.path).chain(known.aliases.iter().copied()));
    closest(key, own.chain(toml_file::TRANSLATED.map(|(name, ..)| name))).filter(|found| found != key)
}

/// Returns the most similar name, if any is similar enough.
pub(crate) fn closest<'a>(name: &str, names: impl Iterator<Item = &'a str>) -> Option<String> {
    let scored = names.map(|candidate| (strsim::jaro_winkler(name, candidate), candidate));
    let best = scored.max_by(|a, b| a.0.total_cmp(&b.0))?;
    (best.0 > 0.8).then(|| best.1.to_owned())
}

/// Returns the defaults as a YAML file with a comment for each key.
pub fn default_yaml() -> String {
    yaml::write(KEYS)
}

#[cfg(test)]
#[path = "tests.rs"]
mod tests;
