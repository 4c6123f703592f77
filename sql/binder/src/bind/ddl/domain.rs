//! Domain constraints and defaults: the clauses of CREATE DOMAIN and the subcommands of ALTER DOMAIN.

use std::sync::Arc;

use cairn_sql_catalog::schema::Oid;
use cairn_sql_types::user::{Domain, DomainCheck, UserType};
use cairn_sql_types::{SqlError, SqlState, Type, TypeId};

use super::choose_name::{UsedNames, choose_constraint_name};
use super::column_options::collation_for_type;
use super::columns::bind_default_definition;
use super::user_types::plain_domain;
use crate::bind::Binder;
use crate::bind::defaults::bind_check_condition;
use crate::bind::namespace::creation_schema;
use crate::bind::scope::{ScopeColumn, ScopeItem};
use crate::bind::types::{base_type, get_user_type, resolve_type};
use crate::tree::Expr;
use cairn_sql_parser::ast::ddl::{Constraint, ConstraintKind};
use cairn_sql_parser::ast::user_types::{AlterType, CreateDomain};
use cairn_sql_parser::ast::{self, Name};

pub(super) fn bind_domain(binder: &mut Binder<'_>, syntax: &CreateDomain) -> Result<Domain, SqlError> {
    let declared = resolve_type(binder, &syntax.ty).map_err(cairn_sql_parser::position::strip)?;
    let (base, parent) = base_type(binder, declared)?;
    if matches!(base.id, TypeId::RECORD | TypeId::VOID | TypeId::UNKNOWN) {
        let message = format!("\"{}\" is not a valid base type for a domain", syntax.ty.name.display());
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
    }
    let collation = match &syntax.collation {
        Some(collation) => collation_for_type(binder, &collation.parts, base.id)?,
        None => binder.catalog.annotated_type(base, parent, None).said.collation.oid().unwrap_or(0),
    };
    let mut domain = plain_domain(base, parent);
    domain.collation = collation;
    // The default of the parent domain is copied. Its constraints are not; they apply through `parent`.
    if let Some(parent) = parent.filter(|parent| parent.element().is_none()) {
        domain.default = get_user_type(binder, parent)?.domain().and_then(|parent| parent.default.clone());
    }
    let (schema, name) = (creation_schema(binder, &syntax.name)?, syntax.name.last());
    let (mut null, mut has_default) = (None, false);
    for constraint in &syntax.constraints {
        let refuse = |message: &str| Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        match &constraint.kind {
            ConstraintKind::NotNull | ConstraintKind::Null => {
                let allows = matches!(constraint.kind, ConstraintKind::Null);
                if null.is_some_and(|null| null != allows) {
                    return refuse("conflicting NULL/NOT NULL constraints");
                }
                null = Some(allows);
            }
            ConstraintKind::Default(value) => {
                if std::mem::replace(&mut has_default, true) {
                    return refuse("multiple default expressions");
                }
                domain.default = domain_default_text(binder, value, base, name)?;
            }
            ConstraintKind::Check(_) if constraint.attributes.no_inherit => {
                let message = "check constraints for domains cannot be marked NO INHERIT";
                return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
            }
            ConstraintKind::Check(_) => add_check(binder, schema, name, &mut domain, constraint)?,
            ConstraintKind::PrimaryKey(_) => return refuse("primary key constraints not possible for domains"),
            ConstraintKind::Unique(_) => return refuse("unique constraints not possible for domains"),
            ConstraintKind::Foreign(_) => return refuse("foreign key constraints not possible for domains"),
            _ => return refuse("identity columns are not possible for domains"),
        }
    }
    domain.not_null = null == Some(false);
    Ok(domain)
}

fn domain_default_text(
    binder: &mut Binder<'_>,
    value: &ast::Expr,
    base: Type,
    name: &str,
) -> Result<Option<Arc<str>>, SqlError> {
    let (text, _) = bind_default_definition(binder, value, base, name).map_err(cairn_sql_parser::position::strip)?;
    Ok(text.map(Arc::from))
}

fn add_check(
    binder: &mut Binder<'_>,
    schema: Oid,
    name: &str,
    domain: &mut Domain,
    constraint: &Constraint,
) -> Result<(), SqlError> {
    let ConstraintKind::Check(condition) = &constraint.kind else { return Ok(()) };
    let mut used_names = UsedNames {
        constraints: domain.checks.iter().map(|check| check.name.to_string()).collect(),
        ..UsedNames::default()
    };
    let own = match &constraint.name {
        Some(own) if used_names.constraints.iter().any(|known| **known == *own.text) => {
            let message = format!("constraint \"{}\" for domain \"{name}\" already exists", own.text);
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
        }
        Some(own) => own.text.to_string(),
        None => choose_constraint_name(binder, schema, (name, ""), "check", &mut used_names),
    };
    let expr = binder.without_folding(|binder| {
        bind_value_condition(binder, condition, Expr::Element(checked_type(binder, domain)))
    })?;
    // A dump creates a domain before the functions that its functions call.
    if binder.settings.check_bodies {
        crate::bind::routine::check_synchronous(binder, &expr, "a domain constraint")?;
    }
    if expr.any(|part| {
        matches!(
            part,
            Expr::Scalar(..) | Expr::ArraySubquery(..) | Expr::Exists { .. } | Expr::QuantifiedSubquery { .. }
        )
    }) {
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "cannot use subquery in check constraint"));
    }
    let text = binder.deparse(&expr, &|_, _| None)?;
    domain.checks.push(DomainCheck {
        oid: 0,
        name: own.into(),
        expression: text.into(),
        not_valid: constraint.attributes.not_valid,
    });
    Ok(())
}

