//! `cairn.run_as_owner`, which workers and tools turn on because they write the tables of all roles.
//!
//! Each write then runs as the owner of its targets, in a security-restricted operation. So do the triggers that
//! a statement fires, and the work of DDL on existing rows. Domain checks and immutable functions can already run while
//! a statement is bound and while its parameters are read, so those steps switch the role too.
//!
//! The statement's own text keeps the privileges of the session's user on relations and schemas. An owner therefore
//! cannot stop a worker with REVOKE or with forced row-level security. Routines do not inherit those privileges.
//!
//! `cairn.restricted` is for workers that have a session of the owner. It restricts each statement, and keeps the role.
//! Row expiry also runs the triggers of other tables as their owners.

use cairn_sql_binder::ddl::Ddl;
use cairn_sql_binder::remote::interleaved::parts;
use cairn_sql_binder::tree::{Query, Statement};
use cairn_sql_binder::utility::{CopySource, Utility};
use cairn_sql_binder::{Binder, adds_expressions};
use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::role::Identity;
use cairn_sql_catalog::schema::{Relation, Table};
use cairn_sql_catalog::shared::Shared;
use cairn_sql_catalog::{Catalog, Oid, inheritance};
use cairn_sql_parser::{ParsedStatement, parse};
use cairn_sql_types::{SqlError, SqlState, TypeId};

use crate::auth::role_switch::{RestrictedScope, RoleSwitch, SwitchedRole, is_restricted};
use crate::backend::Backend;
use crate::core::activity::SessionActivity;
use crate::functions::facts::LazyFacts;
use crate::plan::prepared::Prepared;

/// Returns whether a write that starts now must run as the owner of its target. The parts of a statement that already
/// runs as an owner need no further switch, but the statements of the routines that it calls do.
#[inline]
pub fn applies(backend: &Backend) -> bool {
    backend.settings.decoded().runs_as_owner
        && backend.activity.switched.borrow().as_ref().is_none_or(|switched| switched.caller.is_none())
}

/// Returns whether a statement has a target.
pub fn is_write(prepared: &Prepared) -> bool {
    prepared.statement().is_some_and(|statement| !bound_targets(statement).is_empty())
}

/// Returns whether `cairn.restricted` applies to a statement.
#[inline]
fn needs_restriction(backend: &Backend, prepared: &Prepared) -> bool {
    backend.settings.decoded().restricted
        && !is_restricted(&backend.activity)
        && !matches!(prepared.statement(), None | Some(Statement::Utility(_)))
}

/// Begins the operation of a statement under `cairn.restricted`.
#[doc(hidden)]
#[inline]
pub fn enter_restricted(backend: &Backend, prepared: &Prepared) -> Option<Box<RestrictedScope>> {
    needs_restriction(backend, prepared)
        .then(|| Box::new(RestrictedScope::enter(backend, backend.session_identity().identity.role)))
}

/// Returns whether a write can reach the expressions of another role, and so must take the general path on the catalog
/// shard. Its plan must be current.
#[inline]
pub fn needs_scope(backend: &Backend, prepared: &Prepared) -> bool {
    needs_restriction(backend, prepared)
        || applies(backend) && is_write(prepared) && {
            let user = backend.session_identity().identity.role;
            let is_own =
                owner_of_statement(backend, prepared).is_ok_and(|owner| owner.is_none_or(|owner| owner == user));
            !is_own || !prepared.foreign_key_tables(|| backend.catalog()).is_empty()
        }
}

/// Begins the operation of a write. Its plan must be current.
pub fn enter_write(backend: &Backend, prepared: &Prepared) -> Result<Option<Box<RestrictedScope>>, SqlError> {
    let Some(owner) = owner_of_statement(backend, prepared)? else { return Ok(None) };
    let switch = switch_to(backend, owner);
    if prepared.statement().is_some_and(creates_table) {
        // The new table would belong to that owner.
        let refusal =
            SqlError::unsupported("CREATE TABLE AS with a write to another role's table under cairn.run_as_owner");
        return if switch.is_some() { Err(refusal.hint("Create the table first, and use INSERT.")) } else { Ok(None) };
    }
    // The scope exists even without a switch, because a referential action can reach the code of another role.
    Ok(Some(Box::new(RestrictedScope::new(backend, switch))))
}

