//! CREATE POLICY and ALTER POLICY, and the text that displays a policy's conditions.

use std::sync::Arc;

use cairn_sql_catalog::policy::{Policy, PolicyCommand, PolicyCondition};
use cairn_sql_catalog::schema::{Oid, Relation, Table, ViewSource};
use cairn_sql_parser::ast::ddl::Span;
use cairn_sql_parser::ast::policy::{PolicyAction, PolicyStatement, RowSecuritySwitch};
use cairn_sql_parser::ast::{self, Name, ObjectName};
use cairn_sql_parser::lexer::token::{Pos, TokenKind};
use cairn_sql_parser::position::strip;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::{SqlError, SqlState};

use super::grant::resolve_grantee;
use crate::bind::Binder;
use crate::bind::defaults::unaliased_table_scope;
use crate::bind::from::view::record_view_dependency;
use crate::bind::namespace::{resolve_table, wrong_relation_kind};
use crate::bind::row_security::{bind_policy_condition, bind_stored_condition};
use crate::bind::stored_text::apply_rewrites;
use crate::ddl::{AlterTable, Ddl, PolicyChange};
use crate::tree::{Expr, RelId};

pub(super) fn bind_policy(binder: &mut Binder<'_>, syntax: &PolicyStatement) -> Result<Ddl, SqlError> {
    let table = policy_table(binder, &syntax.table)?;
    let catalog = binder.catalog;
    let check_name_free = |name: &Name| match catalog.policy_named(table.oid, &name.text) {
        None => Ok(name.text.to_string()),
        Some(_) => {
            let message = format!("policy \"{}\" for table \"{}\" already exists", name.text, table.name);
            Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message))
        }
    };
    let existing = || {
        let message = format!("policy \"{}\" for table \"{}\" does not exist", syntax.name.text, table.name);
        let found = catalog.policy_named(table.oid, &syntax.name.text);
        found.map(|policy| Policy::clone(policy)).ok_or_else(|| SqlError::new(SqlState::UNDEFINED_OBJECT, message))
    };
    let mut policy = match &syntax.action {
        &PolicyAction::Create { permissive, command } => {
            let name = check_name_free(&syntax.name)?;
            Policy { oid: 0, name, command, permissive, roles: vec![0], using: None, check: None }
        }
        PolicyAction::Alter => existing()?,
        PolicyAction::Rename(to) => Policy { name: check_name_free(to)?, ..existing()? },
    };
    let is_new = policy.oid == 0;
    let refused = match policy.command {
        PolicyCommand::Select | PolicyCommand::Delete if syntax.check.is_some() => Some(match is_new {
            true => "WITH CHECK cannot be applied to SELECT or DELETE",
            false => "only USING expression allowed for SELECT, DELETE",
        }),
        PolicyCommand::Insert if syntax.using.is_some() => Some("only WITH CHECK expression allowed for INSERT"),
        _ => None,
    };
    if let Some(message) = refused {
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
    }
    if !syntax.roles.is_empty() {
        policy.roles = policy_roles(binder, &syntax.roles)?;
    }
    for (stored, written) in [(&mut policy.using, &syntax.using), (&mut policy.check, &syntax.check)] {
        if let Some((condition, text)) = written {
            *stored = Some(define_condition(binder, &table, condition, *text).map_err(strip)?);
        }
    }
    let (before, tag) = if is_new { (None, "CREATE POLICY") } else { (Some(Oid(policy.oid)), "ALTER POLICY") };
    binder.record_table_use(table.oid, true);
    Ok(Ddl::Policy(PolicyChange { table, before, after: Some(policy), tag }))
}

fn policy_table(binder: &Binder<'_>, name: &ObjectName) -> Result<Arc<Table>, SqlError> {
    let table = resolve_table(binder, name).map_err(strip)?;
    if table.materialized().is_some() {
        return Err(wrong_relation_kind("table", name));
    }
    check_supports_row_security(&table).map(|()| table)
}

/// Binds a subcommand of ALTER TABLE that ends in ROW LEVEL SECURITY.
pub(super) fn switch_row_security(table: &Table, switch: RowSecuritySwitch) -> Result<AlterTable, SqlError> {
    let is_on = matches!(switch, RowSecuritySwitch::Enable | RowSecuritySwitch::Force);
    if is_on {
        check_supports_row_security(table)?;
    }
    Ok(match switch {
        RowSecuritySwitch::Enable | RowSecuritySwitch::Disable => AlterTable::EnableRowSecurity(is_on),
        RowSecuritySwitch::Force | RowSecuritySwitch::NoForce => AlterTable::ForceRowSecurity(is_on),
    })
}

/// Raises 0A000 for a table that cannot have row-level security.
fn check_supports_row_security(table: &Table) -> Result<(), SqlError> {
    match table.is_temporary() {
        true => Err(SqlError::unsupported("row-level security on a temporary table")),
        false => Ok(()),
    }
}

fn policy_roles(binder: &mut Binder<'_>, names: &[Name]) -> Result<Vec<u32>, SqlError> {
    let roles = names.iter().map(|name| Ok(resolve_grantee(binder, name)?.0)).collect::<Result<Vec<_>, SqlError>>()?;
    if roles.len() > 1 && roles.contains(&0) {
        binder.warning("ignoring specified roles other than PUBLIC");
        return Ok(vec![0]);
    }
    Ok(roles)
}

