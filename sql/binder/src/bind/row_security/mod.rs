//! Row-level security: the binder adds the conditions of policies to a statement, so both executors enforce them.
//!
//! ```text
//! SELECT ... FROM t, u WHERE f(t.a)     FROM (SELECT * FROM t WHERE policy <barrier>) t, u WHERE f(t.a)
//! UPDATE t SET ... WHERE f(a) AND k = 1 WHERE policy AND k = 1 AND CASE WHEN policy THEN f(a) END, and a policy check
//! ```
//!
//! [`reads`] filters the tables in FROM, and [`writes`] the target of a write. [`crate::security`] defines the nodes.
//! The policies that apply are those of the role whose privileges are checked, which for a table in a view is the
//! view's owner. Constraints and referential actions do not pass through the binder, so they see all rows.

pub(super) mod cell_expiry;
mod expiry;
pub(super) mod reads;
mod redis_members;
pub(super) mod writes;

use std::sync::Arc;

use cairn_sql_catalog::policy::{Policy, PolicyCommand, PolicyCondition, RowSecurity};
use cairn_sql_catalog::redis_keyspace::{KeyLink, keys_of};
use cairn_sql_catalog::schema::Table;
use cairn_sql_parser::lexer::token::Pos;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};

use super::access::{Scope, insufficient_privilege};
use super::defaults::unaliased_table_scope;
use super::expr::{all_of, bind_condition};
use super::scope::{ScopeColumn, ScopeItem};
use super::{Binder, Clause};
use crate::security::{guard_condition, restrict};
use crate::tree::{Expr, RelId};

/// The binder's state for row-level security.
#[derive(Default)]
pub(super) struct RowSecurityState {
    /// The items of FROM to which policies or row expiry apply.
    reads: Vec<reads::SecuredRead>,
    /// The place of the next SELECT that is bound.
    pub(super) next_select: reads::SelectPlace,
}

/// A use of a table to which policies apply, or whose rows expire.
#[derive(Clone)]
pub(crate) struct SecuredTable {
    table: Arc<Table>,
    /// The roles that applied where the table was named.
    scope: Scope,
    /// The policies for that role, whatever their command, sorted by name. `None` if they do not restrict it.
    policies: Option<Vec<Arc<Policy>>>,
    /// Set if the rows belong to Redis keys whose policies restrict that role.
    key_link: Option<KeyLink>,
    is_past: bool,
}

/// A condition that a row must satisfy, with the name of its policy if that is restrictive.
type Requirement = (Option<String>, Expr);

/// Returns whether policies restrict the text being bound in its use of a table.
pub(super) fn has_row_security(binder: &Binder<'_>, table: &Table) -> Result<bool, SqlError> {
    Ok(active_row_security(binder, table)?.is_some() || active_key_link(binder, table)?.is_some())
}

/// Refuses to empty a table of Redis members without their keys, if policies hide some of those keys.
pub(super) fn check_truncate_of_members(
    binder: &Binder<'_>,
    table: &Table,
    all: &[Arc<Table>],
) -> Result<(), SqlError> {
    match keys_of(binder.catalog, table).filter(|(keys, _)| all.iter().all(|own| own.oid != keys.oid)) {
        Some((keys, _)) if active_row_security(binder, keys)?.is_some() => {
            Err(insufficient_privilege(format!("permission denied for table {}", table.name))
                .detail("The policies of the table keys protect its rows.")
                .hint("Use DELETE."))
        }
        _ => Ok(()),
    }
}

fn active_key_link(binder: &Binder<'_>, table: &Table) -> Result<Option<KeyLink>, SqlError> {
    let Some((keys, link)) = keys_of(binder.catalog, table) else { return Ok(None) };
    Ok(active_row_security(binder, keys)?.map(|_| link))
}

/// Returns a table's row-level security if it restricts the text being bound. Raises 42501 if it does so while
/// `row_security` is off.
fn active_row_security<'a>(binder: &Binder<'a>, table: &Table) -> Result<Option<&'a RowSecurity>, SqlError> {
    let (catalog, who) = (binder.catalog, binder.policy_subject());
    let active = catalog.active_row_security(&binder.settings.shared, who, table.oid);
    let active = active.filter(|_| binder.view_edits.is_none());
    if active.is_none() || binder.settings.row_security {
        return Ok(active);
    }
    let message = format!("query would be affected by row-level security policy for table \"{}\"", table.name);
    let hint = "To disable the policy for the table's owner, use ALTER TABLE NO FORCE ROW LEVEL SECURITY.";
    let is_owner = catalog.owns(who, cairn_sql_catalog::comment::class::RELATION, table.oid);
    Err(if is_owner { insufficient_privilege(message).hint(hint) } else { insufficient_privilege(message) })
}