/// Begins the operation for a table's triggers or deferred checks, or for the work of DDL on its rows.
#[inline]
pub fn enter_table(backend: &Backend, table: &Table) -> Option<RestrictedScope> {
    let is_expiry = backend.expiring_table.is_some();
    if !(backend.settings.decoded().runs_as_owner || is_expiry) {
        return None;
    }
    let (owner, user) = (backend.catalog().action_role(table)?, backend.session_identity().identity);
    // Expiry has the session of one owner, and its referential actions reach the triggers of others.
    let may_switch = is_expiry && owner != user.role || may_switch(&backend.shared_catalog(), &user, owner);
    let switch = may_switch.then(|| RoleSwitch::for_table_owner(backend, owner, user))?;
    Some(RestrictedScope::new(backend, Some(switch)))
}

/// The role switch of a step that precedes execution. The `set_config` calls of that step have no effect.
#[must_use = "the switch ends when this is dropped"]
pub struct InputScope<'a> {
    backend: &'a Backend,
    _switch: RoleSwitch,
}

impl<'a> InputScope<'a> {
    /// For reading the parameter values of a statement.
    #[inline]
    pub fn for_parameters(backend: &'a Backend, prepared: &Prepared) -> Result<Option<Self>, SqlError> {
        if applies(backend) { Ok(Self::enter(backend, owner_of_statement(backend, prepared)?)) } else { Ok(None) }
    }

    /// For binding a statement.
    pub(crate) fn for_binding(
        backend: &'a Backend,
        catalog: &Catalog,
        statement: &ParsedStatement,
    ) -> Result<Option<Self>, SqlError> {
        if !applies(backend) {
            return Ok(None);
        }
        let targets = named_targets(backend, catalog, statement)?;
        Ok(Self::enter(backend, common_owner(backend, catalog, &targets)?))
    }

    fn enter(backend: &'a Backend, owner: Option<Oid>) -> Option<Self> {
        Some(Self { backend, _switch: switch_to(backend, owner?)? })
    }
}

impl Drop for InputScope<'_> {
    fn drop(&mut self) {
        self.backend.statement.set_config.take();
    }
}

/// The role switch for a constant that no table's owner answers for, such as one in a restored view. The checks of its
/// domain run as the domain's owner.
pub(crate) struct DomainSwitch<'a>(&'a SessionActivity);

impl<'a> DomainSwitch<'a> {
    pub(crate) fn enter(facts: &LazyFacts<'a>, catalog: &Catalog, domain: TypeId) -> Option<Self> {
        if !facts.settings().decoded().runs_as_owner || facts.activity.switched.borrow().is_some() {
            return None;
        }
        let role = catalog.owner(class::TYPE, Oid(domain.element().unwrap_or(domain).0));
        let known = facts.get();
        let name = known.role_name(role).filter(|_| may_switch(&known.shared, &known.identity, role))?;
        facts.activity.switched.replace(Some(SwitchedRole { role, name, restricted: true, caller: None }));
        Some(Self(facts.activity))
    }
}

impl Drop for DomainSwitch<'_> {
    fn drop(&mut self) {
        self.0.switched.take();
    }
}

/// Returns the user whose privileges on relations a statement keeps while it runs as a table's owner.
pub(crate) fn caller(backend: &Backend) -> Option<Identity> {
    backend.activity.switched.borrow().as_ref()?.caller.clone().filter(|_| !backend.binds_as_owner)
}

/// Any role may turn the setting on, so a switch happens only if it gains no privileges.
fn may_switch(shared: &Shared, user: &Identity, owner: Oid) -> bool {
    user.role != owner && (user.superuser || user.has(owner) && !shared.is_superuser(owner))
}

fn switch_to(backend: &Backend, owner: Oid) -> Option<RoleSwitch> {
    let user = backend.session_identity().identity;
    may_switch(&backend.shared_catalog(), &user, owner).then(|| RoleSwitch::for_table_owner(backend, owner, user))
}

