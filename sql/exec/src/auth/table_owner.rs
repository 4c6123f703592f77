//! `cairn.run_as_owner`, which workers and tools turn on because they write the tables of all roles.
//!
//! A client's write then runs as the owner of its target, in a security-restricted operation. So do the triggers that
//! a statement fires, and the work of DDL on existing rows. Domain checks and immutable functions can already run while
//! a statement is bound and while its parameters are read, so those steps switch the role too.
//!
//! The statement's own text keeps the privileges of the session's user on relations and schemas. An owner therefore
//! cannot stop a worker with REVOKE or with forced row-level security. Routines do not inherit those privileges.

use cairn_sql_binder::tree::Statement;
use cairn_sql_binder::utility::{CopySource, Utility};
use cairn_sql_binder::{Binder, adds_expressions};
use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::role::Identity;
use cairn_sql_catalog::schema::{Relation, Table};
use cairn_sql_catalog::shared::Shared;
use cairn_sql_catalog::{Catalog, Oid, inheritance};
use cairn_sql_parser::{ParsedStatement, parse};
use cairn_sql_types::{SqlError, SqlState, TypeId};

use crate::auth::role_switch::{RestrictedScope, RoleSwitch, SwitchedRole};
use crate::backend::Backend;
use crate::core::activity::SessionActivity;
use crate::functions::facts::LazyFacts;
use crate::plan::prepared::Prepared;

/// Returns whether the setting is on, and no routine is running.
#[inline]
fn is_outside_routines(backend: &Backend) -> bool {
    backend.settings.decoded().runs_as_owner && backend.call_depth() == 0
}

/// Returns whether a write that starts now must run as the owner of its target.
#[inline]
pub fn applies(backend: &Backend) -> bool {
    is_outside_routines(backend) && backend.activity.switched.borrow().is_none()
}

/// Returns whether a statement has a target.
pub fn is_write(prepared: &Prepared) -> bool {
    prepared.statement().and_then(bound_target).is_some()
}

/// Returns whether a write can reach the expressions of another role, and so must take the general path on the catalog
/// shard. Its plan must be current.
#[inline]
pub fn needs_scope(backend: &Backend, prepared: &Prepared) -> bool {
    applies(backend) && is_write(prepared) && {
        let user = backend.session_identity().identity.role;
        let is_own = owner_of_statement(backend, prepared).is_ok_and(|owner| owner.is_none_or(|owner| owner == user));
        !is_own || !prepared.foreign_key_tables(|| backend.catalog()).is_empty()
    }
}

/// Begins the operation of a write. Its plan must be current.
pub fn enter_write(backend: &Backend, prepared: &Prepared) -> Result<Option<Box<RestrictedScope>>, SqlError> {
    // The scope exists even without a switch, because a referential action can reach the code of another role.
    let enter = |owner: Oid| Box::new(RestrictedScope::new(backend, switch_to(backend, owner)));
    Ok(owner_of_statement(backend, prepared)?.map(enter))
}

/// Begins the operation for a table's triggers or deferred checks, or for the work of DDL on its rows.
#[inline]
pub fn enter_table(backend: &Backend, table: &Table) -> Option<RestrictedScope> {
    if !is_outside_routines(backend) {
        return None;
    }
    let switch = switch_to(backend, backend.catalog().action_role(table)?)?;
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
        let target = named_target(backend, catalog, statement)?;
        Ok(Self::enter(backend, common_owner(backend, catalog, target.as_slice())?))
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
            targets.extend(named_target(backend, &catalog, &statement)?);
        }
        targets.extend(prepared.statement().and_then(bound_target));
        common_owner(backend, &catalog, &targets)
    };
    prepared.attachment(|| StatementOwner(find())).0.clone()
}

fn bound_target(statement: &Statement) -> Option<Oid> {
    let Statement::Utility(utility) = statement else { return statement.target().map(|table| table.oid) };
    let Utility::Copy(copy) = &**utility else { return None };
    let CopySource::Table(table, _) = &copy.source else { return None };
    copy.from.then_some(table.oid)
}

fn named_target(backend: &Backend, catalog: &Catalog, statement: &ParsedStatement) -> Result<Option<Oid>, SqlError> {
    let settings = backend.bind_settings();
    backend.with_fold_context(|context| Ok(Binder::new(catalog, &settings, context, Vec::new()).target_of(statement)))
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
        SqlError::unsupported(format!("writing \"{name}\" as its owner, with expressions of another role"))
            .hint("Give its partitions, child tables or base table the same owner, or write to them directly.")
    })
}
