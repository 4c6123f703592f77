//! `INFO`. Keys and their memory are those of the database, and the other figures those of the instance. Fields about
//! Redis's allocator, files and replication are absent.

use std::fmt::Write;

use super::REDIS_VERSION;
use super::table::COMMANDS;
use crate::args::Args;
use crate::error::Result;
use crate::keyspace::Keyspace;
use crate::pubsub::Scope;
use crate::reply::Reply;
use crate::transaction::unix_time;
use crate::{Server, eviction};

const SECTIONS: [&str; 11] = [
    "Server",
    "Clients",
    "Memory",
    "Persistence",
    "Stats",
    "Replication",
    "CPU",
    "Commandstats",
    "Errorstats",
    "Cluster",
    "Keyspace",
];
/// The unit of CPU times in `/proc`.
const TICKS_PER_SECOND: f64 = 100.0;

#[derive(Default)]
struct Lines(String);

impl Lines {
    fn add(&mut self, name: impl std::fmt::Display, value: impl std::fmt::Display) {
        write!(self.0, "{name}:{value}\r\n").expect("the string grows");
    }

    fn add_size(&mut self, name: &str, bytes: i64) {
        let human = match (bytes.max(1).ilog2() / 10).min(4) as usize {
            0 => format!("{bytes}B"),
            power => format!("{:.2}{}", bytes as f64 / 1024_f64.powi(power as i32), ["K", "M", "G", "T"][power - 1]),
        };
        self.add(name, bytes);
        self.add(format_args!("{name}_human"), human);
    }
}

pub(super) async fn info(db: &mut Keyspace, args: Args<'_>) -> Result<Reply> {
    let is_named = |name: &str| args.rest.iter().any(|word| word.eq_ignore_ascii_case(name.as_bytes()));
    let (is_all, is_default) = (is_named("all") || is_named("everything"), args.rest.is_empty() || is_named("default"));
    let (server, mut sections) = (db.server.clone(), Vec::new());
    for name in SECTIONS.into_iter().filter(|name| is_all || is_named(name) || is_default && *name != "Commandstats") {
        let mut lines = Lines(format!("# {name}\r\n"));
        match name {
            "Server" => identity(db, &mut lines),
            "Clients" => clients(&server, &mut lines),
            "Memory" => memory(&server, eviction::usage(db).await?.iter().map(|usage| usage.bytes).sum(), &mut lines),
            "Persistence" => lines.add("loading", 0),
            "Stats" => counters(&server, &mut lines),
            "Replication" => {
                lines.add("role", "master");
                lines.add("connected_slaves", 0);
            }
            "CPU" => cpu(&mut lines),
            "Commandstats" => commands(&server, &mut lines),
            "Errorstats" => {
                for (code, count) in &server.stats.borrow().errors {
                    lines.add(format_args!("errorstat_{code}"), format_args!("count={count}"));
                }
            }
            "Cluster" => lines.add("cluster_enabled", u8::from(server.settings.get().is_cluster)),
            _ => {
                for (number, usage) in eviction::usage(db).await?.iter().enumerate().filter(|(_, usage)| usage.keys > 0)
                {
                    // Clients require `avg_ttl`, in which zero means that there is no estimate.
                    lines.add(
                        format_args!("db{number}"),
                        format_args!("keys={},expires={},avg_ttl=0", usage.keys, usage.expiring),
                    );
                }
            }
        }
        sections.push(lines.0);
    }
    Ok(sections.join("\r\n").into())
}

fn identity(db: &Keyspace, lines: &mut Lines) {
    let uptime = db.server.started.elapsed().as_secs();
    lines.add("redis_version", REDIS_VERSION);
    lines.add("cairn_version", env!("CARGO_PKG_VERSION"));
    lines.add("redis_mode", db.server.settings.get().mode());
    lines.add("os", format_args!("{} {}", std::env::consts::OS, std::env::consts::ARCH));
    lines.add("arch_bits", usize::BITS);
    lines.add("process_id", std::process::id());
    lines.add("run_id", format_args!("{:040x}", db.server.subscriptions.presence.id));
    lines.add("tcp_port", db.client.addresses().1.rsplit(':').next().unwrap_or_default());
    lines.add("server_time_usec", unix_time().as_micros());
    lines.add("uptime_in_seconds", uptime);
    lines.add("uptime_in_days", uptime / 86_400);
}