impl SecuredTable {
    /// Returns `None` if the text being bound sees all rows.
    pub(super) fn of(binder: &mut Binder<'_>, table: &Arc<Table>) -> Result<Option<Self>, SqlError> {
        if binder.settings.expiring_table == Some(table.oid) {
            return Ok(None);
        }
        let key_link = active_key_link(binder, table)?;
        binder.flags.has_policies |= key_link.is_some();
        let Some(security) = active_row_security(binder, table)? else {
            let expires = table.expiry_column().is_some() && binder.view_edits.is_none();
            return Ok((expires || key_link.is_some()).then(|| Self {
                table: table.clone(),
                scope: binder.access_scope(),
                policies: None,
                key_link,
                is_past: false,
            }));
        };
        let who = binder.policy_subject();
        let policies: Vec<_> = security.policies.iter().filter(|policy| policy.applies_to(who)).cloned().collect();
        let calls_routine = policies.iter().any(|policy| policy.called_routines().next().is_some());
        if calls_routine && security.past_routines_are_current == Some(false) {
            return Err(unsupported_in_past(table, "Its policies call functions, and a function has changed since."));
        }
        binder.flags.has_policies = true;
        let is_past = security.past_routines_are_current.is_some();
        Ok(Some(Self {
            table: table.clone(),
            scope: binder.access_scope(),
            policies: Some(policies),
            key_link,
            is_past,
        }))
    }

    /// Returns whether only expiry hides rows.
    fn only_expires(&self) -> bool {
        self.policies.is_none() && self.key_link.is_none()
    }

    /// Restricts a condition to the visible rows of `rel`. Only policies need a guard, which may prevent an index scan.
    fn restrict(&self, filter: Option<Expr>, visible: Expr, rel: RelId) -> Expr {
        let filter = filter.map(|filter| cell_expiry::add_index_conditions(&self.table, rel, filter));
        match self.only_expires() {
            false => restrict(filter, visible, rel),
            true => all_of(std::iter::once(visible).chain(filter).collect()),
        }
    }

    /// Binds what the policies for a command require of the row `rel`: one permissive policy, then each restrictive
    /// one. `is_new_row` selects WITH CHECK, which defaults to USING.
    fn requirements(
        &self,
        binder: &mut Binder<'_>,
        rel: RelId,
        command: PolicyCommand,
        is_new_row: bool,
    ) -> Result<Vec<Requirement>, SqlError> {
        let (mut permissive, mut restrictive) = (Vec::new(), Vec::new());
        if let Some(link) = self.key_link {
            restrictive.push((None, redis_members::bind_key_access(binder, self, link, rel, command)?));
        }
        let Some(policies) = &self.policies else { return Ok(restrictive) };
        for policy in policies.iter().filter(|policy| [PolicyCommand::All, command].contains(&policy.command)) {
            let Some(condition) = policy.check.as_ref().filter(|_| is_new_row).or(policy.using.as_ref()) else {
                continue;
            };
            let expr = self.bind(binder, rel, condition)?;
            match policy.permissive {
                true => permissive.push(expr),
                false => restrictive.push((Some(policy.name.clone()), expr)),
            }
        }
        let any = match permissive.len() {
            0 => return Ok(vec![(None, Expr::Const(Datum::Bool(false), Type::plain(TypeId::BOOL)))]),
            1 => permissive.remove(0),
            _ => Expr::Or(permissive),
        };
        Ok(std::iter::once((None, any)).chain(restrictive).collect())
    }

