//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use cairn_config::{self as config, Assignment, Config};
use cairn_sql_session::settings::Settings;
use clap::{Args, Parser, Subcommand};

use crate::cluster::{Health, Keeping};
use crate::engines::Registration;
use crate::{cluster, machine, node, process, trace};

/// Exit code of `cairn status --check` when all data is served but the cluster needs attention.
const EXIT_DEGRADED: libc::c_int = 3;
/// Exit code of `cairn status --check` when some data is not served.
const EXIT_UNAVAILABLE: libc::c_int = 4;

/// A PostgreSQL-compatible, in-memory-first SQL database.
#[derive(Parser)]
#[command(name = "cairn", version, about, disable_help_subcommand = true)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Runs a node.
    Run(Box<Run>),
    /// Shows the instances and the health of a cluster.
    Status {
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
        /// Its name: see `cairn status`.
        instance: String,
    },
    /// Sets how many copies of the data a cluster keeps. Instances beyond that are spare.
    Copies {
        #[command(flatten)]
        peer: Peer,
        /// So many instances could take over, and more than half of them must be there.
        #[arg(value_name = "N")]
        copies: u32,
    },
    /// Makes a tier, or changes it, while the database works.
    Tier {
        #[command(flatten)]
        peer: Peer,
        /// What its instances give as --tier, and its tables as IN TIER.
        name: String,
        /// Copies of each of its rows. A new tier has as many as the database's own cluster.
        #[arg(long, value_name = "N", visible_alias = "replication-factor")]
        copies: Option<u32>,
        /// May it keep tables? Otherwise its instances only take clients. A new tier may.
        #[arg(long, value_name = "true|false")]
        rows: Option<bool>,
    },
    /// Says how much of its tier's rows a replica set is to have.
    Weight {
        #[command(flatten)]
        peer: Peer,
        /// Its name: hot/2.
        replicaset: String,
        /// Others have 1. With 0 it gives all away.
        #[arg(value_name = "N")]
        weight: u32,
    },
    /// Copies everything that a database has at one moment into a new data directory, of all its clusters.
    Backup {
        #[command(flatten)]
        peer: Peer,
        /// It must not exist, or be empty.
        directory: PathBuf,
    },
    /// Keeps all that a database commits from now on, on all its clusters, until it is stopped: `cairn restore` brings back any moment of it.
    Archive {
        #[command(flatten)]
        peer: Peer,
        /// The archive's own directory. One that exists is continued.
        directory: PathBuf,
        /// After so many days another part begins with all rows; older parts may then be removed.
        #[arg(long, value_name = "N", default_value_t = 7)]
        days: u32,
    },
    /// Makes a data directory as it was at some moment of an archive.
    Restore {
        /// The archive's directory.
        archive: PathBuf,
        /// It must not exist, or be empty.
        directory: PathBuf,
        /// The point in time, as a timestamptz (UTC by default). The restore fails if the archive does not reach it.
        /// By default, the end of the archive.
        #[arg(long, value_name = "TIME")]
        until: Option<String>,
        #[command(flatten)]
        sources: Sources,
    },
    /// Lets one instance of a cluster go on alone, when too many others are lost for good.
    Recover {
        /// Its directory. It must not run.
        #[arg(long, visible_alias = "instance-dir", value_name = "DIR")]
        data_dir: PathBuf,
        /// Do it. Without this, only say what would happen.
        #[arg(long)]
        force: bool,
    },
    /// Shows configuration.
    Config {
        #[command(subcommand)]
        command: ConfigCommand,
    },
}

#[derive(Subcommand)]
enum ConfigCommand {
    /// Prints every key with its default as YAML.
    Default,
}

/// Which cluster a command is for.
#[derive(Args)]
struct Peer {
    /// Any of its instances.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:3301")]
    peer: String,
    /// File with the cluster's secret, if it has one.
    #[arg(long, value_name = "FILE")]
    secret_file: Option<String>,
    #[command(flatten)]
    sources: Sources,
}

impl Peer {
    fn configure(&self) -> Result<Config, String> {
        let secret = self.secret_file.clone().map(|file| assignment("--secret-file", "cluster.secret_file", file));
        self.sources.configure(secret.into_iter().collect())
    }

    fn ask(&self, command: &cluster::Command) -> Result<(), String> {
        let answer = cluster::command(&self.configure()?, &self.peer, command).map_err(|error| self.explain(error))?;
        for line in answer.lines() {
            if line.starts_with(cluster::WARNING) { process::tell(line) } else { process::announce(line) }
        }
        Ok(())
    }

    fn status(&self, json: bool, check: bool) -> Result<(), String> {
        let report =
            cluster::status_report(&self.configure()?, &self.peer, json).map_err(|error| self.explain(error))?;
        process::announce(&report.output);
        match report.health {
            Health::Degraded if check => process::leave(EXIT_DEGRADED),
            Health::Unavailable if check => process::leave(EXIT_UNAVAILABLE),
            _ if report.has_leader => Ok(()),
            _ => Err(cluster::NO_LEADER.to_owned()),
        }
    }

