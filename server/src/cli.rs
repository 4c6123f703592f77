//! The command line. The doc comments of the argument types are the text of `--help`.

mod bake;
mod check;
mod dump;
#[cfg(feature = "protocols")]
mod import_redis;
#[cfg(all(feature = "wasm", feature = "protocols"))]
mod plugin;
mod replicate;
mod sql;
mod target;

use std::net::ToSocketAddrs;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use cairn_backup::{ArchiveOptions, Event};
use cairn_cluster::handshake::{TierRequest, Transfer, with_peer_hint};
use cairn_cluster::{self as cluster, Health};
use cairn_config::{self as config, Assignment, Config};
use cairn_node::{BakedFile, BoxError, DefaultHistory, Engines, Registration};
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, CommandFactory, FromArgMatches, Parser, Subcommand};

pub(crate) use self::dump::with_progress;
use crate::memory_dump::DumpOptions;
use crate::run::check_setting;
use crate::{LinkedPlugin, compat, process, run, signals};

/// Exit code of `cairn status --check` when all data is served but the cluster needs attention.
const EXIT_DEGRADED: libc::c_int = 3;
/// Exit code of `cairn status --check` when some data is not served.
const EXIT_UNAVAILABLE: libc::c_int = 4;

/// The suffix is the commit, or "(unoptimized)", for which the benchmarks refuse the server.
const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), env!("VERSION_SUFFIX"));

