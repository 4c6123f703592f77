//! The access rule of a cluster: the restrictions on clients that every instance enforces.
//!
//! Each instance declares the restrictions of its own configuration. The rule has every restriction that any instance
//! declares. A restriction is lifted when the last instance that declared it is restarted without it, but not when that
//! instance is expelled: replacing a machine must not open the cluster.
//!
//! The records use the catalog row kind of replica sets, under keys that older versions do not read.

use std::collections::BTreeMap;

use cairn_txn::{Shard, Txn};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::CatalogError;
use crate::schema::Oid;
use crate::spaces::{Kind, OBJECTS, object_key};
use crate::stored;

/// Restrictions on clients. The default has none.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct AccessPolicy {
    /// If set, clients need passwords, and this is the password of the bootstrap superuser.
    pub password: Option<FirstRolePassword>,
    /// If set, a user name that is not a role is rejected, except this name of the bootstrap superuser.
    pub first_role: Option<String>,
    /// `Some(false)` denies SQL access to the server's files. `Some(true)` lifts a denial that no instance declares any
    /// more.
    pub files: Option<bool>,
}

/// The configured name and password of the bootstrap superuser.
#[derive(Clone, Serialize, Deserialize)]
pub struct FirstRolePassword {
    /// The user name.
    pub user: String,
    /// The SCRAM verifier that clients are checked against, with a random salt.
    pub verifier: String,
    /// A verifier salted with the user name, by which instances compare their passwords. Clients never see it.
    pub fingerprint: String,
}

impl PartialEq for FirstRolePassword {
    fn eq(&self, other: &Self) -> bool {
        self.user == other.user && self.fingerprint == other.fingerprint
    }
}

impl Eq for FirstRolePassword {}

impl std::fmt::Debug for FirstRolePassword {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FirstRolePassword").field("user", &self.user).finish_non_exhaustive()
    }
}

/// Policies by the name of their source.
pub type Policies = BTreeMap<String, AccessPolicy>;

/// The rule of a replica set, and the declarations from which it is derived.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AccessRule {
    /// The policy in effect.
    pub policy: AccessPolicy,
    /// The last declaration of each instance or replica set, unless it was the default.
    pub declared: Policies,
}

impl AccessRule {
    /// Records new declarations and updates the rule. Sources that `current` omits keep their last declaration.
    pub fn update(&mut self, current: &Policies) {
        let is_withdrawn = |restricts: fn(&AccessPolicy) -> bool| {
            current.iter().any(|(source, new)| !restricts(new) && self.declared.get(source).is_some_and(restricts))
        };
        let password_withdrawn = is_withdrawn(|policy| policy.password.is_some());
        let first_role_withdrawn = is_withdrawn(|policy| policy.first_role.is_some());
        let files_withdrawn = is_withdrawn(|policy| policy.files == Some(false));
        self.declared.extend(current.clone());
        self.declared.retain(|_, policy| *policy != AccessPolicy::default());

        let (policy, declared) = (&mut self.policy, self.declared.values());
        let passwords: Vec<_> = declared.clone().filter_map(|policy| policy.password.as_ref()).collect();
        elect(&mut policy.password, &passwords, password_withdrawn);
        let first_roles: Vec<_> = declared.clone().filter_map(|policy| policy.first_role.as_ref()).collect();
        elect(&mut policy.first_role, &first_roles, first_role_withdrawn);
        match declared.filter_map(|policy| policy.files).min() {
            Some(false) => policy.files = Some(false),
            None if !files_withdrawn => {}
            _ => policy.files = None,
        }
    }
}

/// Replaces `current` if another value has more votes, and clears it if the last vote was just withdrawn. So one
/// misconfigured instance cannot change the password, and during a rolling restart some instance agrees with the rule.
fn elect<T: Clone + PartialEq>(current: &mut Option<T>, votes: &[&T], is_withdrawn: bool) {
    let count = |value: Option<&T>| votes.iter().filter(|vote| Some(**vote) == value).count();
    let best = votes.iter().copied().max_by_key(|vote| count(Some(*vote)));
    if count(best) > count(current.as_ref()) || votes.is_empty() && is_withdrawn {
        *current = best.cloned();
    }
}

/// A row of the catalog that holds access restrictions.
pub trait AccessRecord: Default + Serialize + DeserializeOwned {
    /// The key of the row, within the row kind of replica sets.
    const ROW: Oid;

    /// Reads the row, or returns the default if there is none.
    fn read(shard: &Shard, txn: &Txn) -> Result<Self, CatalogError> {
        let mut row = Vec::new();
        match shard.get(txn, OBJECTS, &object_key(Kind::ReplicaSets, Self::ROW), &mut row)? {
            true => stored::from_bytes(&row),
            false => Ok(Self::default()),
        }
    }

    /// Writes the row.
    fn write(&self, shard: &Shard, txn: &mut Txn) -> Result<(), CatalogError> {
        Ok(shard.put_fresh(txn, OBJECTS, &object_key(Kind::ReplicaSets, Self::ROW), &stored::to_bytes(self)?)?)
    }
}

impl AccessRecord for AccessRule {
    const ROW: Oid = Oid(2);
}

/// The rules of the databases for which this replica set stores a tier, by the databases' names.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct InheritedRules(pub Policies);

impl AccessRecord for InheritedRules {
    const ROW: Oid = Oid(3);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(password: &str) -> AccessPolicy {
        let (user, verifier, fingerprint) = ("postgres".to_owned(), String::new(), password.to_owned());
        AccessPolicy { password: Some(FirstRolePassword { user, verifier, fingerprint }), ..AccessPolicy::default() }
    }

    fn declare(rule: &mut AccessRule, source: &str, policy: AccessPolicy) -> AccessPolicy {
        rule.update(&[(source.to_owned(), policy)].into());
        rule.policy.clone()
    }

    #[test]
    fn the_password_changes_when_more_instances_have_the_new_one() {
        let mut rule = AccessRule::default();
        ["a", "b", "c", "d"].iter().for_each(|source| drop(declare(&mut rule, source, with("old"))));
        let steps = ["d", "c", "b", "a"].map(|source| declare(&mut rule, source, with("new")));
        assert_eq!(steps, ["old", "old", "new", "new"].map(with));
    }

    #[test]
    fn a_withdrawal_does_not_break_a_tie() {
        let mut rule = AccessRule::default();
        for (source, password) in [("a", "old"), ("b", "old"), ("c", "typo")] {
            declare(&mut rule, source, with(password));
        }
        assert_eq!(declare(&mut rule, "a", AccessPolicy::default()), with("old"));
    }

    #[test]
    fn only_the_last_withdrawal_lifts_a_restriction() {
        let strict = AccessPolicy { first_role: Some("postgres".to_owned()), files: Some(false), ..with("x") };
        let mut rule = AccessRule::default();
        ["a", "b"].iter().for_each(|source| drop(declare(&mut rule, source, strict.clone())));
        assert_eq!(declare(&mut rule, "c", AccessPolicy { files: Some(true), ..AccessPolicy::default() }), strict);
        assert_eq!(declare(&mut rule, "c", AccessPolicy::default()), strict);
        assert_eq!(declare(&mut rule, "a", AccessPolicy::default()), strict);

        let mut expelled = AccessRule { declared: Policies::new(), ..rule.clone() };
        assert_eq!(declare(&mut expelled, "a", AccessPolicy::default()), strict);
        assert_eq!(declare(&mut rule, "b", AccessPolicy::default()), AccessPolicy::default());
    }
}
