//! The configuration, and how assignments make it.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use crate::keys::KEYS;
use crate::tier::{self, Tier};
use crate::yaml;

/// Everything that can be configured.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    /// Name of the cluster.
    pub cluster_name: String,
    /// Name of this instance.
    pub instance_name: String,
    /// Tier of this instance.
    pub tier: String,
    /// Copies of the data that a new cluster keeps.
    pub replication_factor: u32,
    /// Instances to ask for the cluster, if one was asked for.
    pub peers: Vec<String>,
    /// Where this instance stands: key and value.
    pub failure_domain: Vec<(String, String)>,
    /// Tiers whose instances join this cluster and find their places by themselves.
    pub own_tiers: Vec<Tier>,
    /// Other clusters that keep tiers of this one's tables: name and address.
    pub tiers: Vec<(String, String)>,
    /// How much of the rows that several clusters keep each is to have; 1 where nothing is said.
    pub weights: Vec<(String, u32)>,
    /// File with what all instances of the cluster know, and nobody else.
    pub cluster_secret_file: Option<PathBuf>,
    /// How long a follower waits for a heartbeat before it starts an election, at least.
    pub election_timeout: Duration,
    /// Where data is kept.
    pub data_dir: PathBuf,
    /// No disk at all: `data_dir` is not touched.
    pub memory: bool,
    /// Instances in this process.
    pub cores: usize,
    /// Does each core keep a shard? `None`: if the data directory has some.
    pub shard_per_core: Option<bool>,
    /// Address for PostgreSQL clients.
    pub pg_listen: SocketAddr,
    /// Directories for Unix sockets.
    pub pg_socket_dirs: Vec<PathBuf>,
    /// How clients prove who they are.
    pub pg_auth: AuthMethod,
    /// The first user.
    pub pg_user: String,
    /// That user's password.
    pub pg_password: Option<String>,
    /// Under `trust`, is a user name refused that belongs to no role? Otherwise it logs in as the first role.
    pub pg_refuse_unknown_roles: bool,
    /// Certificate and key; `None`: no TLS.
    pub pg_tls: Option<TlsFiles>,
    /// May SQL read and write files of the server? `None`: [`Config::opens_files`] decides.
    pub pg_files: Option<bool>,
    /// Most connections at a time.
    pub pg_connections_max: usize,
    /// From connecting to the end of authentication.
    pub pg_authentication_timeout: Duration,
    /// How long the core looks for a client's next message before it sleeps.
    pub pg_busy_poll: Duration,
    /// Do other cores read and write clients' connections? `None`: when this one has no time for it.
    pub pg_carriers: Option<bool>,
    /// Address for other instances.
    pub iproto_listen: String,
    /// Where they reach it, if that is another address.
    pub iproto_advertise: Option<String>,
    /// TLS between instances, if they use it.
    pub iproto_tls: Option<PeerTls>,
    /// Where sessions read from this instance's own copy.
    pub pg_read_listen: Option<SocketAddr>,
    /// How old that copy may be.
    pub pg_read_age_max: Duration,
    /// Where clients reach this instance, if that is another address than [`Self::pg_listen`].
    pub pg_advertise: Option<String>,
    /// What a commit waits for.
    pub durability: Durability,
    /// Bytes of a log segment.
    pub log_segment_bytes: u64,
    /// How the log writes.
    pub log_device: LogDevice,
    /// Checkpoint after this many bytes of log.
    pub checkpoint_log_bytes: u64,
    /// Checkpoint at least this often; 0: only by log.
    pub checkpoint_seconds: u64,
    /// Most bytes that one transaction keeps of what it writes.
    pub transaction_memory: u64,
    /// Most bytes for memtx tables; 0: half of the machine's.
    pub memtx_memory: u64,
    /// Bytes of the block cache of vinyl.
    pub vinyl_cache: u64,
    /// Bytes of the memory table of vinyl.
    pub vinyl_write_buffer: u64,
    /// Large queries that compute at the same time; 0: as many as the server likes.
    pub analytics_threads: usize,
    /// Most bytes for one large query.
    pub analytics_memory: u64,
    /// Bytes for all of them together; 0: as the machine has.
    pub analytics_budget: u64,
    /// Most bytes for copies of large tables as columns.
    pub analytics_copies: u64,
    /// How large queries compete for a processor.
    pub analytics_priority: Priority,
    /// Per cent of the time that they get while short statements need all processors.
    pub analytics_share: u8,
    /// Filter of the server's own log.
    pub trace_level: String,
    /// Its form.
    pub trace_format: TraceFormat,
    /// How transactions are validated.
    pub validation: Validation,
    /// Defaults of SQL settings: (name, value).
    pub settings: Vec<(String, String)>,
}