fn clients(server: &Server, lines: &mut Lines) {
    lines.add("connected_clients", server.clients.connected.borrow().len());
    lines.add("maxclients", server.clients.limit(&server.settings.get()));
    lines.add("blocked_clients", server.waiters.count());
    lines.add("tracking_clients", server.tracking.clients.borrow().len());
}

fn memory(server: &Server, used: i64, lines: &mut Lines) {
    let (settings, mut stats) = (server.settings.get(), server.stats.borrow_mut());
    stats.memory_peak = stats.memory_peak.max(used);
    lines.add_size("used_memory", used);
    lines.add_size("used_memory_peak", stats.memory_peak);
    lines.add("used_memory_dataset", used);
    for (name, file, label) in
        [("used_memory_rss", "/proc/self/status", "VmRSS:"), ("total_system_memory", "/proc/meminfo", "MemTotal:")]
    {
        let text = std::fs::read_to_string(file).unwrap_or_default();
        if let Some(Ok(kibibytes)) =
            text.split_whitespace().skip_while(|word| *word != label).nth(1).map(str::parse::<i64>)
        {
            lines.add_size(name, kibibytes * 1024);
        }
    }
    lines.add_size("used_memory_lua", server.scripts.interpreters.bytes() as i64);
    lines.add_size("used_memory_scripts", server.scripts.cache.bytes.get() as i64);
    lines.add("number_of_cached_scripts", server.scripts.cache.count());
    lines.add_size("maxmemory", settings.memory_max);
    lines.add("maxmemory_policy", settings.policy);
}

fn counters(server: &Server, lines: &mut Lines) {
    let (stats, readers, clients) =
        (server.stats.borrow(), server.tracking.readers.borrow(), server.tracking.clients.borrow());
    lines.add("total_connections_received", stats.connections);
    lines.add("total_commands_processed", stats.commands.iter().map(|command| command.calls).sum::<u64>());
    lines.add("total_net_input_bytes", stats.input_bytes);
    lines.add("total_net_output_bytes", stats.output_bytes);
    lines.add("rejected_connections", stats.rejected_connections);
    lines.add("expired_keys", server.memory.expired.get());
    lines.add("evicted_keys", server.memory.evicted.get());
    lines.add("keyspace_hits", stats.hits);
    lines.add("keyspace_misses", stats.misses);
    for (name, scope) in ["pubsub_channels", "pubsub_patterns", "pubsubshard_channels"].into_iter().zip(Scope::ALL) {
        lines.add(name, server.subscriptions.local_topic_count(scope));
    }
    let prefixes =
        clients.values().filter_map(|client| client.tracking.borrow().as_ref().map(|options| options.prefixes.len()));
    lines.add("tracking_total_keys", readers.len());
    lines.add("tracking_total_items", readers.values().map(|ids| ids.len()).sum::<usize>());
    lines.add("tracking_total_prefixes", prefixes.sum::<usize>());
    lines.add("total_error_replies", stats.error_count);
}

fn cpu(lines: &mut Lines) {
    let text = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let times = text.rsplit(')').next().unwrap_or_default().split_whitespace().skip(11).flat_map(str::parse::<f64>);
    for (name, ticks) in ["user", "sys", "user_children", "sys_children"].into_iter().zip(times) {
        lines.add(format_args!("used_cpu_{name}"), format_args!("{:.6}", ticks / TICKS_PER_SECOND));
    }
}

fn commands(server: &Server, lines: &mut Lines) {
    for (command, stats) in COMMANDS.iter().zip(&server.stats.borrow().commands) {
        let (calls, micros, rejected, failed) = (stats.calls, stats.time.as_micros(), stats.rejected, stats.failed);
        if calls + rejected > 0 {
            let times = format!("usec={micros},usec_per_call={:.2}", micros as f64 / calls.max(1) as f64);
            let value = format!("calls={calls},{times},rejected_calls={rejected},failed_calls={failed}");
            lines.add(format_args!("cmdstat_{}", command.name), value);
        }
    }
}
