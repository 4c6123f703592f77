//! The keys under `cluster.tier`, in Picodata's format. They describe tiers whose instances are placed automatically.

use crate::config::Config;
use crate::keys::{REPLICATION_FACTOR_MAX, boolean, name, number};
use crate::yaml;

/// The common prefix of these keys.
pub(crate) const PATH: &str = "cluster.tier";
/// The default name of the tier whose instances vote and store no rows.
pub(crate) const ARBITER: &str = "arbiter";
/// The tier in which `default` is sharded. `cluster.tier.default.sharded` is stored as its `keeps_rows`.
pub const DEFAULT_SHARDS: &str = "default_shards";
/// The setting that lists `tier=bucket_count`, because the fields of [`Tier`] are released. The last entry applies.
const BUCKET_COUNTS: &str = "cairn.bucket_counts";

/// The configuration of one tier.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Tier {
    /// The name of the tier.
    pub name: String,
    /// Its replication factor, if it has its own.
    pub copies: Option<u32>,
    /// Whether it stores tables, which means that `bucket_count` is not 0.
    pub keeps_rows: bool,
    /// The value of `can_vote`.
    pub votes: bool,
}

impl Tier {
    /// Returns whether the entry only records `cluster.tier.default.sharded: false`.
    pub(crate) fn is_disabled(&self) -> bool {
        self.name == DEFAULT_SHARDS && !self.keeps_rows
    }

    /// Returns whether its instances are arbiters, which vote in the primary replica set and store no rows.
    pub(crate) fn is_of_arbiters(&self) -> bool {
        self.votes && !self.keeps_rows
    }
}

/// Returns the rest of a key that is under `cluster.tier`.
pub(crate) fn below(key: &str) -> Option<&str> {
    let rest = key.strip_prefix(PATH)?;
    if rest.is_empty() { Some(rest) } else { rest.strip_prefix('.') }
}

/// Assigns a key such as `hot.replication_factor`. With an empty path, the value is a YAML mapping of tiers.
pub(crate) fn assign(config: &mut Config, path: &str, value: &str) -> Result<(), String> {
    if path.is_empty() {
        let all = yaml::parse(value, "")
            .map_err(|reason| format!("must be {{name: {{replication_factor: 3}}}}: {reason}"))?;
        return all.iter().try_for_each(|one| assign(config, &one.key, &one.value));
    }
    let (tier, setting) = path.rsplit_once('.').map_or((path, ""), |(tier, setting)| (tier, setting));
    let tier = name(if path == "default.sharded" { DEFAULT_SHARDS } else { tier })?;
    let at = config.own_tiers.iter().position(|known| known.name == tier).unwrap_or_else(|| {
        config.own_tiers.push(Tier { name: tier, copies: None, keeps_rows: true, votes: false });
        config.own_tiers.len() - 1
    });
    match setting {
        "" if value.is_empty() => Ok(()),
        "replication_factor" => {
            number(value, 1, REPLICATION_FACTOR_MAX).map(|copies| config.own_tiers[at].copies = Some(copies))
        }
        "bucket_count" => match value.parse::<u32>() {
            Ok(count @ (0 | 3_000 | 6_000 | 12_000 | 15_000 | 30_000 | 60_000)) => {
                config.own_tiers[at].keeps_rows = count > 0;
                let entry = format!("{}={count},", config.own_tiers[at].name);
                match config.settings.iter_mut().find(|(name, _)| name == BUCKET_COUNTS) {
                    Some((_, list)) => list.push_str(&entry),
                    None if count > 3_000 => config.settings.push((BUCKET_COUNTS.to_owned(), entry)),
                    None => {}
                }
                Ok(())
            }
            _ => Err("must be 3000, 6000, 12000, 15000, 30000 or 60000, or 0 for a tier without rows".to_owned()),
        },
        "sharded" if path == "default.sharded" => boolean(value).map(|is_on| config.own_tiers[at].keeps_rows = is_on),
        "sharded" => Err("applies only to the tier default, because other tiers are always sharded".to_owned()),
        "can_vote" => boolean(value).map(|votes| config.own_tiers[at].votes = votes),
        _ => Err("a tier has replication_factor, bucket_count and can_vote".to_owned()),
    }
}