/// How clients prove who they are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthMethod {
    /// They need not.
    Trust,
    /// By password, SCRAM-SHA-256.
    Scram,
}

/// Certificate and key, PEM.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct TlsFiles {
    /// Certificate chain.
    pub certificate: PathBuf,
    /// Private key.
    pub key: PathBuf,
}

/// TLS between instances, PEM.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct PeerTls {
    /// What this instance shows.
    pub own: TlsFiles,
    /// Who has signed the certificates of all of them.
    pub authority: PathBuf,
}

/// What a commit waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// The disk: it survives a loss of power.
    Sync,
    /// The operating system: it survives a crash of the process.
    Os,
    /// Nothing.
    None,
}

/// How the threads for large queries compete for a processor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Priority {
    /// With a tenth of the weight of other threads.
    Low,
    /// When nothing else wants it.
    Idle,
}

/// How the log writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogDevice {
    /// io_uring where the kernel allows it.
    Auto,
    /// io_uring or an error.
    Uring,
    /// A thread with `pwrite` and `fdatasync`.
    Portable,
}

/// How transactions are validated; everything but `Full` is wrong on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Validation {
    /// Rows and ranges.
    Full,
    /// Rows only: phantoms pass.
    RowsOnly,
    /// Not at all.
    None,
}

/// Form of the server's own log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TraceFormat {
    /// For people.
    Plain,
    /// For programs.
    Json,
}

/// Why a configuration is not accepted.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// No key has this path, or no environment variable this name.
    #[error("unknown configuration key \"{key}\" in {source_name}{}", hint(.nearest))]
    UnknownKey {
        /// What was written.
        key: String,
        /// Where.
        source_name: String,
        /// The most similar name that exists.
        nearest: Option<String>,
    },
    /// A key's own check refuses the value.
    #[error("bad value \"{value}\" for {key} in {source_name}: {reason}")]
    BadValue {
        /// The key's path.
        key: String,
        /// What was written.
        value: String,
        /// Where.
        source_name: String,
        /// What the key takes.
        reason: String,
    },
    /// The file cannot be read, or is no mapping of keys to values.
    #[error("cannot read configuration file {path}: {reason}")]
    File {
        /// The file.
        path: PathBuf,
        /// Why not.
        reason: String,
    },
    /// Values that do not go together. The text is for the user.
    #[error("{0}")]
    Conflict(String),
}

fn hint(nearest: &Option<String>) -> String {
    nearest.as_ref().map(|key| format!(", did you mean \"{key}\"?")).unwrap_or_default()
}