    /// Adds a remedy to the errors that have one.
    fn explain(&self, error: String) -> String {
        match error == cluster::NO_LEADER {
            true => error + ". See `cairn status`; if the majority is permanently lost, see `cairn recover`",
            false => cluster::with_peer_hint(error, &self.peer),
        }
    }
}

/// From where any configuration key may come.
#[derive(Args)]
struct Sources {
    /// Configuration file (YAML).
    #[arg(long, env = "CAIRN_CONFIG_FILE")]
    config: Option<PathBuf>,
    /// Any key: `-c instance.memtx.memory=4G`. May be repeated.
    #[arg(short = 'c', long = "config-parameter", value_name = "KEY=VALUE")]
    parameter: Vec<String>,
}

impl Sources {
    /// The configuration with these options.
    fn configure(&self, mut assignments: Vec<Assignment>) -> Result<Config, String> {
        for parameter in &self.parameter {
            let (key, value) =
                parameter.split_once('=').ok_or_else(|| format!("option -c needs KEY=VALUE, got \"{parameter}\""))?;
            assignments.push(assignment("-c", key.trim(), value.trim().to_owned()));
        }
        Config::from_sources(self.config.as_deref(), environment()?.into_iter(), assignments, &check_setting)
            .map_err(|error| error.to_string())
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
    /// Where data is kept (default ./cairn-data).
    #[arg(long, visible_alias = "instance-dir", value_name = "DIR")]
    data_dir: Option<String>,
    /// Run without disk: everything is gone at the end.
    #[arg(long)]
    memory: bool,
    /// Address for PostgreSQL clients (default 127.0.0.1:4327).
    #[arg(long, value_name = "ADDRESS")]
    pg_listen: Option<String>,
    /// Address for other instances of a cluster (default 127.0.0.1:3301).
    #[arg(long, visible_alias = "iproto-listen", value_name = "ADDRESS")]
    listen: Option<String>,
    /// Address for sessions that only read, from this instance's own copy.
    #[arg(long, value_name = "ADDRESS")]
    pg_read_listen: Option<String>,
    /// Where other instances reach this one, if that is another address.
    #[arg(long, value_name = "ADDRESS")]
    iproto_advertise: Option<String>,
    /// Where clients reach this instance, if that is another address.
    #[arg(long, value_name = "ADDRESS")]
    pg_advertise: Option<String>,
    /// Address of the web page; not there yet.
    #[arg(long, value_name = "ADDRESS")]
    http_listen: Option<String>,
    /// Instance whose cluster this one joins; may be repeated.
    #[arg(long, value_name = "ADDRESS")]
    peer: Vec<String>,
    /// Where this instance stands, key=value.
    #[arg(long, value_name = "KEY=VALUE")]
    failure_domain: Vec<String>,
    /// Copies of the data that a new cluster keeps; more than 1 founds one where there is no --peer.
    #[arg(long, value_name = "N")]
    init_replication_factor: Option<String>,
    /// Name of the cluster.
    #[arg(long, visible_alias = "cluster-id", value_name = "NAME")]
    cluster_name: Option<String>,
    /// Name of this instance.
    #[arg(long, visible_alias = "instance-id", value_name = "NAME")]
    instance_name: Option<String>,
    /// Tier that this instance belongs to; arbiter: it votes and keeps no rows.
    #[arg(long, value_name = "NAME")]
    tier: Option<String>,
    /// Cores that serve clients (default all of the machine's).
    #[arg(long, value_name = "N")]
    cores: Option<String>,
    /// Let each core keep a shard, for tables IN TIER cores.
    #[arg(long)]
    shard_per_core: bool,
    /// What an answered commit survives: sync, os or none.
    #[arg(long, value_name = "LEVEL")]
    durability: Option<String>,
    /// error, warn, info, debug or trace.
    #[arg(long, value_name = "LEVEL")]
    log_level: Option<String>,
}

impl Run {
    /// The options as assignments to keys.
    fn assignments(&self) -> Vec<Assignment> {
        let listed = |list: &[String]| (!list.is_empty()).then(|| list.join(","));
        let options: [(&str, &str, Option<String>); 18] = [
            ("--data-dir", "instance.instance_dir", self.data_dir.clone()),
            ("--memory", "instance.memory", self.memory.then(|| "true".to_owned())),
            ("--pg-listen", "instance.pg.listen", self.pg_listen.clone()),
            ("--pg-read-listen", "instance.pg.read_listen", self.pg_read_listen.clone()),
            ("--listen", "instance.iproto.listen", self.listen.clone()),
            ("--iproto-advertise", "instance.iproto.advertise", self.iproto_advertise.clone()),
            ("--pg-advertise", "instance.pg.advertise", self.pg_advertise.clone()),
            ("--http-listen", "instance.http_listen", self.http_listen.clone()),
            ("--peer", "instance.peer", listed(&self.peer)),
            ("--failure-domain", "instance.failure_domain", listed(&self.failure_domain)),
            ("--init-replication-factor", "cluster.default_replication_factor", self.init_replication_factor.clone()),
            ("--cluster-name", "cluster.name", self.cluster_name.clone()),
            ("--instance-name", "instance.name", self.instance_name.clone()),
            ("--tier", "instance.tier", self.tier.clone()),
            ("--cores", "instance.cores", self.cores.clone()),
            ("--shard-per-core", "instance.shard_per_core", self.shard_per_core.then(|| "on".to_owned())),
            ("--durability", "instance.durability", self.durability.clone()),
            ("--log-level", "instance.log.level", self.log_level.clone()),
        ];
        let given = options.into_iter().filter_map(|(option, key, value)| Some(assignment(option, key, value?)));
        given.collect()
    }
}

/// The environment's variables that are for this program. Others may hold anything, also what is no UTF-8.
fn environment() -> Result<Vec<(String, String)>, String> {
    let ours = std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value)));
    let ours = ours.filter(|(name, _)| name.starts_with("CAIRN_"));
    ours.map(|(name, value)| match value.into_string() {
        Ok(value) => Ok((name, value)),
        Err(value) => Err(format!("environment variable {name} is not UTF-8: {}", value.display())),
    })
    .collect()
}