/// A PostgreSQL-compatible, in-memory-first SQL database.
#[derive(Parser)]
#[command(name = "cairn", version = VERSION, about, disable_help_subcommand = true)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Runs a database server.
    Run(Box<Run>),
    /// Runs a standalone database server. Like `run`, with the address given as --listen HOST and --port.
    Start(Start),
    /// Runs SQL from a terminal, files or standard input.
    #[command(visible_alias = "repl")]
    Sql(sql::Sql),
    /// Runs SQL as the superuser through a server's admin socket.
    Admin(sql::Admin),
    /// Writes a database as a SQL script.
    Dump(dump::Dump),
    /// Writes a database as one immutable, compressed file that `cairn sql` can query.
    Bake(bake::Bake),
    /// Verifies that every row is on its shard and that indexes agree with their tables. Exits with 3 if not.
    Check(check::Check),
    /// Moves a PostgreSQL database to Cairn while it is in use.
    Move(replicate::Move),
    /// Keeps a read-only copy of a database in a second cluster, with its schema, roles and sequences.
    Copy(replicate::LiveCopy),
    /// Loads the keys and function libraries of a Redis RDB file. Keys with the same names are replaced.
    #[cfg(feature = "protocols")]
    ImportRedis(import_redis::ImportRedis),
    /// Creates, tests and installs plugins.
    #[command(subcommand)]
    #[cfg(all(feature = "wasm", feature = "protocols"))]
    Plugin(plugin::PluginCommand),
    /// Shows the instances and the health of a cluster.
    Status {
        /// A URL or a data directory. Shows instead whether that server has changes that no dump contains.
        #[arg(conflicts_with_all = ["peer", "json", "check", "secret_file", "parameter"])]
        target: Option<PathBuf>,
        #[command(flatten)]
        peer: Peer,
        /// Print a JSON document instead of the table.
        #[arg(long)]
        json: bool,
        /// Exit with 3 if the cluster is degraded, and with 4 if some data is unavailable.
        #[arg(long)]
        check: bool,
    },
    /// Makes another instance the leader of its replica set.
    TransferLeadership {
        #[command(flatten)]
        peer: Peer,
        /// The new leader, in any replica set. By default the current leader chooses a follower.
        instance: Option<String>,
        /// The replica set whose leader changes, such as hot/1. By default that of INSTANCE, or the primary one.
        #[arg(long, value_name = "NAME")]
        replicaset: Option<String>,
    },
    /// Permanently removes an instance from the cluster. A leader transfers its leadership first.
    Expel {
        #[command(flatten)]
        peer: Peer,
        /// The name of the instance, as `cairn status` shows it, or its UUID.
        #[arg(required_unless_present = "instance_uuid")]
        instance: Option<String>,
        /// The UUID of the instance, as the view cairn_instance shows it.
        #[arg(long, value_name = "UUID", conflicts_with = "instance", value_parser = uuid)]
        instance_uuid: Option<String>,
    },
    /// Sets the replication factor of the primary replica set. Additional instances become spares.
    #[command(alias = compat::COPIES)]
    ReplicationFactor {
        #[command(flatten)]
        peer: Peer,
        /// The number of voting replicas. A majority of them must be running for writes to commit.
        #[arg(value_name = "N")]
        factor: u32,
    },
    /// Creates or changes a tier in a running cluster.
    Tier {
        #[command(flatten)]
        peer: Peer,
        /// The name of the tier, as used in --tier and IN TIER.
        name: String,
        /// The number of replicas in each replica set. A new tier defaults to that of the primary replica set.
        #[arg(long, value_name = "N", visible_alias = compat::COPIES)]
        replication_factor: Option<u32>,
        /// Whether the tier may store tables. If not, its instances only accept clients. A new tier defaults to true.
        #[arg(long, value_name = "true|false")]
        rows: Option<bool>,
        /// For the tier default: let instances beyond the replication factor form replica sets. This cannot be undone.
        #[arg(long, value_name = "true", value_parser = ["true"], conflicts_with = "rows")]
        sharded: Option<String>,
    },
    /// Sets a replica set's rebalancing weight.
    Weight {
        #[command(flatten)]
        peer: Peer,
        /// The name of the replica set, such as hot/2.
        replicaset: String,
        /// Its share of the tier's rows, relative to the default of 1. With 0 all its rows move to other replica sets.
        #[arg(value_name = "N")]
        weight: u32,
    },
    /// Cancels rebalancing: restores the previous weights, so that the moved rows return.
    CancelRebalancing {
        #[command(flatten)]
        peer: Peer,
        /// The tier. The default is every tier whose buckets are moving or due to move.
        tier: Option<String>,
    },
    /// Writes a consistent online backup of all replica sets to a new data directory.
    Backup {
        #[command(flatten)]
        peer: Peer,
        /// The output directory. It must be empty or not exist.
        directory: PathBuf,
    },
    /// Continuously archives the WAL of all replica sets, for point-in-time restore with `cairn restore`.
    Archive {
        #[command(flatten)]
        peer: Peer,
        /// The directory of the archive. An existing archive is continued.
        directory: PathBuf,
        /// Days between base backups. Older base backups and their WAL may then be removed.
        #[arg(long, value_name = "N", default_value_t = 7)]
        days: u32,
    },
    /// Loads a dump in one transaction, or restores a data directory from an archive, up to a point in time.
    Restore {
        /// A SQL script, - for standard input, a baked file, or the directory of a dump or of an archive.
        source: PathBuf,
        /// For a dump, a URL or a data directory; by default PGHOST and PGPORT, or 127.0.0.1:4327. For an archive, the
        /// output directory, which must be empty or not exist.
        target: Option<PathBuf>,
        #[command(flatten)]
        login: target::Login,
        /// The point in time, as a timestamptz (UTC by default). The restore fails if the archive does not reach it.
        /// By default, the end of the archive.
        #[arg(long, value_name = "TIME")]
        until: Option<String>,
        #[command(flatten)]
        sources: Sources,
    },
    /// Turns one instance into a single-member cluster after the majority is permanently lost.
    Recover {
        /// The data directory of the instance, which must be stopped.
        #[arg(long, visible_alias = "instance-dir", value_name = "DIR", required_unless_present = "plan")]
        #[arg(conflicts_with_all = ["peer", "secret_file", "parameter"])]
        data_dir: Option<PathBuf>,
        /// Perform the recovery. Without this option, only its consequences are printed.
        #[arg(long)]
        force: bool,
        /// Ask the running instances instead, and print the steps that recover all replica sets.
        #[arg(long, conflicts_with_all = ["data_dir", "force"])]
        plan: bool,
        #[command(flatten)]
        peer: Peer,
    },
    /// Shows the configuration.
    Config {
        #[command(subcommand)]
        command: ConfigCommand,
    },
    /// Prints the completion script for a shell.
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Writes the manual pages of all commands.
    #[command(hide = true)]
    ManPages {
        /// An existing directory.
        directory: PathBuf,
    },
}

#[derive(Subcommand)]
enum ConfigCommand {
    /// Prints every key with its default as YAML.
    Default,
}

