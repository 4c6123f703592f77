//! The privileges that each kind of statement requires.
//!
//! [`bind_statement`](super::bind_statement) calls [`authorize`] before it binds anything. Every `match` on a statement
//! or a subcommand in this module is exhaustive, so a new command does not compile until its requirements are stated
//! here.
//!
//! Two kinds of requirements are named here and checked where the necessary information exists:
//! - Privileges on what a query reads, writes or calls depend on views and functions. See [`super::access`].
//! - Commands on roles, databases and parameters are checked against the current state each time they execute. See the
//!   `authorize` module of the session, which is exhaustive in the same way.
//!
//! A name that does not resolve passes these checks. Binding then reports it, or skips it for IF EXISTS.

#![deny(clippy::wildcard_enum_match_arm)]

mod ddl;
mod object;
mod publication;
mod targets;

use cairn_sql_catalog::acl::{Kind, Privileges};
use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::schema::{Oid, Relation};
use cairn_sql_types::{SqlError, SqlState};

use self::ddl::authorize_ddl;
use self::object::{lookup_relation, owns_database, require_create};
use super::Binder;
use super::access::{check_access, privilege_denied, relation_kind};
use cairn_sql_parser::ast::ddl::{Persistence, Utility};
use cairn_sql_parser::ast::{Body, ObjectName, Statement};

type Checked = Result<(), SqlError>;

/// Keeps a lookup's 42501 error, such as missing USAGE on a schema, and treats any other error as "not found".
fn ignore_not_found<T>(lookup: Result<T, SqlError>) -> Result<Option<T>, SqlError> {
    match lookup {
        Ok(found) => Ok(Some(found)),
        Err(error) if error.state() == SqlState::INSUFFICIENT_PRIVILEGE => Err(error),
        Err(_) => Ok(None),
    }
}

/// Fails with 42501 if the current user may not run the statement.
pub(super) fn authorize(binder: &mut Binder<'_>, statement: &Statement) -> Checked {
    match statement {
        Statement::Query(query) => {
            if let Body::Select(select) = &query.body
                && let Some((name, persistence)) = &select.into
            {
                return require_create(binder, name, *persistence == Persistence::Temporary);
            }
            Ok(())
        }
        // Checked during name resolution.
        Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_) | Statement::Merge(_) => Ok(()),
        Statement::Ddl(_) if binder.current_user().superuser => Ok(()),
        Statement::Ddl(ddl) => authorize_ddl(binder, ddl),
        Statement::Utility(utility) => authorize_utility(binder, utility),
    }
}

fn authorize_utility(binder: &mut Binder<'_>, utility: &Utility) -> Checked {
    match utility {
        Utility::LockTable { tables, wanted, .. } => {
            for name in tables {
                if let Some(relation) = lookup_relation(binder, name)? {
                    require_lock(binder, &relation, *wanted, &mut Vec::new())?;
                }
            }
            Ok(())
        }
        Utility::DeclareChanges { table, .. } => require_privilege(binder, table, Privileges::SELECT),
        Utility::Vacuum { tables, vacuum } => {
            tables.iter().try_for_each(|(name, _)| warn_unless_maintainer(binder, name, *vacuum))
        }
        // The table, the files and the query are checked during name resolution.
        Utility::Call(_) | Utility::Copy(_) | Utility::Declare { .. } => Ok(()),
        // The inner statement is authorized when it is bound.
        Utility::Explain { .. } | Utility::Prepare { .. } | Utility::Execute { .. } => Ok(()),
        // Checked by the session at execution.
        Utility::Plain(_) | Utility::CheckTable { .. } => Ok(()),
        // These affect only the session's own state.
        Utility::Fetch { .. }
        | Utility::Close(_)
        | Utility::Savepoint(_)
        | Utility::RollbackTo(_)
        | Utility::Release(_)
        | Utility::Deallocate(_)
        | Utility::Discard(_)
        | Utility::BeginInPast { .. }
        | Utility::Begin { .. } => Ok(()),
    }
}

fn require_privilege(binder: &Binder<'_>, name: &ObjectName, wanted: Privileges) -> Checked {
    lookup_relation(binder, name)?.map_or(Ok(()), |relation| check_access(binder, &relation, wanted))
}

/// LOCK TABLE requires any one of `wanted`. Locking a view also locks the relations that it reads.
fn require_lock(binder: &mut Binder<'_>, relation: &Relation, wanted: Privileges, views: &mut Vec<Oid>) -> Checked {
    let (_, name, oid) = relation.identity();
    if binder.catalog.held(binder.checked_role(), Kind::Relation, oid, wanted).0.is_empty() {
        return Err(privilege_denied(relation_kind(relation), &name));
    }
    let Relation::View(view) = relation else { return Ok(()) };
    if views.contains(&oid) {
        return Ok(());
    }
    views.push(oid);
    let catalog = binder.catalog;
    let reads = view.source.iter().flat_map(|source| source.reads.iter());
    for read in reads.filter_map(|read| catalog.relation_by_oid(read.oid)) {
        if matches!(read, Relation::Table(_) | Relation::View(_)) {
            binder.in_view(view, |binder| require_lock(binder, read, wanted, views))?;
        }
    }
    Ok(())
}

/// VACUUM and ANALYZE warn about another role's table instead of failing.
fn warn_unless_maintainer(binder: &mut Binder<'_>, name: &ObjectName, vacuum: bool) -> Checked {
    let Some(Relation::Table(table)) = lookup_relation(binder, name)? else { return Ok(()) };
    if !binder.catalog.owns(binder.current_user(), class::RELATION, table.oid) && !owns_database(binder) {
        let verb = if vacuum { "vacuum" } else { "analyze" };
        binder.warning(format!("skipping \"{}\" --- only table or database owner can {verb} it", table.name));
    }
    Ok(())
}