/// The result of [`owner_of_statement`]. It depends only on what the plan's version covers.
struct StatementOwner(Result<Option<Oid>, SqlError>);

fn owner_of_statement(backend: &Backend, prepared: &Prepared) -> Result<Option<Oid>, SqlError> {
    let find = || {
        let (catalog, mut targets) = (backend.catalog(), Vec::new());
        if prepared.bound.as_ref().is_some_and(|bound| bound.flags.through_view) {
            let Some(statement) = parse(prepared.text_as_bound())?.pop() else { return Ok(None) };
            targets.extend(named_targets(backend, &catalog, &statement)?);
        }
        targets.extend(prepared.statement().into_iter().flat_map(bound_targets));
        common_owner(backend, &catalog, &targets)
    };
    prepared.attachment(|| StatementOwner(find())).0.clone()
}

/// Returns the tables that a statement and its WITH items write.
fn bound_targets(statement: &Statement) -> Vec<Oid> {
    let of_query = |query: &Query| -> Vec<Oid> {
        query.with.iter().filter_map(|item| item.write.as_deref()).flat_map(bound_targets).collect()
    };
    match statement {
        Statement::Utility(utility) => match &**utility {
            Utility::Copy(copy) => match &copy.source {
                CopySource::Table(table, _) => Vec::from_iter(copy.from.then_some(table.oid)),
                CopySource::Query(query) => of_query(query),
            },
            Utility::Explain { statement, .. } => bound_targets(statement),
            _ => Vec::new(),
        },
        Statement::Ddl(ddl) => match &**ddl {
            Ddl::CreateTableAs { query: Some(query), .. } => of_query(query),
            _ => Vec::new(),
        },
        _ => parts(statement).filter_map(Statement::target).map(|table| table.oid).collect(),
    }
}

/// Returns whether a statement with targets is CREATE TABLE AS.
fn creates_table(statement: &Statement) -> bool {
    match statement {
        Statement::Utility(utility) => {
            matches!(&**utility, Utility::Explain { statement, .. } if creates_table(statement))
        }
        _ => matches!(statement, Statement::Ddl(_)),
    }
}

fn named_targets(backend: &Backend, catalog: &Catalog, statement: &ParsedStatement) -> Result<Vec<Oid>, SqlError> {
    let settings = backend.bind_settings();
    backend.with_fold_context(|context| Ok(Binder::new(catalog, &settings, context, Vec::new()).targets_of(statement)))
}

/// Returns the role for a write to these relations and their descendants. A statement has one current user, so among
/// several owners of expressions it is the one whose privileges all the others have.
fn common_owner(backend: &Backend, catalog: &Catalog, targets: &[Oid]) -> Result<Option<Oid>, SqlError> {
    let (mut owners, mut first_name) = (Vec::new(), None);
    for target in targets {
        let dropped = || SqlError::new(SqlState::UNDEFINED_TABLE, "the target of the statement has been dropped");
        let relation = catalog.relation_by_oid(*target).ok_or_else(dropped)?;
        let (schema, name, _) = relation.identity();
        if schema.is_temporary_schema() {
            continue;
        }
        first_name.get_or_insert(name);
        owners.push(catalog.owner(class::RELATION, *target));
        if let Relation::Table(table) = relation {
            let descendants = catalog.descendants(table).into_iter().chain(inheritance::descendants(catalog, *target));
            for descendant in descendants {
                if let Some(owner) = catalog.action_role(descendant).filter(|owner| !owners.contains(owner))
                    && adds_expressions(descendant, table)
                {
                    owners.push(owner);
                }
            }
        }
    }
    let (Some(name), shared) = (first_name, backend.shared_catalog()) else { return Ok(None) };
    let is_common = |role: &Oid| owners.iter().all(|other| shared.identity(*other, backend.database.oid).has(*role));
    owners.iter().copied().find(is_common).map(Some).ok_or_else(|| {
        SqlError::unsupported(format!("writing \"{name}\" as its owner, with expressions of another role")).hint(
            "Give the tables that the statement writes the same owner, or write each with a statement of its own.",
        )
    })
}