/// The options that select a cluster.
#[derive(Args)]
struct Peer {
    /// The address of any instance of the cluster.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:3301", value_parser = address)]
    peer: String,
    /// The file with the cluster secret, if the cluster has one.
    #[arg(long, value_name = "FILE")]
    secret_file: Option<String>,
    #[command(flatten)]
    sources: Sources,
}

fn address(text: &str) -> Result<String, std::convert::Infallible> {
    Ok(config::with_default_host(text))
}

fn uuid(text: &str) -> Result<String, &'static str> {
    if cluster::is_uuid(text) { Ok(text.to_owned()) } else { Err("must be a UUID, as in cairn_instance.uuid") }
}

impl Peer {
    fn configure(&self) -> Result<Config, String> {
        let secret = self.secret_file.clone().map(|file| assignment("--secret-file", "cluster.secret_file", file));
        self.sources.configure(secret.into_iter().collect())
    }

    /// Returns the arguments with which another command gets the same credentials.
    fn credential_options(&self) -> Vec<String> {
        let config = self.sources.config.iter().map(|file| ("--config", file.display().to_string()));
        let secret = self.secret_file.iter().map(|file| ("--secret-file", file.clone()));
        let parameters = self.sources.parameter.iter().map(|parameter| ("-c", parameter.clone()));
        config.chain(secret).chain(parameters).flat_map(|(option, value)| [option.to_owned(), value]).collect()
    }

    /// Sends a command to the leader and prints its answer.
    fn send(&self, command: &cluster::Command) -> Result<(), BoxError> {
        let answer = cluster::command(&self.configure()?, &self.peer, command).map_err(|error| self.explain(&error))?;
        for line in answer.lines() {
            if line.starts_with(cluster::WARNING) { process::print_error(line) } else { process::print(line) }
        }
        Ok(())
    }

    fn status(&self, json: bool, check: bool) -> Result<(), BoxError> {
        let report = cluster::status_report(&self.configure()?, &self.peer, json);
        let report = report.map_err(|error| self.explain(&error))?;
        process::print(&report.output);
        match report.health {
            Health::Degraded if check => process::exit(EXIT_DEGRADED),
            Health::Unavailable if check => process::exit(EXIT_UNAVAILABLE),
            _ if report.has_leader => Ok(()),
            _ => Err(cluster::Error::NoLeader.into()),
        }
    }

    /// Returns the message of an error, followed by its remedy if it has one.
    fn explain(&self, error: &cluster::Error) -> String {
        match error {
            cluster::Error::NoLeader => {
                format!("{error}. See `cairn status`; if the majority is permanently lost, see `cairn recover`")
            }
            _ => with_peer_hint(error.to_string(), &self.peer),
        }
    }
}

/// The options that set arbitrary configuration keys.
#[derive(Args)]
struct Sources {
    /// Configuration file: YAML, or TOML if its name ends with .toml.
    #[arg(long, env = "CAIRN_CONFIG_FILE")]
    config: Option<PathBuf>,
    /// Sets a configuration key, as in `-c instance.memtx.memory=4G`. May be repeated.
    #[arg(short = 'c', long = "config-parameter", value_name = "KEY=VALUE")]
    parameter: Vec<String>,
}

impl Sources {
    /// Builds the configuration from the file, the environment, `assignments` and the `-c` options, in that order.
    fn configure(&self, assignments: Vec<Assignment>) -> Result<Config, String> {
        self.node_options(assignments, &[]).map(|options| options.config)
    }

    /// Returns the options of a node with that configuration.
    fn node_options(
        &self,
        mut assignments: Vec<Assignment>,
        engines: &[Registration],
    ) -> Result<cairn_node::Options, String> {
        for parameter in &self.parameter {
            let (key, value) =
                parameter.split_once('=').ok_or_else(|| format!("option -c needs KEY=VALUE, got \"{parameter}\""))?;
            assignments.push(assignment("-c", key.trim(), value.trim().to_owned()));
        }
        let variables = environment()?;
        for (name, _) in variables.iter().filter(|(name, value)| cairn_config::is_unknown_variable(name, value)) {
            crate::process::print_error(&format!("warning: ignoring the unknown environment variable {name}"));
        }
        let (config, keys) =
            Config::with_assigned_keys(self.config.as_deref(), variables.into_iter(), assignments, &check_setting)
                .map_err(|error| error.to_string())?;
        let mut options = run::options(config, engines);
        if keys.contains(&run::HISTORY_KEY) {
            options.default_history = DefaultHistory::Off;
        }
        Ok(options)
    }
}