    /// Binds the condition under which all of these commands see an existing row.
    fn filter(&self, binder: &mut Binder<'_>, rel: RelId, commands: &[PolicyCommand]) -> Result<Expr, SqlError> {
        let mut all = Vec::from_iter(expiry::bind_not_expired(binder, &self.table, rel)?);
        for command in commands.iter().chain(self.scope.reads_for_update.then_some(&PolicyCommand::Update)) {
            for (_, expr) in self.requirements(binder, rel, *command, false)? {
                if !all.iter().any(|known| crate::walk::alike(known, &expr)) {
                    all.push(expr);
                }
            }
        }
        Ok(all_of(all))
    }

    fn bind(&self, binder: &mut Binder<'_>, rel: RelId, condition: &PolicyCondition) -> Result<Expr, SqlError> {
        let Some(scope) = self.scope.of_policy(self.table.oid, condition.has_subquery) else {
            let message = format!("infinite recursion detected in policy for relation \"{}\"", self.table.name);
            return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
        };
        let bound = binder.in_scope(scope, |binder| bind_stored_condition(binder, &self.table, rel, condition));
        let (expr, _) = bound.map_err(|error| match error.state() {
            SqlState::UNDEFINED_TABLE | SqlState::UNDEFINED_COLUMN if self.is_past => {
                unsupported_in_past(&self.table, "Its policies read a table or column that did not exist then.")
            }
            _ => error,
        })?;
        // The policy would read the past too, and so restore access that has been withdrawn.
        if self.is_past && expr.any(Expr::needs_query) && reads_tables(&expr) {
            return Err(unsupported_in_past(&self.table, "Its policies read tables or run statements."));
        }
        Ok(expr)
    }
}

fn reads_tables(expr: &Expr) -> bool {
    let runs_statements = |part: &Expr| part.needs_query() && !part.is_subquery();
    expr.any(|part| {
        let Some(subquery) = part.subquery() else { return runs_statements(part) };
        let mut found = subquery.query.any_expr(&mut |part| runs_statements(part));
        subquery.query.for_each_query(&mut |query| {
            found |= matches!(&query.body, crate::tree::Body::Select(select) if !select.from.is_empty());
        });
        found
    })
}

fn unsupported_in_past(table: &Table, why: &str) -> SqlError {
    SqlError::unsupported(format!("time travel on table \"{}\" under row-level security", table.name)).detail(why)
}

/// Binds a stored condition over the row `rel`. Also returns the position in the text of each reference to that row.
pub(super) fn bind_stored_condition(
    binder: &mut Binder<'_>,
    table: &Arc<Table>,
    rel: RelId,
    condition: &PolicyCondition,
) -> Result<(Expr, Vec<(usize, Pos)>), SqlError> {
    let syntax = cairn_sql_parser::grammar::parse_expression(&condition.text)?;
    let (reads, current) = (condition.reads(), unaliased_table_scope(binder, table, rel)?);
    let own = reads.first().ok_or_else(|| SqlError::internal("policy does not name its table"))?;
    let column = |(at, name): &(usize, Arc<str>)| {
        let now = current.columns.iter().find(|column| column.source == Some((table.oid, *at as i16 + 1)))?;
        Some(ScopeColumn { name: name.clone(), ..now.clone() })
    };
    let columns = own.columns.iter().filter_map(column).collect();
    let row = Some(current.columns.as_slice().into());
    let item = ScopeItem { name: Some(own.name.clone()), schema: Some(own.schema.clone()), columns, row, ..current };
    let source = std::mem::replace(&mut binder.source, condition.text.clone());
    let outer = (binder.view_bindings.replace(reads), binder.variables.take(), binder.conflict_rel.take());
    let bound = bind_policy_condition(binder, &syntax, item);
    (binder.view_bindings, binder.variables, binder.conflict_rel) = outer;
    binder.source = source;
    bound.map_err(cairn_sql_parser::position::strip)
}

/// Binds a condition with only its table in scope. Also returns the column and position of each reference to the table.
pub(super) fn bind_policy_condition(
    binder: &mut Binder<'_>,
    syntax: &cairn_sql_parser::ast::Expr,
    table: ScopeItem,
) -> Result<(Expr, Vec<(usize, Pos)>), SqlError> {
    binder.isolated(|binder| {
        binder.level().items = vec![table];
        let expr = binder.in_clause(Clause::Policy, |binder| bind_condition(binder, syntax, "POLICY"))?;
        Ok((expr, binder.level().uses.iter().map(|(_, column, pos)| (*column, *pos)).collect()))
    })
}
