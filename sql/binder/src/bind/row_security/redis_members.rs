//! The condition that hides the members of a Redis key from a role to which the policies of `keys` deny that key.
//!
//! A row without a key passes, because a command may write a key's members before it creates the key, and deletes them
//! after the key.

use std::sync::Arc;

use cairn_sql_catalog::policy::PolicyCommand;
use cairn_sql_catalog::redis_keyspace::KeyLink;
use cairn_sql_parser::grammar::parse_expression;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};

use super::{SecuredTable, bind_policy_condition};
use crate::bind::Binder;
use crate::bind::access::Scope;
use crate::bind::defaults::unaliased_table_scope;
use crate::tree::{Expr, RelId};

const EQUALS: &str = "OPERATOR(pg_catalog.=)";

/// Binds the condition under which a command may use the row `rel`. Every write needs the key's policies for UPDATE, as
/// the lock of a Redis command does.
pub(super) fn bind_key_access(
    binder: &mut Binder<'_>,
    secured: &SecuredTable,
    link: KeyLink,
    rel: RelId,
    command: PolicyCommand,
) -> Result<Expr, SqlError> {
    let table = &secured.table;
    let schema = quote_ident(binder.catalog.schema_by_oid(table.schema).map_or("", |schema| &schema.name));
    let row = quote_ident(&table.name);
    let key_with = |condition: &str| format!("EXISTS (SELECT FROM {schema}.keys k WHERE {condition})");
    let (allowed, orphaned) = match (link, command) {
        (KeyLink::Name, _) => {
            let exists = key_with(&format!("k.key {EQUALS} {row}.key"));
            (exists.clone(), format!("NOT {exists}"))
        }
        // A new node changes no member, and only maintenance reads the list of deleted collections.
        (KeyLink::Collection, PolicyCommand::Insert) => return Ok(constant(true)),
        (KeyLink::DeletedCollection, PolicyCommand::Select | PolicyCommand::Update | PolicyCommand::Delete) => {
            return Ok(constant(false));
        }
        (KeyLink::Collection | KeyLink::DeletedCollection, _) => {
            // The analytics executor would run every subquery, even if the first one decides.
            binder.flags.on_core |= table.clusters.is_empty();
            let owns = format!("pg_catalog.substr(k.overflow, 1, 8) {EQUALS} pg_catalog.int8send({row}.collection)");
            // Only a key that has been renamed needs the second, slow search.
            let (by_name, any) = (key_with(&format!("k.key {EQUALS} {row}.origin AND {owns}")), key_with(&owns));
            let is_deleted = format!(
                "EXISTS (SELECT FROM {schema}.garbage g
                    WHERE g.origin {EQUALS} {row}.origin AND g.collection {EQUALS} {row}.collection)"
            );
            (format!("CASE WHEN {by_name} THEN true ELSE {any} END"), format!("NOT {is_deleted} AND NOT {any}"))
        }
    };
    let scope = secured.scope.of_policy(table.oid, true).ok_or_else(|| {
        let message = format!("infinite recursion detected in policy for relation \"{}\"", table.name);
        SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message)
    })?;
    let subject = binder.in_scope(scope.clone(), |binder| binder.policy_subject().clone());
    let restricted = scope.without_privilege_checks(Some(subject), command != PolicyCommand::Select);
    let allowed = bind_text(binder, secured, rel, restricted, &allowed)?;
    let orphaned = bind_text(binder, secured, rel, scope.without_privilege_checks(None, false), &orphaned)?;
    let ty = Type::plain(TypeId::BOOL);
    Ok(Expr::Case { ty, branches: vec![(allowed, constant(true))], otherwise: Box::new(orphaned) })
}

fn constant(value: bool) -> Expr {
    Expr::Const(Datum::Bool(value), Type::plain(TypeId::BOOL))
}

fn bind_text(
    binder: &mut Binder<'_>,
    secured: &SecuredTable,
    rel: RelId,
    scope: Scope,
    text: &str,
) -> Result<Expr, SqlError> {
    let (syntax, row) = (parse_expression(text)?, unaliased_table_scope(binder, &secured.table, rel)?);
    let source = std::mem::replace(&mut binder.source, Arc::from(text));
    let outer = (source, binder.view_bindings.take(), binder.variables.take(), binder.conflict_rel.take());
    let bound = binder.in_scope(scope, |binder| bind_policy_condition(binder, &syntax, row));
    (binder.source, binder.view_bindings, binder.variables, binder.conflict_rel) = outer;
    Ok(bound.map_err(cairn_sql_parser::position::strip)?.0)
}