fn assignment(option: &str, key: &str, value: String) -> Assignment {
    Assignment { key: key.to_owned(), value, source: format!("option {option}") }
}

/// Options that set configuration keys; see `cairn config default` for all keys.
#[derive(Args)]
struct Run {
    #[command(flatten)]
    sources: Sources,
    /// Data directory (default ./cairn-data).
    #[arg(long, visible_alias = "instance-dir", value_name = "DIR")]
    data_dir: Option<String>,
    /// Keep all data in memory. It is lost when the server stops.
    #[arg(long)]
    memory: bool,
    /// Serve a baked file, read-only, instead of a data directory.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["data_dir", "memory", "dump_file", "dump_on_shutdown"])]
    baked: Option<PathBuf>,
    #[command(flatten)]
    dump: DumpOptions,
    /// Address for PostgreSQL clients (default 127.0.0.1:4327, or the next free port when joining a cluster).
    #[arg(long, value_name = "ADDRESS")]
    pg_listen: Option<String>,
    /// Address for other instances of a cluster (default 127.0.0.1:3301).
    #[arg(long, visible_alias = "iproto-listen", value_name = "ADDRESS")]
    listen: Option<String>,
    /// Address for read-only sessions, which a follower serves from its own replica.
    #[arg(long, value_name = "ADDRESS")]
    pg_read_listen: Option<String>,
    /// Address at which other instances reach this one, if it differs from --listen.
    #[arg(long, value_name = "ADDRESS")]
    iproto_advertise: Option<String>,
    /// Address at which clients reach this instance, if it differs from --pg-listen.
    #[arg(long, value_name = "ADDRESS")]
    pg_advertise: Option<String>,
    /// Address for the web console, SQL over HTTP and health checks.
    #[arg(long, value_name = "ADDRESS")]
    http_listen: Option<String>,
    /// Address for Redis clients.
    #[arg(long, value_name = "ADDRESS")]
    redis_listen: Option<String>,
    /// Address for Cassandra (CQL) clients.
    #[arg(long, value_name = "ADDRESS")]
    cql_listen: Option<String>,
    /// Unix socket for logins without a password (default: admin.sock in the data directory).
    #[arg(long, value_name = "PATH")]
    admin_sock: Option<String>,
    /// Directory for the BACKUP statement (default: backup in the data directory).
    #[arg(long, value_name = "DIR")]
    backup_dir: Option<String>,
    /// File of the audit log.
    #[arg(long, value_name = "FILE")]
    audit: Option<String>,
    /// Address of an instance of the cluster to join. May be repeated.
    #[arg(long, value_name = "ADDRESS")]
    peer: Vec<String>,
    /// Location of this instance, such as rack=1 or {"rack": "1"}. May be repeated.
    #[arg(long, value_name = "KEY=VALUE")]
    failure_domain: Vec<String>,
    /// Replication factor of a new cluster. A value above 1 without --peer founds a cluster.
    #[arg(long, value_name = "N")]
    init_replication_factor: Option<String>,
    /// Name of the cluster.
    #[arg(long, visible_alias = "cluster-id", value_name = "NAME")]
    cluster_name: Option<String>,
    /// Name of this instance.
    #[arg(long, visible_alias = "instance-id", value_name = "NAME")]
    instance_name: Option<String>,
    /// Tier of this instance. An instance of tier arbiter votes and stores no rows.
    #[arg(long, value_name = "NAME")]
    tier: Option<String>,
    /// Number of cores that serve clients (default: all processors).
    #[arg(long, value_name = "N")]
    cores: Option<String>,
    /// Give each core its own shard, for tables with DISTRIBUTED BY.
    #[arg(long)]
    shard_per_core: bool,
    /// Default isolation level. Use read-committed for applications that do not retry on SQLSTATE 40001.
    #[arg(long, value_name = "LEVEL", value_parser = ["serializable", "repeatable-read", "read-committed"])]
    isolation: Option<String>,
    /// Failures that an acknowledged commit survives: sync (power loss), os (a crash of cairn) or none.
    #[arg(long, value_name = "LEVEL")]
    durability: Option<String>,
    /// Log level: error, warn, info, debug or trace.
    #[arg(long, value_name = "LEVEL")]
    log_level: Option<String>,
}