/// Says whether a SQL setting takes a value, and why not.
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
    /// The built-in defaults.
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
            cores: 1,
            shard_per_core: None,
            pg_listen: SocketAddr::from(([127, 0, 0, 1], 0)),
            pg_socket_dirs: Vec::new(),
            pg_auth: AuthMethod::Trust,
            pg_user: String::new(),
            pg_password: None,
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

    /// May SQL read and write files of the server? There is one user, who may do everything: not, unless somebody says so, where
    /// others get in from afar without a password.
    pub fn opens_files(&self) -> bool {
        let near = |address: SocketAddr| address.ip().is_loopback();
        let doors = [Some(self.pg_listen), self.pg_read_listen];
        self.pg_files.unwrap_or(self.pg_auth != AuthMethod::Trust || doors.into_iter().flatten().all(near))
    }

    /// Builds a configuration: the file's assignments, then the environment's, then the command line's. `check` knows the SQL
    /// settings, whose defaults stand under `settings`.
    pub fn from_sources(
        file: Option<&std::path::Path>,
        environment: impl Iterator<Item = (String, String)>,
        command_line: Vec<Assignment>,
        check: &SettingCheck<'_>,
    ) -> Result<Self, ConfigError> {
        let mut config = Self::defaults();
        let mut assignments = file.map(yaml::read).transpose()?.unwrap_or_default();
        assignments.extend(from_environment(environment)?);
        assignments.extend(command_line);
        for assignment in &assignments {
            config.assign(assignment, check)?;
        }
        // A tier's own number of copies is for this instance's, too.
        let own = config.own_tiers.iter().find(|tier| tier.name == config.tier);
        config.replication_factor = own.and_then(|tier| tier.copies).unwrap_or(config.replication_factor);
        config.check()?;
        Ok(config)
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
        let known = KEYS.iter().find(|known| known.path == key || known.aliases.contains(&key.as_str()));
        let Some(known) = known else {
            return Err(ConfigError::UnknownKey {
                key: key.clone(),
                source_name: source.clone(),
                nearest: nearest(key),
            });
        };
        (known.set)(self, value).map_err(bad_value)
    }

    /// Is this instance to be part of a cluster?
    pub fn wants_cluster(&self) -> bool {
        self.replication_factor > 1
            || !self.peers.is_empty()
            || self.own_tiers.iter().any(|tier| tier.name != self.tier)
    }

    /// Is this instance to vote in the cluster that it joins, and to keep no rows?
    pub fn is_arbiter(&self) -> bool {
        self.has_arbiters_in(&self.tier)
    }

    /// Do instances of a tier do that? Where the configuration describes it, that counts; otherwise its name.
    pub fn has_arbiters_in(&self, name: &str) -> bool {
        self.own_tiers.iter().find(|tier| tier.name == name).map_or(name == tier::ARBITER, Tier::is_of_arbiters)
    }

    /// Tiers of the cluster beside this instance's own, and how many copies each keeps of its rows.
    pub fn other_tiers(&self) -> impl Iterator<Item = (&str, u32)> {
        let others = self.own_tiers.iter().filter(|tier| tier.name != self.tier && !tier.is_of_arbiters());
        others.map(|tier| (tier.name.as_str(), tier.copies.unwrap_or(self.replication_factor)))
    }

    /// How much of its tier's rows a cluster is to have.
    pub fn weight_of(&self, cluster: &str) -> u32 {
        self.weights.iter().find(|(name, _)| name == cluster).map_or(1, |(_, weight)| *weight)
    }

    /// Where other instances reach this one.
    pub fn peer_address(&self) -> &str {
        self.iproto_advertise.as_deref().unwrap_or(&self.iproto_listen)
    }

    /// Does this instance found its cluster, if its directory belongs to none yet?
    pub fn founds_cluster(&self) -> bool {
        self.peers.first().is_none_or(|first| first == self.peer_address())
    }

    fn check(&self) -> Result<(), ConfigError> {
        let twice = |(name, _): &(&str, u32)| self.tiers.iter().any(|(set, _)| set.split('/').next() == Some(name));
        if let Some((name, _)) = self.other_tiers().find(twice) {
            let both = format!(
                "tier {name} stands in cluster.tier, whose instances join this cluster, and in cluster.tiers, which names other clusters"
            );
            return Err(ConfigError::Conflict(both));
        }
        if self.is_arbiter() && self.founds_cluster() {
            return Err(ConfigError::Conflict(
                "instances of tier arbiter vote about what others keep: --peer must name one of those first. (A tier of your own with this name stands in cluster.tier.)"
                    .to_owned(),
            ));
        }
        if self.wants_cluster() && self.memory {
            return Err(ConfigError::Conflict(
                "an instance of a cluster needs a disk: instance.memory must be false".to_owned(),
            ));
        }
        if self.wants_cluster() && self.durability != Durability::Sync {
            return Err(ConfigError::Conflict(
                "an instance of a cluster must not forget what it has acknowledged: instance.durability must be sync"
                    .to_owned(),
            ));
        }
        if self.pg_auth == AuthMethod::Scram && self.pg_password.is_none() {
            return Err(ConfigError::Conflict(
                "instance.pg.auth is scram-sha-256, but instance.pg.password is not set".to_owned(),
            ));
        }
        if self.validation != Validation::Full && !self.memory {
            return Err(ConfigError::Conflict(
                "instance.debug.validation breaks transactions, so it needs instance.memory: no data on disk is exposed to it"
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
                "TLS between instances needs all of instance.iproto.tls_certificate, instance.iproto.tls_key and instance.iproto.tls_authority"
                    .to_owned(),
            ));
        }
        Ok(())
    }
}

