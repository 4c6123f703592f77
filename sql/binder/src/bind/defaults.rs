//! Column defaults and CHECK constraints. They are stored as text and bound again for each statement that needs them.
//!
//! The public methods serve callers that write rows without an INSERT statement: COPY, DDL and foreign key actions.

use std::sync::Arc;

use cairn_sql_catalog::schema::{Check, Oid, Table};
use cairn_sql_types::resolve::{Callable, FunctionMatch, function};
use cairn_sql_types::{Datum, SqlError, Type, TypeId};

use super::coerce::Placed;
use super::scope::ScopeItem;
use super::{Binder, Place};
use crate::syntax::ast::Expr as Syntax;
use crate::tree::{BoundCheck, Expr, RelId};

impl Binder<'_> {
    /// Binds a column's default, coerced to the column's type. `None` means NULL.
    pub(crate) fn column_default(&mut self, table: &Table, column: usize) -> Result<Option<Expr>, SqlError> {
        let definition = &table.columns[column];
        if definition.generated {
            // A generated column is computed later, from the row's other values.
            return Ok(None);
        }
        if let Some(text) = &definition.default {
            let syntax = crate::parse::parse_expression(text).map_err(crate::position::without)?;
            let bound = self.default_value(&syntax, definition.ty, &definition.name);
            return bound.map(Some).map_err(crate::position::without);
        }
        if definition.identity.is_none() {
            return self.domain_default(definition.domain, definition.ty, &definition.name);
        }
        let sequence = self.identity_sequence(table.oid, column)?.oid;
        let next = self.next_value(sequence)?;
        self.assign(Placed { expr: next, pos: 0 }, definition.ty, &definition.name).map(Some)
    }

    /// Binds the default that a column inherits from its domain.
    pub(crate) fn domain_default(
        &mut self,
        domain: Option<TypeId>,
        ty: Type,
        column: &str,
    ) -> Result<Option<Expr>, SqlError> {
        let Some(domain) = domain.filter(|domain| domain.element().is_none()) else { return Ok(None) };
        let found = self.user_type(domain)?;
        let Some(text) = found.domain().and_then(|domain| domain.default.as_ref()) else { return Ok(None) };
        let syntax = crate::parse::parse_expression(text).map_err(crate::position::without)?;
        self.default_value(&syntax, ty, column).map(Some).map_err(crate::position::without)
    }

    /// Returns checks that validate the domain columns of a new row. They are never false: a violated domain raises its
    /// own error.
    fn domain_checks(&mut self, table: &Table, rel: RelId) -> Vec<BoundCheck> {
        let mut checks = Vec::new();
        for (index, column) in table.live_columns() {
            if let Some(domain) = column.domain {
                let value = self.checked(Expr::Column(rel, index, column.ty), domain);
                let seen = Expr::IsNull { arg: Box::new(value), negated: false };
                let always = Expr::Const(Datum::Bool(true), Type::plain(TypeId::BOOL));
                checks.push(BoundCheck { name: Arc::from(""), expr: Expr::Or(vec![seen, always]), view: false });
            }
        }
        checks
    }

    /// Binds a default expression and coerces it to the column's type.
    pub(crate) fn default_value(&mut self, syntax: &Syntax, ty: Type, column: &str) -> Result<Expr, SqlError> {
        self.isolated(|this| {
            this.in_place(Place::Default, |this| {
                let placed = this.expr(syntax)?;
                let from = placed.ty();
                this.try_coerce(placed, ty, cairn_sql_types::kernel::CastContext::Assignment)?.ok_or_else(|| {
                    let message = format!(
                        "column \"{column}\" is of type {} but default expression is of type {}",
                        crate::bind::type_name(ty.id),
                        crate::bind::type_name(from)
                    );
                    SqlError::new(cairn_sql_types::SqlState::DATATYPE_MISMATCH, message)
                        .hint("You will need to rewrite or cast the expression.")
                })
            })
        })
    }

    /// Builds `nextval(sequence)` for an identity column, which needs no privilege on its sequence.
    fn next_value(&mut self, sequence: Oid) -> Result<Expr, SqlError> {
        let resolved = match function("nextval", &[TypeId::REGCLASS], false)? {
            FunctionMatch::Call(resolved) => resolved,
            FunctionMatch::Cast(_) => return Err(SqlError::internal("nextval is a function")),
        };
        let Callable::Function(found) = resolved.callable else {
            return Err(SqlError::internal("nextval is a function"));
        };
        let argument = Expr::Const(Datum::Oid(sequence.0), Type::plain(TypeId::REGCLASS));
        self.note_volatility(found.volatility);
        let role = (!self.settings.identity.superuser).then_some(cairn_sql_catalog::functions::OWNER);
        Ok(crate::run_as::call(found, vec![argument], Type::plain(resolved.result), role))
    }

    /// Binds a table's domain and CHECK constraints. `rel` represents the new row.
    pub(crate) fn checks(&mut self, table: &Arc<Table>, rel: RelId) -> Result<Vec<BoundCheck>, SqlError> {
        let mut checks = self.domain_checks(table, rel);
        for check in &table.checks {
            checks.push(self.check(table, check, rel)?);
        }
        Ok(checks)
    }

    pub(super) fn check(&mut self, table: &Arc<Table>, check: &Check, rel: RelId) -> Result<BoundCheck, SqlError> {
        let syntax = crate::parse::parse_expression(&check.expression).map_err(crate::position::without)?;
        let scope = self.own_scope(table, rel)?;
        let expr = self.check_condition(&syntax, scope).map_err(crate::position::without)?;
        Ok(BoundCheck { name: check.name.clone(), expr, view: false })
    }

    /// Returns the scope item of a table without an alias.
    pub(crate) fn own_scope(&self, table: &Arc<Table>, rel: RelId) -> Result<ScopeItem, SqlError> {
        self.table_scope(table, rel, None)
    }

    /// Binds the condition of a CHECK constraint, with only `scope` visible.
    pub(crate) fn check_condition(&mut self, syntax: &Syntax, scope: ScopeItem) -> Result<Expr, SqlError> {
        self.row_condition(syntax, scope, Place::Check, "CHECK")
    }

    /// Binds a condition with only `scope` visible. `clause_name` appears in type errors.
    pub(crate) fn row_condition(
        &mut self,
        syntax: &Syntax,
        scope: ScopeItem,
        place: Place,
        clause: &'static str,
    ) -> Result<Expr, SqlError> {
        self.isolated(|this| {
            this.level().items = vec![scope];
            this.in_place(place, |this| this.condition(syntax, clause))
        })
    }
}