impl Run {
    /// Converts the options to assignments of configuration keys.
    fn assignments(&self) -> Vec<Assignment> {
        let listed = |list: &[String]| (!list.is_empty()).then(|| list.join(","));
        let options: [(&str, &str, Option<String>); _] = [
            ("--data-dir", "instance.instance_dir", self.data_dir.clone()),
            ("--memory", "instance.memory", self.memory.then(|| "true".to_owned())),
            ("--pg-listen", "instance.pg.listen", self.pg_listen.clone()),
            ("--pg-read-listen", "instance.pg.read_listen", self.pg_read_listen.clone()),
            ("--listen", "instance.iproto.listen", self.listen.clone()),
            ("--iproto-advertise", "instance.iproto.advertise", self.iproto_advertise.clone()),
            ("--pg-advertise", "instance.pg.advertise", self.pg_advertise.clone()),
            ("--http-listen", "instance.http_listen", self.http_listen.clone()),
            ("--redis-listen", "instance.redis.listen", self.redis_listen.clone()),
            ("--cql-listen", "instance.cql.listen", self.cql_listen.clone()),
            ("--admin-sock", "instance.admin_socket", self.admin_sock.clone()),
            ("--backup-dir", "instance.backup_dir", self.backup_dir.clone()),
            ("--audit", "instance.audit", self.audit.clone()),
            ("--peer", "instance.peer", listed(&self.peer)),
            ("--failure-domain", "instance.failure_domain", listed(&self.failure_domain)),
            ("--init-replication-factor", "cluster.default_replication_factor", self.init_replication_factor.clone()),
            ("--cluster-name", "cluster.name", self.cluster_name.clone()),
            ("--instance-name", "instance.name", self.instance_name.clone()),
            ("--tier", "instance.tier", self.tier.clone()),
            ("--cores", "instance.cores", self.cores.clone()),
            ("--shard-per-core", "instance.shard_per_core", self.shard_per_core.then(|| "on".to_owned())),
            (
                "--isolation",
                "settings.default_transaction_isolation",
                self.isolation.as_ref().map(|level| level.replace('-', " ")),
            ),
            ("--durability", "instance.durability", self.durability.clone()),
            ("--log-level", "instance.log.level", self.log_level.clone()),
        ];
        let given = options.into_iter().filter_map(|(option, key, value)| Some(assignment(option, key, value?)));
        given.collect()
    }
}

/// The options of `cairn start`.
#[derive(Args)]
struct Start {
    #[command(flatten)]
    sources: Sources,
    /// Data directory (default ./cairn-data).
    #[arg(long, value_name = "DIR", conflicts_with = "memory")]
    data_dir: Option<String>,
    /// Keep all data in memory. It is lost when the server stops, unless it is dumped.
    #[arg(long)]
    memory: bool,
    #[command(flatten)]
    dump: DumpOptions,
    /// Host name or IP address on which to accept PostgreSQL clients (default 127.0.0.1).
    #[arg(long, value_name = "HOST")]
    listen: Option<String>,
    /// Port for PostgreSQL clients (default 4327).
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,
}

impl Start {
    /// Builds the configuration. `--listen` and `--port` each replace their part of `instance.pg.listen`.
    fn node_options(&self, engines: &[Registration]) -> Result<cairn_node::Options, String> {
        let directory = self.data_dir.clone().map(|path| assignment("--data-dir", "instance.instance_dir", path));
        let memory = self.memory.then(|| assignment("--memory", "instance.memory", "true".to_owned()));
        let mut assignments: Vec<Assignment> = directory.into_iter().chain(memory).collect();
        if self.listen.is_some() || self.port.is_some() {
            let mut address = self.sources.configure(assignments.clone())?.pg_listen;
            if let Some(host) = self.listen.as_deref() {
                let found = (host, 0).to_socket_addrs().ok().and_then(|all| all.min_by_key(|found| found.is_ipv6()));
                let invalid =
                    || format!("option --listen needs a host name or an IP address without a port, got \"{host}\"");
                address.set_ip(found.ok_or_else(invalid)?.ip());
            }
            address.set_port(self.port.unwrap_or(address.port()));
            assignments.push(assignment("--listen", "instance.pg.listen", address.to_string()));
        }
        self.sources.node_options(assignments, engines)
    }
}