/// Returns the type of VALUE. As in PostgreSQL, it has the collation of the underlying type, not that of the domain.
fn checked_type(binder: &Binder<'_>, domain: &Domain) -> cairn_sql_types::Type {
    binder.catalog.annotated_type(domain.base, domain.parent, None).of_domain(None)
}

/// Binds a condition in which VALUE refers to `value`.
pub(super) fn bind_value_condition(
    binder: &mut Binder<'_>,
    condition: &ast::Expr,
    value: Expr,
) -> Result<Expr, SqlError> {
    let column = ScopeColumn { name: "value".into(), expr: value, source: None };
    let scope = ScopeItem {
        name: None,
        schema: None,
        original: None,
        columns: vec![column],
        qualified: false,
        unqualified: true,
        rel: None,
        table: None,
        row: None,
        scalar_function: false,
        nullable: false,
    };
    bind_check_condition(binder, condition, scope).map_err(cairn_sql_parser::position::strip)
}

impl Binder<'_> {
    /// Binds a domain's stored CHECK constraint as a condition on `$1`, which has the domain's base type.
    pub fn domain_check(&mut self, domain: &Domain, check: &DomainCheck) -> Result<Expr, SqlError> {
        let syntax = cairn_sql_parser::grammar::parse_expression(&check.expression)?;
        self.in_stored_expression(|binder| {
            bind_value_condition(binder, &syntax, Expr::Param(0, checked_type(binder, domain)))
        })
    }
}

/// Applies an ALTER DOMAIN subcommand. Returns whether existing values must be validated.
pub(super) fn alter_domain(
    binder: &mut Binder<'_>,
    schema: Oid,
    name: &str,
    domain: &mut Domain,
    action: &AlterType,
) -> Result<bool, SqlError> {
    let position = |domain: &Domain, own: &Name| domain.checks.iter().position(|check| *check.name == *own.text);
    match action {
        AlterType::SetDefault(None) => domain.default = None,
        AlterType::SetDefault(Some(value)) => domain.default = domain_default_text(binder, value, domain.base, name)?,
        AlterType::SetNotNull(not_null) => {
            let before = std::mem::replace(&mut domain.not_null, *not_null);
            return Ok(*not_null && !before);
        }
        AlterType::AddConstraint(constraint) => {
            add_check(binder, schema, name, domain, constraint)?;
            return Ok(!constraint.attributes.not_valid);
        }
        AlterType::DropConstraint { name: own, if_exists } => match position(domain, own) {
            Some(at) => {
                domain.checks.remove(at);
            }
            None if *if_exists => {
                binder.notice(format!("{}, skipping", undefined_constraint(own, name).fields().message))
            }
            None => return Err(undefined_constraint(own, name)),
        },
        AlterType::RenameConstraint { from, to } => {
            let at = position(domain, from).ok_or_else(|| {
                let message = format!("constraint \"{}\" for domain {name} does not exist", from.text);
                SqlError::new(SqlState::UNDEFINED_OBJECT, message)
            })?;
            if position(domain, to).is_some() {
                let message = format!("constraint \"{}\" for domain {name} already exists", to.text);
                return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
            }
            domain.checks[at].name = Arc::from(&*to.text);
        }
        AlterType::ValidateConstraint(own) => {
            let at = position(domain, own).ok_or_else(|| undefined_constraint(own, name))?;
            return Ok(std::mem::replace(&mut domain.checks[at].not_valid, false));
        }
        _ => {}
    }
    Ok(false)
}

fn undefined_constraint(constraint: &Name, domain: &str) -> SqlError {
    let message = format!("constraint \"{}\" of domain \"{domain}\" does not exist", constraint.text);
    SqlError::new(SqlState::UNDEFINED_OBJECT, message)
}

/// Returns a domain and the domains that it is based on, starting with the one closest to the base type.
pub fn rules_of(catalog: &cairn_sql_catalog::Catalog, domain: TypeId) -> Vec<Arc<UserType>> {
    let mut rules = Vec::new();
    let mut next = Some(domain);
    while let Some(found) = next.filter(|ty| ty.element().is_none()).and_then(|ty| catalog.user_type(ty)) {
        next = found.domain().and_then(|domain| domain.parent);
        rules.push(found);
    }
    rules.reverse();
    rules
}