/// Validates a condition and returns its stored form.
fn define_condition(
    binder: &mut Binder<'_>,
    table: &Arc<Table>,
    syntax: &ast::Expr,
    text: Span,
) -> Result<PolicyCondition, SqlError> {
    let (params, rel) = (binder.params.count(), binder.new_rel());
    let item = unaliased_table_scope(binder, table, rel)?;
    record_view_dependency(binder, &Relation::Table(table.clone()), &item.schema.clone().unwrap_or_default());
    binder.view_edits = Some(Vec::new());
    let bound = bind_policy_condition(binder, syntax, item);
    let (rewrites, reads) = (binder.view_edits.take().unwrap_or_default(), std::mem::take(&mut binder.view_reads));
    let (expr, references) = bound?;
    if binder.params.count() > params {
        return Err(SqlError::new(SqlState::UNDEFINED_PARAMETER, "there is no parameter $1"));
    }
    let is_temporary =
        |oid| binder.catalog.relation_by_oid(oid).is_some_and(|own| own.identity().0.is_temporary_schema());
    if reads.iter().any(|read| is_temporary(read.oid)) {
        return Err(SqlError::unsupported("a policy that reads a temporary relation"));
    }
    let mut columns: Vec<usize> = references.iter().map(|(column, _)| *column).collect();
    columns.retain(|column| *column < table.columns.len());
    if columns.len() < references.len() {
        return Err(SqlError::unsupported("a system column of this table in a policy"));
    }
    columns.sort_unstable();
    columns.dedup();
    let text = apply_rewrites(&binder.source, text, rewrites);
    let source = ViewSource { text: without_outer_parentheses(&text)?.into(), reads: reads.into() };
    let mut condition = PolicyCondition::new(&source, columns, expr.any(Expr::is_subquery));
    condition.shown = binder.policy_text(table, &condition)?;
    Ok(condition)
}

/// Removes the parentheses that `pg_get_expr` adds, so that they do not accumulate over dumps and restores.
fn without_outer_parentheses(text: &str) -> Result<&str, SqlError> {
    let tokens = cairn_sql_parser::lexer::tokenize(text)?;
    let written: Vec<_> = tokens.iter().filter(|token| token.start < token.end).collect();
    let [open, first, .., last, close] = written[..] else { return Ok(text) };
    let inner = &text[first.start as usize..last.end as usize];
    let is_enclosed = text[open.start as usize..].starts_with('(') && text[close.start as usize..].starts_with(')');
    Ok(if is_enclosed && cairn_sql_parser::grammar::parse_expression(inner).is_ok() { inner } else { text })
}

impl Binder<'_> {
    fn validate_policy(
        &mut self,
        table: &Arc<Table>,
        condition: &PolicyCondition,
    ) -> Result<(Expr, Vec<(usize, Pos)>), SqlError> {
        let rel = self.new_rel();
        self.unchecked(|binder| binder.without_folding(|binder| bind_stored_condition(binder, table, rel, condition)))
    }

    /// Returns the column and position of each reference of a policy's condition to its own table. Returns `None` if
    /// the condition cannot be bound.
    pub fn policy_references(&mut self, table: &Arc<Table>, condition: &PolicyCondition) -> Option<Vec<(usize, Pos)>> {
        self.validate_policy(table, condition).ok().map(|(_, references)| references)
    }

    /// Returns a policy's condition with the current names of relations and columns.
    pub fn policy_text(&mut self, table: &Arc<Table>, condition: &PolicyCondition) -> Result<String, SqlError> {
        let (expr, references) = self.validate_policy(table, condition)?;
        let name = |_: RelId, column: usize| Some(quote_ident(&table.columns.get(column)?.name));
        let has_row = expr.any(|part| matches!(part, Expr::Row(_, ty) if ty.id.is_user_defined()));
        if let Some(text) = self.deparse(&expr, &name).ok().filter(|_| !has_row) {
            return Ok(text);
        }
        let (reads, tokens) = (condition.reads(), cairn_sql_parser::lexer::tokenize(&condition.text)?);
        let mut edits = Vec::new();
        for (column, pos) in references {
            let Some(first) = tokens.iter().position(|token| token.start == pos) else { continue };
            let is_dot =
                |at: usize| tokens.get(at).is_some_and(|dot| condition.text[dot.start as usize..].starts_with('.'));
            let Some(last) = tokens.get((first..).step_by(2).find(|at| !is_dot(at + 1)).unwrap_or(first)) else {
                continue;
            };
            let (TokenKind::Word(word) | TokenKind::Quoted(word)) = &last.kind else { continue };
            // Qualified names cannot be captured by the columns of a subquery when the text is restored from a dump.
            let table_name = quote_ident(&table.name);
            if reads[0].columns.iter().any(|(at, then)| *at == column && **then == **word) {
                edits.push((pos, last.end, format!("{table_name}.{}", quote_ident(&table.columns[column].name))));
            } else if reads[0].columns.iter().all(|(_, then)| **then != **word) && **word == *reads[0].name {
                edits.push((pos, last.end, table_name));
            }
        }
        let text = apply_rewrites(&condition.text, (0, condition.text.len() as Pos), edits);
        let source = ViewSource { text: format!("SELECT {text}").into(), reads };
        Ok(crate::dependencies::with_current_names(&source, self.catalog)?.split_off("SELECT ".len()))
    }
}