/// Returns the `CAIRN_` environment variables. Other variables are ignored, even if they are not UTF-8.
fn environment() -> Result<Vec<(String, String)>, String> {
    let ours = std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value)));
    let ours = ours.filter(|(name, _)| name.starts_with("CAIRN_"));
    ours.map(|(name, value)| match value.into_string() {
        Ok(value) => Ok((name, value)),
        Err(value) => Err(format!("environment variable {name} is not UTF-8: {}", value.display())),
    })
    .collect()
}

/// Parses the command line, runs the command and exits the process. `engines` are added to the built-in ones.
///
/// The exit code is 0 on success, 1 after an error, which is printed on standard error, and 2 for an invalid command
/// line. `cairn status --check` also uses 3 (degraded) and 4 (unavailable), and `cairn check` 3 (damaged).
pub fn main(engines: &[Registration]) -> ! {
    main_with(engines, &[])
}

/// Like [`main`], for a server with linked plugins.
pub fn main_with(engines: &[Registration], plugins: &[LinkedPlugin]) -> ! {
    run_and_exit(std::env::args_os().collect(), engines, plugins)
}

/// Like [`main`], for a process whose own command line is that of an interpreter. The first argument is the program.
pub fn main_with_arguments(arguments: Vec<std::ffi::OsString>, engines: &[Registration]) -> ! {
    run_and_exit(arguments, engines, &[])
}

fn run_and_exit(arguments: Vec<std::ffi::OsString>, engines: &[Registration], plugins: &[LinkedPlugin]) -> ! {
    process::create_private_files();
    process::ignore_file_size_signal();
    let matches = Cli::command().get_matches_from(arguments);
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    match execute(cli.command, matches.subcommand().map_or(&matches, |(_, own)| own), engines, plugins) {
        Ok(()) => process::exit(libc::EXIT_SUCCESS),
        Err(error) => process::fail(&error.to_string()),
    }
}

