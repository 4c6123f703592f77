//! Row-level security: a table's switches and policies.
//!
//! They are stored with the table's owner and grants, in its [`ObjectAcl`]. Like privileges, the current ones therefore
//! also apply to queries of the past. The system relations of the past show the policies of that time.

use std::sync::Arc;

use cairn_sql_types::comparison::Comparison;
use cairn_sql_types::kernel::Function;
use cairn_sql_types::{TypeId, operators};
use serde::{Deserialize, Serialize};

use crate::acl::{Acls, ObjectAcl};
use crate::comment::class;
use crate::edit::Edit;
use crate::error::CatalogError;
use crate::role::Identity;
use crate::routine::called_routines;
use crate::schema::{Oid, Table, ViewRead, ViewSource};
use crate::shared::Shared;
use crate::snapshot::Catalog;
use crate::stored::StoredRead;

/// Returns whether a built-in function has no error that depends on its arguments. These are the operators that indexes
/// serve, other than pattern matches, and some functions that are commonly indexed.
#[doc(hidden)]
pub fn is_leakproof(function: &'static Function) -> bool {
    let is_operator = |name| operators::by_name(name).iter().any(|operator| std::ptr::eq(operator.function, function));
    let takes = |types: &[TypeId]| function.args.iter().all(|ty| types.contains(ty));
    let is_widening =
        function.result == TypeId::INT8 && function.name == "int8" && takes(&[TypeId::INT2, TypeId::INT4]);
    !function.args.contains(&TypeId::RECORD) && (Comparison::of(function).is_some() || is_operator("<>"))
        || takes(&[TypeId::JSONB, TypeId::ANYARRAY, TypeId::TEXT])
            && ["@>", "<@", "&&", "?", "->", "->>"].into_iter().any(is_operator)
        || takes(&[TypeId::TEXT]) && matches!(function.name, "lower" | "upper")
        || matches!(function.name, "ts_match_vq" | "ts_match_qv")
        || is_widening
}

/// The row-level security of one table.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct RowSecurity {
    /// ENABLE ROW LEVEL SECURITY
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub enabled: bool,
    /// FORCE ROW LEVEL SECURITY: the policies also apply to the owner.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub forced: bool,
    /// The policies, sorted by name.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<Arc<Policy>>,
    /// Set in a catalog of the past: whether all of its routines still have the same definitions.
    #[serde(skip)]
    pub past_routines_are_current: Option<bool>,
}

impl RowSecurity {
    /// Returns whether the table has neither a policy nor a switch that is on.
    pub fn is_unused(&self) -> bool {
        !self.enabled && !self.forced && self.policies.is_empty()
    }
}

/// The commands that a policy applies to.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PolicyCommand {
    /// FOR ALL
    All,
    /// FOR SELECT
    Select,
    /// FOR INSERT
    Insert,
    /// FOR UPDATE
    Update,
    /// FOR DELETE
    Delete,
}

impl PolicyCommand {
    /// Returns the value of `pg_policy.polcmd` and the SQL keyword.
    pub fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::All => ("*", "ALL"),
            Self::Select => ("r", "SELECT"),
            Self::Insert => ("a", "INSERT"),
            Self::Update => ("w", "UPDATE"),
            Self::Delete => ("d", "DELETE"),
        }
    }
}

/// One policy of a table.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Policy {
    /// The OID.
    pub oid: u32,
    /// The name.
    pub name: String,
    /// FOR
    pub command: PolicyCommand,
    /// AS PERMISSIVE. A row must satisfy one permissive policy and all restrictive ones.
    pub permissive: bool,
    /// The roles that it applies to, where 0 means PUBLIC.
    pub roles: Vec<u32>,
    /// USING
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub using: Option<PolicyCondition>,
    /// WITH CHECK
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check: Option<PolicyCondition>,
}

impl Policy {
    /// Returns whether the policy applies to this role.
    pub fn applies_to(&self, who: &Identity) -> bool {
        self.roles.iter().any(|role| *role == 0 || who.has(Oid(*role)))
    }

    /// Returns USING and WITH CHECK, as far as they exist.
    pub fn conditions(&self) -> impl Iterator<Item = &PolicyCondition> {
        self.using.iter().chain(&self.check)
    }

    /// Returns the user-defined functions that the conditions call.
    pub fn called_routines(&self) -> impl Iterator<Item = Oid> {
        self.conditions().flat_map(|condition| called_routines(&condition.text))
    }
}

