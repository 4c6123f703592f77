//! The keys: path in the YAML file, environment variable, default, meaning.

use std::path::PathBuf;
use std::time::Duration;

use crate::config::{AuthMethod, Config, Durability, LogDevice, PeerTls, Priority, TlsFiles, TraceFormat, Validation};
use crate::size::parse_bytes;

/// Most copies of the data that a cluster keeps.
pub const COPIES_MAX: u32 = 9;
/// The greatest weight of a cluster that keeps rows of a tier.
pub const WEIGHT_MAX: u32 = 1_000;

/// One key.
pub(crate) struct Key {
    pub(crate) path: &'static str,
    /// Other paths that mean the same (Picodata's older names).
    pub(crate) aliases: &'static [&'static str],
    pub(crate) env: &'static str,
    pub(crate) default: &'static str,
    pub(crate) help: &'static str,
    /// Not in the default file: nobody who has data shall set it.
    pub(crate) hidden: bool,
    /// Checks and stores a value.
    pub(crate) set: fn(&mut Config, &str) -> Result<(), String>,
}

const fn key(
    path: &'static str,
    env: &'static str,
    default: &'static str,
    help: &'static str,
    set: fn(&mut Config, &str) -> Result<(), String>,
) -> Key {
    Key { path, aliases: &[], env, default, help, hidden: false, set }
}

impl Key {
    const fn alias(mut self, aliases: &'static [&'static str]) -> Self {
        self.aliases = aliases;
        self
    }

    const fn hidden(mut self) -> Self {
        self.hidden = true;
        self
    }
}

pub(crate) fn number<T: std::str::FromStr + PartialOrd + std::fmt::Display>(
    text: &str,
    min: T,
    max: T,
) -> Result<T, String> {
    let number: T = text.trim().parse().map_err(|_| "not a whole number".to_owned())?;
    if number < min || number > max { Err(format!("must be from {min} to {max}")) } else { Ok(number) }
}

/// `None`: the server decides.
fn on_or_off(text: &str) -> Result<Option<bool>, String> {
    match text {
        "auto" => Ok(None),
        "on" | "true" => Ok(Some(true)),
        "off" | "false" => Ok(Some(false)),
        _ => Err("must be auto, on or off".to_owned()),
    }
}

/// A file, if one is named.
fn file(text: &str, keep: impl FnOnce(PathBuf)) -> Result<(), String> {
    if !text.is_empty() {
        keep(PathBuf::from(text));
    }
    Ok(())
}

pub(crate) fn boolean(text: &str) -> Result<bool, String> {
    match text.trim() {
        "true" | "on" | "yes" | "1" => Ok(true),
        "false" | "off" | "no" | "0" => Ok(false),
        _ => Err("must be true or false".to_owned()),
    }
}

/// A name of an instance, a cluster or a tier; or what is wrong with it.
pub fn name(text: &str) -> Result<String, String> {
    let valid = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-' | '.');
    if text.is_empty() || text.len() > 63 || !text.chars().all(valid) {
        return Err("must be 1 to 63 letters, digits, '_', '-' or '.'".to_owned());
    }
    Ok(text.to_owned())
}

fn bytes(text: &str, min: u64) -> Result<u64, String> {
    let bytes = parse_bytes(text)?;
    if bytes < min { Err(format!("must be at least {min} bytes")) } else { Ok(bytes) }
}

fn nothing_but(text: &str, only: &[&str], what: &str) -> Result<(), String> {
    if only.contains(&text.trim()) { Ok(()) } else { Err(format!("{what} is not supported yet")) }
}

/// A host and a port.
fn address(text: &str) -> Result<String, String> {
    let port =
        text.rsplit_once(':').filter(|(host, _)| !host.is_empty()).and_then(|(_, port)| port.parse::<u16>().ok());
    port.map(|_| text.to_owned()).ok_or_else(|| "must be address:port".to_owned())
}

/// The same, or nothing.
fn advertised(text: &str) -> Result<Option<String>, String> {
    if text.is_empty() { Ok(None) } else { address(text).map(Some) }
}

const MIB: u64 = 1 << 20;

