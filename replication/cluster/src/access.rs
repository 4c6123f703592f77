//! Admission of clients. A client must satisfy the configuration of the instance that it connected to, and the
//! cluster's [`AccessRule`].
//!
//! Instances declare their configuration when they open a Raft connection, and again with each client that they
//! forward. The leader stores the rule in the catalog. Every instance applies the declarations of its open connections
//! to the stored rule, so a new restriction holds before it is stored. `access_sync` stores the rule and shares it with
//! other tiers.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use cairn_config::{AuthMethod, Config};
use cairn_sql_session::{AccessPolicy, AccessRule, Core, FirstRolePassword, InheritedRules, Policies};
use cairn_sql_types::{SqlError, password};
use cairn_sql_wire::{Admission, Auth};
use tokio::sync::Notify;

/// Returns the restrictions that a configuration puts on clients.
pub(crate) fn configured(config: &Config) -> AccessPolicy {
    let user = &config.pg_user;
    // Without a configured password, the verifier is empty and only other roles can log in.
    let scram = |salt: &[u8]| config.pg_password.as_ref().map(|text| password::scram(text, salt)).unwrap_or_default();
    AccessPolicy {
        password: (config.pg_auth == AuthMethod::Scram).then(|| FirstRolePassword {
            user: user.clone(),
            verifier: scram(&rand::random::<[u8; 16]>()),
            fingerprint: scram(format!("cairn access rule {user}").as_bytes()),
        }),
        first_role: config.pg_refuse_unknown_roles.then(|| user.clone()),
        files: if config.opens_files() { config.pg_files } else { Some(false) },
    }
}

/// Where an instance gets the cluster's rule from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// A server without a cluster: its configuration is the rule.
    Standalone,
    /// A member of a cluster. That cluster may also store tables for databases that name it in `cluster.tiers`.
    Cluster,
    /// A member of a replica set that a database has formed for one of its tiers.
    Tier,
}

/// Decides which clients an instance admits.
pub struct AccessControl {
    /// This instance's configuration.
    own: AccessPolicy,
    /// This instance's name among the sources of declarations.
    source: String,
    scope: Scope,
    /// The declarations of the sources that are connected now. An older one could undo a newer one that is stored.
    connected: RefCell<BTreeMap<String, Weak<AccessPolicy>>>,
    /// Notified when the rule may have changed.
    pub(crate) changed: Notify,
}

impl AccessControl {
    pub(crate) fn new(own: AccessPolicy, source: String, scope: Scope) -> Rc<Self> {
        Rc::new(Self { own, source, scope, connected: RefCell::default(), changed: Notify::new() })
    }

    /// Creates the access control of a server that is not a cluster member.
    pub fn standalone(config: &Config) -> Rc<Self> {
        Self::new(configured(config), String::new(), Scope::Standalone)
    }

    pub(crate) fn scope(&self) -> Scope {
        self.scope
    }

    /// Records the declaration of another instance or replica set, for as long as the caller holds the result.
    pub(crate) fn declare(&self, source: String, policy: AccessPolicy) -> Rc<AccessPolicy> {
        let (policy, mut connected) = (Rc::new(policy), self.connected.borrow_mut());
        connected.retain(|_, other| other.strong_count() > 0);
        connected.insert(source, Rc::downgrade(&policy));
        self.changed.notify_waiters();
        policy
    }

    /// Returns the declarations of this instance and of all connected sources.
    pub(crate) fn declarations(&self) -> Policies {
        let connected = self.connected.borrow();
        let others = connected.iter().filter_map(|(source, it)| Some((source.clone(), it.upgrade()?.as_ref().clone())));
        others.chain([(self.source.clone(), self.own.clone())]).collect()
    }

    /// Returns the rule that follows from the declarations of this replica set, and of those of its tiers.
    pub(crate) fn rule(&self, core: &Core) -> Result<AccessPolicy, SqlError> {
        if self.scope == Scope::Standalone {
            return Ok(self.own.clone());
        }
        let mut rule: AccessRule = core.access_record()?;
        rule.update(&self.declarations());
        Ok(rule.policy)
    }

    /// Returns the rules of the databases whose tables this replica set stores.
    fn inherited(&self, core: &Core) -> Result<Vec<AccessPolicy>, SqlError> {
        if self.scope == Scope::Standalone {
            return Ok(Vec::new());
        }
        let InheritedRules(mut rules) = core.access_record()?;
        if !rules.is_empty() {
            let databases = core.owning_cluster_ids();
            rules.retain(|name, _| databases.contains(name) || databases.is_empty() && self.scope == Scope::Tier);
        }
        Ok(rules.into_values().collect())
    }

    /// Returns whether the rule is known. A new replica set of a tier must first receive the rule of its database.
    pub(crate) fn knows_rule(&self, core: &Core) -> bool {
        self.scope != Scope::Tier || self.inherited(core).is_ok_and(|rules| !rules.is_empty())
    }

    /// Returns all policies that a client must satisfy. `forwarded` holds those of the instances that forwarded the
    /// client, and is empty if it connected to this instance.
    pub(crate) fn policies(&self, core: &Core, forwarded: &[AccessPolicy]) -> Result<Vec<AccessPolicy>, SqlError> {
        let (mut rule, inherited) = (self.rule(core)?, self.inherited(core)?);
        // The declaration of a tier's replica set is already part of its database's rule, which takes precedence.
        if self.scope == Scope::Tier {
            rule.password.take_if(|_| inherited.iter().any(|policy| policy.password.is_some()));
            rule.first_role.take_if(|_| inherited.iter().any(|policy| policy.first_role.is_some()));
        }
        let entry = if forwarded.is_empty() { std::slice::from_ref(&self.own) } else { forwarded };
        Ok(entry.iter().cloned().chain([rule]).chain(inherited).collect())
    }
}

/// Combines policies so that a client is admitted only if each of them admits it.
pub(crate) fn admission(policies: &[AccessPolicy]) -> Admission {
    let mut passwords = policies.iter().rev().filter_map(|policy| policy.password.as_ref());
    let auth = passwords.next().map_or(Auth::Trust, |first| {
        // If the policies differ, no password satisfies all of them. Roles have their own and still log in.
        let verifier = password::Verifier::parse(&first.verifier).filter(|_| passwords.all(|other| other == first));
        Auth::Scram(verifier.map(|verifier| (first.user.clone(), verifier.into())).into_iter().collect())
    });
    Admission {
        auth,
        first_role_names: policies.iter().filter_map(|policy| policy.first_role.clone()).collect(),
        files: policies.iter().all(|policy| policy.files != Some(false)),
    }
}