fn execute(
    command: Command,
    matches: &ArgMatches,
    engines: &[Registration],
    plugins: &[LinkedPlugin],
) -> Result<(), BoxError> {
    let storage = |config: &Config| Rc::new(Engines::new(&run::options(config.clone(), engines)));
    let summary = match command {
        Command::Run(run) => {
            let mut options = run.sources.node_options(run.assignments(), engines)?;
            if let Some(path) = &run.baked {
                options.serve_baked(BakedFile::open(path)?)?;
            }
            return run::run(options, run.dump, plugins);
        }
        Command::Start(start) => return run::run(start.node_options(engines)?, start.dump, plugins),
        Command::Sql(sql) => return sql.run(matches, engines),
        Command::Admin(admin) => return admin.run(matches, engines),
        #[cfg(all(feature = "wasm", feature = "protocols"))]
        Command::Plugin(command) => return command.run(engines),
        Command::Check(check) => return check.run(engines),
        Command::Move(command) => return command.run(),
        Command::Copy(command) => return command.run(),
        #[cfg(feature = "protocols")]
        Command::ImportRedis(import) => return import.run(),
        Command::Bake(bake) => return bake.run(engines),
        Command::Dump(dump) => return dump.run(engines),
        Command::Config { command: ConfigCommand::Default } => {
            print!("{}", config::default_yaml());
            return Ok(());
        }
        Command::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "cairn", &mut script);
            process::print(String::from_utf8(script)?.trim_end());
            return Ok(());
        }
        Command::ManPages { directory } => return Ok(clap_mangen::generate_to(Cli::command(), directory)?),
        Command::Status { target: Some(target), .. } => return dump::status(&target, engines),
        Command::Status { peer, json, check, .. } => return peer.status(json, check),
        Command::TransferLeadership { peer, instance, replicaset } => {
            return peer.send(&cluster::Command::TransferLeadership(Transfer { instance, replicaset }));
        }
        Command::Expel { peer, instance, instance_uuid } => {
            return peer.send(&cluster::Command::Expel(instance.or(instance_uuid).unwrap_or_default()));
        }
        Command::ReplicationFactor { peer, factor } => return peer.send(&cluster::Command::ReplicationFactor(factor)),
        Command::Tier { peer, name, replication_factor, rows, sharded } => {
            // Every other tier is always sharded.
            let name = if sharded.is_some() && name == "default" { config::DEFAULT_SHARDS.to_owned() } else { name };
            let request = TierRequest { name, copies: replication_factor, keeps_rows: rows };
            return peer.send(&cluster::Command::Tier(request));
        }
        Command::Weight { peer, replicaset, weight } => {
            return peer.send(&cluster::Command::Weight(replicaset, weight));
        }
        Command::CancelRebalancing { peer, tier } => {
            cluster::cancel_rebalancing(&peer.configure()?, &peer.peer, tier).map_err(|error| peer.explain(&error))?
        }
        Command::Backup { peer, directory } => {
            let config = peer.configure()?;
            cairn_backup::backup(&config, storage(&config), &peer.peer, &directory).map_err(|error| match error {
                cairn_backup::Error::Cluster(error) => peer.explain(&error),
                error => error.to_string(),
            })?
        }
        Command::Archive { peer, directory, days } => {
            let config = peer.configure()?;
            let options = ArchiveOptions {
                storage: storage(&config),
                config,
                peer: peer.peer,
                archive: directory,
                generation_age_max: Duration::from_secs(u64::from(days) * 86_400),
                report: report_archiver,
            };
            format!("stopped by {}", cairn_backup::archive(options, signals::shutdown_requested())??)
        }
        Command::Restore { source, target, login, until, sources } => match target {
            Some(directory) if dump::is_archive(&source, &directory) && !login.is_given() => {
                let config = sources.configure(Vec::new())?;
                cairn_backup::restore(&*storage(&config), &source, &directory, until.as_deref())?
            }
            _ if until.is_some()
                || !sources.parameter.is_empty()
                || matches.value_source("config") == Some(ValueSource::CommandLine) =>
            {
                return Err("--until, --config and -c apply only to an archive and its output directory".into());
            }
            target => return dump::restore(&source, target.as_deref(), &login, engines),
        },
        Command::Recover { data_dir: Some(data_dir), force, .. } => {
            cluster::recover(&Config { data_dir, ..Config::defaults() }, force)?
        }
        Command::Recover { data_dir: None, peer, .. } => {
            let plan = cluster::recovery_plan(&peer.configure()?, &peer.peer, &peer.credential_options());
            plan.map_err(|error| peer.explain(&error))?
        }
    };
    println!("{summary}");
    Ok(())
}

fn report_archiver(event: Event<'_>) {
    match event {
        Event::NewGeneration(directory) => process::print(&format!("new base backup: {}", directory.display())),
        Event::Delayed(reason) => process::print_error(reason),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Command {
        Cli::try_parse_from(line.split(' ')).unwrap_or_else(|error| panic!("{line}: {error}")).command
    }

    #[test]
    fn new_and_released_names_are_accepted() {
        for name in ["replication-factor", "copies"] {
            assert!(matches!(parse(&format!("cairn {name} 3")), Command::ReplicationFactor { factor: 3, .. }));
            let tier = parse(&format!("cairn tier hot --{name} 2"));
            assert!(matches!(tier, Command::Tier { replication_factor: Some(2), .. }));
        }
        let _: for<'a> fn(crate::EnginePlace<'a>) -> crate::EngineLocation<'a> = |location| location;
    }

    #[test]
    fn invalid_settings_are_refused_at_startup() {
        let wrong = [
            ("no_such_setting", "1", "unrecognized configuration parameter \"no_such_setting\""),
            ("lock_timeout", "soon", "invalid value for parameter \"lock_timeout\": \"soon\""),
            ("max_connections", "7", "parameter \"max_connections\" cannot be changed"),
        ];
        for (name, value, reason) in wrong {
            assert_eq!(check_setting(name, value), Err(reason.to_owned()));
        }
        assert_eq!((check_setting("my.own", "x"), check_setting("TimeZone", "Europe/Berlin")), (Ok(()), Ok(())));
    }
}
