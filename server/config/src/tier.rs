//! `cluster.tier`: tiers whose instances find their places by themselves, written as Picodata writes them.

use crate::config::Config;
use crate::keys::{COPIES_MAX, boolean, name, number};
use crate::yaml;

/// Where they stand among the keys.
pub(crate) const PATH: &str = "cluster.tier";
/// The tier of instances that vote and keep no rows.
pub(crate) const ARBITER: &str = "arbiter";
/// Parts in which the rows of spread tables move.
const BUCKETS: u32 = 3_000;

/// One of them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Tier {
    /// Its name.
    pub name: String,
    /// Copies of its rows, where it says so itself.
    pub copies: Option<u32>,
    /// Has it any buckets?
    pub keeps_rows: bool,
    /// `can_vote`
    pub votes: bool,
}

impl Tier {
    /// Do its instances vote in the database's own cluster, without rows?
    pub(crate) fn is_of_arbiters(&self) -> bool {
        self.votes && !self.keeps_rows
    }
}

/// Is it one of their keys? Then this is what stands behind `cluster.tier`.
pub(crate) fn below(key: &str) -> Option<&str> {
    let rest = key.strip_prefix(PATH)?;
    if rest.is_empty() { Some(rest) } else { rest.strip_prefix('.') }
}

/// `hot.replication_factor` and its value; or nothing and all of them as YAML.
pub(crate) fn assign(config: &mut Config, path: &str, value: &str) -> Result<(), String> {
    if path.is_empty() {
        let all = yaml::parse(value, "")
            .map_err(|reason| format!("must be {{name: {{replication_factor: 3}}}}: {reason}"))?;
        return all.iter().try_for_each(|one| assign(config, &one.key, &one.value));
    }
    let (tier, setting) = path.rsplit_once('.').map_or((path, ""), |(tier, setting)| (tier, setting));
    let tier = name(tier)?;
    let at = config.own_tiers.iter().position(|known| known.name == tier).unwrap_or_else(|| {
        config.own_tiers.push(Tier { name: tier, copies: None, keeps_rows: true, votes: false });
        config.own_tiers.len() - 1
    });
    match setting {
        "" if value.is_empty() => Ok(()),
        "replication_factor" => number(value, 1, COPIES_MAX).map(|copies| config.own_tiers[at].copies = Some(copies)),
        "bucket_count" => match value.parse() {
            Ok(count @ (0 | BUCKETS)) => {
                config.own_tiers[at].keeps_rows = count > 0;
                Ok(())
            }
            _ => Err(format!("must be {BUCKETS}, or 0 for a tier without rows")),
        },
        "can_vote" => boolean(value).map(|votes| config.own_tiers[at].votes = votes),
        _ => Err("a tier has replication_factor, bucket_count and can_vote".to_owned()),
    }
}