/// `CAIRN_PG_LISTEN=...`; a variable that begins with CAIRN_ and names nothing is refused.
fn from_environment(variables: impl Iterator<Item = (String, String)>) -> Result<Vec<Assignment>, ConfigError> {
    let mut assignments = Vec::new();
    for (name, value) in variables.filter(|(name, _)| name.starts_with("CAIRN_")) {
        // Read by the command line and by tests, not configuration.
        if matches!(name.as_str(), "CAIRN_CONFIG_FILE" | "CAIRN_SEED" | "CAIRN_BIN" | "CAIRN_PSQL") {
            continue;
        }
        let source = format!("environment variable {name}");
        match KEYS.iter().find(|key| key.env == name) {
            Some(key) => assignments.push(Assignment { key: key.path.to_owned(), value, source }),
            None if is_service_link(&name, &value) => {}
            None => {
                let names = KEYS.iter().map(|key| key.env);
                return Err(ConfigError::UnknownKey {
                    nearest: closest(&name, names),
                    key: name,
                    source_name: "the environment".to_owned(),
                });
            }
        }
    }
    Ok(assignments)
}

/// Is this a variable that Kubernetes sets for a service whose name begins with `cairn`?
fn is_service_link(name: &str, value: &str) -> bool {
    let is_protocol = |word: &str| ["tcp", "udp", "sctp"].iter().any(|known| known.eq_ignore_ascii_case(word));
    let words: Vec<&str> = name.split('_').collect();
    // CAIRN_SERVICE_HOST, CAIRN_SERVICE_PORT_PG
    words.windows(2).any(|pair| matches!(pair, ["SERVICE", "HOST" | "PORT"]))
        // CAIRN_PORT_4327_TCP_ADDR
        || words.windows(3).any(|three| three[0] == "PORT" && three[1].parse::<u16>().is_ok() && is_protocol(three[2]))
        // CAIRN_PORT=tcp://10.0.0.1:4327
        || name.ends_with("_PORT") && value.split_once("://").is_some_and(|(scheme, _)| is_protocol(scheme))
}

fn nearest(key: &str) -> Option<String> {
    closest(key, KEYS.iter().flat_map(|known| std::iter::once(known.path).chain(known.aliases.iter().copied())))
}

/// The most similar name, if it is similar at all.
fn closest<'a>(name: &str, names: impl Iterator<Item = &'a str>) -> Option<String> {
    let scored = names.map(|candidate| (strsim::jaro_winkler(name, candidate), candidate));
    let best = scored.max_by(|a, b| a.0.total_cmp(&b.0))?;
    (best.0 > 0.8).then(|| best.1.to_owned())
}

/// The defaults as a YAML file with a comment for each key.
pub fn default_yaml() -> String {
    yaml::write(KEYS)
}

#[cfg(test)]
#[path = "tests.rs"]
mod tests;