/// All keys, in the order of the default file.
pub(crate) const KEYS: &[Key] = &[
    key("cluster.name", "CAIRN_CLUSTER_NAME", "demo", "Name of the cluster.", |config, text| {
        name(text).map(|name| config.cluster_name = name)
    })
    .alias(&["cluster.cluster_id"]),
    key(
        "cluster.default_replication_factor",
        "CAIRN_INIT_REPLICATION_FACTOR",
        "1",
        "Copies of the data that a new cluster keeps. More than 1 founds one where instance.peer names nobody else.",
        |config, text| number(text, 1, COPIES_MAX).map(|factor| config.replication_factor = factor),
    ),
    key(
        "cluster.election_timeout_ms",
        "CAIRN_ELECTION_TIMEOUT_MS",
        "800",
        "Milliseconds without a heartbeat before a follower starts an election, 800 to 30000.",
        // Leases rely on the minimum: see `LEASE_TICKS_MAX` in cairn-raft.
        |config, text| number(text, 800, 30_000).map(|millis| config.election_timeout = Duration::from_millis(millis)),
    ),
    key(
        "cluster.secret_file",
        "CAIRN_CLUSTER_SECRET_FILE",
        "",
        "File that all instances of a cluster have and nobody else can read. Needed where instance.iproto.listen is no loopback address. The instance that founds the cluster makes it.",
        |config, text| {
            config.cluster_secret_file = Some(PathBuf::from(text)).filter(|_| !text.is_empty());
            Ok(())
        },
    ),
    key(
        "cluster.tiers",
        "CAIRN_TIERS",
        "",
        "Other clusters that keep tiers of this one's tables: name=address, ... A name may come again with another instance's address.",
        |config, text| {
            let pairs = text.trim_matches(['{', '}']).split(',').map(str::trim).filter(|pair| !pair.is_empty());
            let pair = |pair: &str| {
                let (name, at) = pair.split_once(['=', ':']).ok_or_else(|| "must be name=address, ...".to_owned())?;
                Ok::<_, String>((name.trim().to_owned(), address(at.trim())?))
            };
            config.tiers = pairs.map(pair).collect::<Result<_, _>>()?;
            Ok(())
        },
    ),
    key(
        "cluster.weights",
        "CAIRN_WEIGHTS",
        "",
        "How much of the rows that several clusters of a tier keep each is to have: name=number, ... 1 where nothing is said; 0 lets its rows go to the others.",
        |config, text| {
            let pairs = text.trim_matches(['{', '}']).split(',').map(str::trim).filter(|pair| !pair.is_empty());
            let pair = |pair: &str| {
                let (name, weight) =
                    pair.split_once(['=', ':']).ok_or_else(|| "must be name=number, ...".to_owned())?;
                Ok::<_, String>((name.trim().to_owned(), number(weight.trim(), 0, WEIGHT_MAX)?))
            };
            config.weights = pairs.map(pair).collect::<Result<_, _>>()?;
            Ok(())
        },
    ),
    key("instance.name", "CAIRN_INSTANCE_NAME", "i1", "Name of this instance.", |config, text| {
        name(text).map(|name| config.instance_name = name)
    })
    .alias(&["instance.instance_id"]),
    key(
        "instance.tier",
        "CAIRN_TIER",
        "default",
        "Tier that this instance belongs to; arbiter: it votes and keeps no rows.",
        |config, text| name(text).map(|name| config.tier = name),
    ),
    key("instance.instance_dir", "CAIRN_DATA_DIR", "./cairn-data", "Where data is kept.", |config, text| {
        if text.is_empty() {
            return Err("must not be empty".to_owned());
        }
        config.data_dir = PathBuf::from(text);
        Ok(())
    })
    .alias(&["instance.data_dir"]),
    key(
        "instance.memory",
        "CAIRN_MEMORY",
        "false",
        "Run without disk: everything is gone at the end.",
        |config, text| boolean(text).map(|memory| config.memory = memory),
    ),
    key(
        "instance.cores",
        "CAIRN_CORES",
        "0",
        "Cores that serve clients. One of them writes, all of them answer short reads. 0: as many as the machine has.",
        |config, text| number(text, 0, 1_024).map(|number| config.cores = number),
    ),
    key(
        "instance.shard_per_core",
        "CAIRN_SHARD_PER_CORE",
        "auto",
        "Does each core keep a shard of tier cores, and write it: on, off, auto (if the data directory has such shards).",
        |config, text| on_or_off(text).map(|wanted| config.shard_per_core = wanted),
    ),
    key(
        "instance.failure_domain",
        "CAIRN_FAILURE_DOMAIN",
        "",
        "Where this instance stands: key=value, ... Copies of a tier's rows are put as far apart as they can be.",
        |config, text| {
            let pairs = text.trim_matches(['{', '}']).split(',').map(str::trim).filter(|pair| !pair.is_empty());
            let pair =
                |pair: &str| pair.split_once(['=', ':']).map(|(key, value)| (key.trim().into(), value.trim().into()));
            let pairs: Option<Vec<(String, String)>> = pairs.map(pair).collect();
            config.failure_domain = pairs.ok_or_else(|| "must be key=value, ...".to_owned())?;
            Ok(())
        },
    ),
    key(
        "instance.peer",
        "CAIRN_PEER",
        "",
        "Addresses of instances whose cluster this one joins, separated by commas.",
        |config, text| {
            let peers = text.trim_matches(['[', ']']).split(',').map(str::trim).filter(|peer| !peer.is_empty());
            config.peers = peers.map(address).collect::<Result<_, _>>()?;
            Ok(())
        },
    ),
    key(
        "instance.iproto.listen",
        "CAIRN_IPROTO_LISTEN",
        "127.0.0.1:3301",
        "Address for other instances of a cluster.",
        |config, text| {
            // Instances outside a cluster have always taken any text here.
            config.iproto_listen = text.to_owned();
            Ok(())
        },
    )
    .alias(&["instance.listen", "instance.iproto_listen"]),
    key(
        "instance.iproto.advertise",
        "CAIRN_IPROTO_ADVERTISE",
        "",
        "Where other instances reach this one, if that is another address.",
        |config, text| {
            config.iproto_advertise = advertised(text)?;
            Ok(())
        },
    ),
    key(
        "instance.iproto.tls_certificate",
        "CAIRN_IPROTO_TLS_CERTIFICATE",
        "",
        "Certificate chain (PEM) that this instance shows to others.",
        |config, text| file(text, |file| config.iproto_tls.get_or_insert_with(PeerTls::default).own.certificate = file),
    ),
    key("instance.iproto.tls_key", "CAIRN_IPROTO_TLS_KEY", "", "Its private key (PEM).", |config, text| {
        file(text, |file| config.iproto_tls.get_or_insert_with(PeerTls::default).own.key = file)
    }),
    key(
        "instance.iproto.tls_authority",
        "CAIRN_IPROTO_TLS_AUTHORITY",
        "",
        "Certificates (PEM) of who has signed those of all instances.",
        |config, text| file(text, |file| config.iproto_tls.get_or_insert_with(PeerTls::default).authority = file),
    ),
    key("instance.http_listen", "CAIRN_HTTP_LISTEN", "", "Address of the web page; not there yet.", |_, text| {
        nothing_but(text, &[""], "the web page")
    }),
    key(
        "instance.pg.listen",
        "CAIRN_PG_LISTEN",
        "127.0.0.1:4327",
        "Address for PostgreSQL clients.",
        |config, text| {
            let address = text.replace("localhost", "127.0.0.1");
            config.pg_listen = address.parse().map_err(|_| "must be address:port".to_owned())?;
            Ok(())
        },
    ),
    key(
        "instance.pg.advertise",
        "CAIRN_PG_ADVERTISE",
        "",
        "Where clients reach this instance, if that is another address. Shown by cairn status.",
        |config, text| {
            config.pg_advertise = advertised(text)?;
            Ok(())
        },
    ),
    key(
        "instance.pg.read_listen",
        "CAIRN_PG_READ_LISTEN",
        "",
        "Address for sessions that only read, from an instance's own copy, whoever leads.",
        |config, text| {
            let address = text.replace("localhost", "127.0.0.1");
            let parsed = (!address.is_empty()).then(|| address.parse()).transpose();
            config.pg_read_listen = parsed.map_err(|_| "must be address:port".to_owned())?;
            Ok(())
        },
    ),
    key(
        "instance.pg.read_age_max",
        "CAIRN_PG_READ_AGE_MAX",
        "5",
        "How old that copy may be, in seconds.",
        |config, text| {
            config.pg_read_age_max = Duration::from_secs(number(text, 1, 86_400)?);
            Ok(())
        },
    ),
    key(
        "instance.pg.socket_dirs",
        "CAIRN_PG_SOCKET_DIRS",
        "/var/run/postgresql,/tmp",
        "Directories for Unix sockets, separated by commas; those that can't be used are left out with a warning.",
        |config, text| {
            config.pg_socket_dirs =
                text.split(',').map(str::trim).filter(|dir| !dir.is_empty()).map(PathBuf::from).collect();
            Ok(())
        },
    ),
    key("instance.pg.auth", "CAIRN_PG_AUTH", "trust", "trust or scram-sha-256.", |config, text| {
        config.pg_auth = match text {
            "trust" => AuthMethod::Trust,
            "scram-sha-256" => AuthMethod::Scram,
            _ => return Err("must be trust or scram-sha-256".to_owned()),
        };
        Ok(())
    }),
    key("instance.pg.user", "CAIRN_PG_USER", "postgres", "The first user, for scram-sha-256.", |config, text| {
        config.pg_user = text.to_owned();
        Ok(())
    }),
    key("instance.pg.password", "CAIRN_PG_PASSWORD", "", "That user's password.", |config, text| {
        config.pg_password = Some(text.to_owned()).filter(|text| !text.is_empty());
        Ok(())
    }),
    key(
        "instance.pg.unknown_roles",
        "CAIRN_PG_UNKNOWN_ROLES",
        "superuser",
        "What trust does with a user name that is no role: superuser (log it in as the first role) or refuse.",
        |config, text| {
            config.pg_refuse_unknown_roles = match text {
                "superuser" => false,
                "refuse" => true,
                _ => return Err("must be superuser or refuse".to_owned()),
            };
            Ok(())
        },
    ),
    key(
        "instance.pg.tls_certificate",
        "CAIRN_PG_TLS_CERTIFICATE",
        "",
        "Certificate chain (PEM) for TLS.",
        |config, text| file(text, |file| config.pg_tls.get_or_insert_with(TlsFiles::default).certificate = file),
    ),
    key("instance.pg.tls_key", "CAIRN_PG_TLS_KEY", "", "Private key (PEM) for TLS.", |config, text| {
        file(text, |file| config.pg_tls.get_or_insert_with(TlsFiles::default).key = file)
    }),
    key(
        "instance.pg.files",
        "CAIRN_PG_FILES",
        "auto",
        "May SQL read and write files of the server: on, off, auto (unless others get in without a password).",
        |config, text| {
            config.pg_files = on_or_off(text)?;
            Ok(())
        },
    ),
    key(
        "instance.pg.connections_max",
        "CAIRN_PG_CONNECTIONS_MAX",
        "1000",
        "Most connections at a time.",
        |config, text| number(text, 1, 100_000).map(|number| config.pg_connections_max = number),
    ),
    key(
        "instance.pg.authentication_timeout",
        "CAIRN_PG_AUTHENTICATION_TIMEOUT",
        "60",
        "Seconds that a client may take from connecting to the end of authentication.",
        |config, text| {
            number(text, 1, 600).map(|seconds| config.pg_authentication_timeout = Duration::from_secs(seconds))
        },
    ),
    key(
        "instance.pg.busy_poll",
        "CAIRN_PG_BUSY_POLL",
        "50",
        "Microseconds to look for a client's next message before the core sleeps; 0: not at all.",
        |config, text| number(text, 0, 1_000_000).map(|micros| config.pg_busy_poll = Duration::from_micros(micros)),
    ),
    key(
        "instance.pg.carriers",
        "CAIRN_PG_CARRIERS",
        "auto",
        "Do other cores read and write clients' connections: on, off, auto (when the first has no time for it).",
        |config, text| {
            config.pg_carriers = on_or_off(text)?;
            Ok(())
        },
    ),
    key(
        "instance.durability",
        "CAIRN_DURABILITY",
        "sync",
        "What an answered commit survives: sync (power loss), os (a crash of cairn), none (nothing).",
        |config, text| {
            config.durability = match text {
                "sync" => Durability::Sync,
                "os" => Durability::Os,
                "none" => Durability::None,
                _ => return Err("must be sync, os or none".to_owned()),
            };
            Ok(())
        },
    ),
    key("instance.wal.segment_bytes", "CAIRN_WAL_SEGMENT_BYTES", "64M", "Size of a log segment.", |config, text| {
        bytes(text, MIB).map(|bytes| config.log_segment_bytes = bytes)
    }),
    key("instance.wal.device", "CAIRN_WAL_DEVICE", "auto", "auto, uring or portable.", |config, text| {
        config.log_device = match text {
            "auto" => LogDevice::Auto,
            "uring" => LogDevice::Uring,
            "portable" => LogDevice::Portable,
            _ => return Err("must be auto, uring or portable".to_owned()),
        };
        Ok(())
    }),
    key(
        "instance.checkpoint.log_bytes",
        "CAIRN_CHECKPOINT_LOG_BYTES",
        "1G",
        "Checkpoint after this much log.",
        |config, text| bytes(text, MIB).map(|bytes| config.checkpoint_log_bytes = bytes),
    ),
    key(
        "instance.checkpoint.seconds",
        "CAIRN_CHECKPOINT_SECONDS",
        "3600",
        "Checkpoint at least this often; 0: only by log.",
        |config, text| number(text, 0, 7 * 86_400).map(|number| config.checkpoint_seconds = number),
    ),
    key(
        "instance.transaction.memory",
        "CAIRN_TRANSACTION_MEMORY",
        "1G",
        "Most that one transaction may write into tables that have rows already.",
        |config, text| match bytes(text, MIB)? {
            bytes if bytes <= 1024 * MIB => {
                config.transaction_memory = bytes;
                Ok(())
            }
            _ => Err("must be at most 1G".to_owned()),
        },
    ),
    key(
        "instance.memtx.memory",
        "CAIRN_MEMTX_MEMORY",
        "0",
        "Most memory for memtx tables; 0: half of the machine's.",
        |config, text| bytes(text, 0).map(|bytes| config.memtx_memory = bytes),
    ),
    key("instance.vinyl.cache", "CAIRN_VINYL_CACHE", "256M", "Block cache of vinyl tables.", |config, text| {
        bytes(text, MIB).map(|bytes| config.vinyl_cache = bytes)
    }),
    key("instance.vinyl.write_buffer", "CAIRN_VINYL_WRITE_BUFFER", "64M", "Memory table of vinyl.", |config, text| {
        bytes(text, MIB).map(|bytes| config.vinyl_write_buffer = bytes)
    })
    .alias(&["instance.vinyl.memory"]),
    key(
        "instance.analytics.threads",
        "CAIRN_ANALYTICS_THREADS",
        "0",
        "Large queries that compute at the same time, each on a thread of its own; 0: 100.",
        |config, text| number(text, 0, 1024).map(|number| config.analytics_threads = number),
    ),
    key(
        "instance.analytics.memory",
        "CAIRN_ANALYTICS_MEMORY",
        "1G",
        "Most memory for one large query.",
        |config, text| bytes(text, 16 * MIB).map(|bytes| config.analytics_memory = bytes),
    ),
    key(
        "instance.analytics.budget",
        "CAIRN_ANALYTICS_BUDGET",
        "0",
        "Most memory for all large queries together; 0: a quarter of the machine's, and at least twice that for one.",
        |config, text| bytes(text, 0).map(|bytes| config.analytics_budget = bytes),
    ),
    key(
        "instance.analytics.copies",
        "CAIRN_ANALYTICS_COPIES",
        "1G",
        "Most memory for copies of large tables as columns, which make reports quick; 0: none.",
        |config, text| bytes(text, 0).map(|bytes| config.analytics_copies = bytes),
    ),
    key(
        "instance.analytics.priority",
        "CAIRN_ANALYTICS_PRIORITY",
        "low",
        "How large queries compete for a processor: low, with a tenth of the weight; idle, when nothing else wants it.",
        |config, text| {
            config.analytics_priority = match text {
                "idle" => Priority::Idle,
                "low" => Priority::Low,
                _ => return Err("must be low or idle".to_owned()),
            };
            Ok(())
        },
    ),
    key(
        "instance.analytics.share",
        "CAIRN_ANALYTICS_SHARE",
        "5",
        "Per cent of the time that large queries get while short statements need all processors; 100: they never rest.",
        |config, text| {
            let percent = text.parse().ok().filter(|percent| (1..=100).contains(percent));
            config.analytics_share = percent.ok_or("must be a number from 1 to 100")?;
            Ok(())
        },
    ),
    key(
        "instance.log.level",
        "CAIRN_LOG_LEVEL",
        "info",
        "error, warn, info, debug or trace (or a filter).",
        |config, text| {
            config.trace_level = text.to_owned();
            Ok(())
        },
    ),
    key("instance.log.format", "CAIRN_LOG_FORMAT", "plain", "plain or json.", |config, text| {
        config.trace_format = match text {
            "plain" => TraceFormat::Plain,
            "json" => TraceFormat::Json,
            _ => return Err("must be plain or json".to_owned()),
        };
        Ok(())
    }),
    key(
        "instance.debug.validation",
        "CAIRN_DEBUG_VALIDATION",
        "full",
        "full, rows_only or none: breaks SERIALIZABLE, to see that its tests notice. Only with instance.memory.",
        |config, text| {
            config.validation = match text {
                "full" => Validation::Full,
                "rows_only" | "none" if !cfg!(debug_assertions) => {
                    return Err("only a test build, with debug assertions, can disable validation".to_owned());
                }
                "rows_only" => Validation::RowsOnly,
                "none" => Validation::None,
                _ => return Err("must be full, rows_only or none".to_owned()),
            };
            Ok(())
        },
    )
    .hidden(),
];