/// Is this a SQL setting that may have this default?
fn check_setting(name: &str, value: &str) -> Result<(), String> {
    let setting = (name.to_owned(), value.to_owned());
    Settings::new(&[setting]).map(drop).map_err(|error| error.fields().message.clone())
}

/// Parses the command line of this process and carries it out, with `engines` beside the built-in ones; then the process
/// ends. Exit codes: 0 done, 1 failed (the reason is on standard error), 2 the command line is wrong.
/// `cairn status --check` also uses 3 (degraded) and 4 (unavailable).
pub fn main(engines: &[Registration]) -> ! {
    crate::permissions::create_private_files();
    let outcome = match Cli::parse().command {
        Command::Config { command: ConfigCommand::Default } => {
            print!("{}", config::default_yaml());
            Ok(())
        }
        Command::Status { peer, json, check } => peer.status(json, check),
        Command::TransferLeadership { peer, instance, replicaset } => {
            peer.ask(&cluster::Command::TransferLeadership(cluster::Transfer { instance, replicaset }))
        }
        Command::Expel { peer, instance } => peer.ask(&cluster::Command::Expel(instance)),
        Command::Copies { peer, copies } => peer.ask(&cluster::Command::Copies(copies)),
        Command::Tier { peer, name, copies, rows } => {
            peer.ask(&cluster::Command::Tier(cluster::TierWish { name, copies, keeps_rows: rows }))
        }
        Command::Weight { peer, replicaset, weight } => peer.ask(&cluster::Command::Weight(replicaset, weight)),
        Command::Backup { peer, directory } => peer
            .configure()
            .and_then(|config| cluster::backup(&config, engines, &peer.peer, &directory))
            .map_err(|error| peer.explain(error))
            .map(|text| println!("{text}")),
        Command::Archive { peer, directory, days } => peer
            .configure()
            .and_then(|config| {
                let chapter = Duration::from_secs(u64::from(days) * 86_400);
                let (engines, peer) = (engines.to_vec(), peer.peer.clone());
                cluster::archive(Keeping { config, engines, peer, archive: directory, chapter, is_patient: true })
            })
            .map(|text| println!("{text}")),
        Command::Restore { archive, directory, until, sources } => sources
            .configure(Vec::new())
            .and_then(|config| cluster::restore_from_archive(&config, engines, &archive, &directory, until.as_deref()))
            .map(|text| println!("{text}")),
        Command::Recover { data_dir, force } => {
            let config = Config { data_dir, ..Config::defaults() };
            cluster::recover(&config, force).map(|text| println!("{text}"))
        }
        Command::Run(run) => run.sources.configure(run.assignments()).and_then(|config| {
            trace::start(&config)?;
            crate::listener::check(&config)?;
            process::let_large_writes_fail();
            process::open_many_files();
            machine::check(config.vinyl_cache.saturating_add(config.vinyl_write_buffer))?;
            node::run(config, engines)
        }),
    };
    let code = match outcome {
        Ok(()) => libc::EXIT_SUCCESS,
        Err(message) => {
            process::tell(&message);
            libc::EXIT_FAILURE
        }
    };
    process::leave(code)
}

#[cfg(test)]
mod tests {
    use super::check_setting;

    #[test]
    fn a_wrong_setting_is_refused_at_the_start() {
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