/// USING or WITH CHECK. Like a view, it is stored as text with the resolution of its names, so renames do not change
/// its meaning.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PolicyCondition {
    /// The expression, with the names that relations and columns had when it was defined.
    pub text: Arc<str>,
    /// The expression with the current names, for display.
    pub shown: String,
    /// The columns of the policy's table that it reads.
    pub columns: Vec<usize>,
    /// Whether it has a subquery.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_subquery: bool,
    /// The policy's table, followed by the other relations that the text names.
    reads: Vec<StoredRead>,
}

impl PolicyCondition {
    /// Creates a condition that has no display text yet. `source.reads` starts with the policy's table.
    pub fn new(source: &ViewSource, columns: Vec<usize>, has_subquery: bool) -> Self {
        let reads = source.reads.iter().map(StoredRead::from).collect();
        Self { text: source.text.clone(), shown: String::new(), columns, has_subquery, reads }
    }

    /// Returns the policy's table, followed by the other relations that the text names.
    pub fn reads(&self) -> Arc<[ViewRead]> {
        self.reads.iter().cloned().map(ViewRead::from).collect()
    }

    /// Returns whether the relation is the policy's table or is named in a subquery or a `regclass` constant.
    pub fn depends_on(&self, relation: Oid) -> bool {
        self.reads.iter().any(|read| read.oid == relation.0)
            || crate::functions::stored_text::relations_in(&self.text).contains(&relation)
    }
}

impl Catalog {
    fn defined_acls(&self) -> &Acls {
        self.past_access.as_ref().map_or(&self.acls, |past| &past.acls)
    }

    /// Returns a table's row-level security, or `None` if it uses none.
    pub fn row_security(&self, table: Oid) -> Option<&RowSecurity> {
        self.defined_acls()
            .0
            .get(&(class::RELATION, table))
            .map(|entry| &entry.row_security)
            .filter(|own| !own.is_unused())
    }

    /// Returns a table's row-level security if it restricts `who`.
    pub fn active_row_security(&self, shared: &Shared, who: &Identity, table: Oid) -> Option<&RowSecurity> {
        let security = self.stored_acl(class::RELATION, table).map(|entry| &entry.row_security);
        let security = security.filter(|own| own.enabled && !who.superuser)?;
        let bypasses = shared.role_by_oid(who.role).is_some_and(|role| role.bypass_row_security);
        (!bypasses && (security.forced || !self.owns(who, class::RELATION, table))).then_some(security)
    }

    /// Returns all policies with their tables, oldest first.
    pub fn policies(&self) -> Vec<(&Arc<Table>, &Arc<Policy>)> {
        let mut all = Vec::new();
        for entry in self.defined_acls().0.values().filter(|entry| !entry.row_security.policies.is_empty()) {
            let Some(table) = self.table(entry.subject().1) else { continue };
            all.extend(entry.row_security.policies.iter().map(|policy| (table, policy)));
        }
        all.sort_by_key(|(_, policy)| policy.oid);
        all
    }

    /// Returns a table's policy of this name.
    pub fn policy_named(&self, table: Oid, name: &str) -> Option<&Arc<Policy>> {
        self.row_security(table)?.policies.iter().find(|policy| policy.name == name)
    }
}

impl ObjectAcl {
    /// Returns the policies that name this role.
    pub fn policies_for(&self, role: Oid) -> impl Iterator<Item = &Arc<Policy>> {
        self.row_security.policies.iter().filter(move |policy| policy.roles.contains(&role.0))
    }
}

impl Edit<'_> {
    /// Replaces a table's policy with the OID `before`. `None` as `before` adds a policy, and as `after` drops one.
    pub fn replace_policy(
        &mut self,
        table: Oid,
        before: Option<Oid>,
        after: Option<Policy>,
    ) -> Result<(), CatalogError> {
        if let (Some(dropped), None) = (before, &after) {
            self.delete_object_metadata(class::POLICY, dropped)?;
        }
        let mut entry = self.catalog.acl(class::RELATION, table);
        let policies = &mut entry.row_security.policies;
        policies.retain(|policy| Some(Oid(policy.oid)) != before);
        policies.extend(after.map(Arc::new));
        policies.sort_by(|a, b| a.name.cmp(&b.name));
        self.put_acl(entry)
    }
}
