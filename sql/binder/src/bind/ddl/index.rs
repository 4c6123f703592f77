//! CREATE INDEX: key columns and expressions, operator classes, the predicate and the name.

use std::sync::Arc;

use cairn_sql_catalog::operator_class::{self, OperatorClass};
use cairn_sql_catalog::schema::{Index, IndexColumn, IndexExpression, IndexKey, Method, Table};
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::ty::Collated;
use cairn_sql_types::{SqlError, SqlState, TypeId};

use super::constraints::{check_key_width, first_query};
use super::made_names::{Taken, joined};
use crate::bind::collation::{column_type, undetermined};
use crate::bind::immutable::is_immutable;
use crate::bind::{Binder, Place, at, type_name};
use crate::ddl::Ddl;
use crate::syntax::ast::{Expr as Syntax, ExprKind, ObjectName};
use crate::syntax::ddl::{CreateIndex as SyntaxIndex, IndexItem};
use crate::tree::{Expr, RelId};

impl Binder<'_> {
    pub(crate) fn create_index(&mut self, syntax: &SyntaxIndex) -> Result<Ddl, SqlError> {
        let table = self.table(&syntax.table).map_err(crate::position::without)?;
        self.touch(table.oid, true);
        let method = match &syntax.method {
            None => Method::Btree,
            Some(name) => self.index_method(&name.text).ok_or_else(|| {
                SqlError::new(SqlState::UNDEFINED_OBJECT, format!("access method \"{}\" does not exist", name.text))
            })?,
        };
        check_method(method, syntax)?;
        check_key_width(syntax.columns.len() + syntax.options.include.len())?;
        let mut columns: Vec<IndexColumn> = Vec::with_capacity(syntax.columns.len());
        for item in &syntax.columns {
            let column = self.index_column(&table, method, item)?;
            columns.push(column);
        }
        let include = self.included(&table, &syntax.options.include)?;
        let predicate = match &syntax.predicate {
            Some(predicate) => Some(self.index_predicate(&table, predicate)?),
            None => None,
        };
        let mut index = Index {
            method,
            unique: syntax.unique,
            nulls_equal: syntax.options.nulls_equal,
            predicate,
            options: super::index_options::checked(method, &syntax.options)?,
            columns,
            include,
            ..Index::default()
        };
        let (name, exists) = match &syntax.name {
            Some(name) => (name.text.to_string(), self.check_free(table.schema, &name.text, syntax.if_not_exists)?),
            None => {
                let label = joined(index.column_names(&table).iter().map(String::as_str));
                (self.relation_name(table.schema, (&table.name, &label), "idx", &mut Taken::default()), false)
            }
        };
        if !exists && !method.has_entries() {
            self.notice(format!(
                "index \"{name}\" is kept as a definition: queries do not use method \"{}\"",
                method.name()
            ));
        }
        index.name = name.into();
        Ok(Ddl::CreateIndex { table, index, exists, concurrently: syntax.concurrently })
    }

    fn index_method(&self, name: &str) -> Option<Method> {
        Method::named(name).filter(|method| self.catalog.has_extension(method.extension()))
    }

    /// Binds one key column or expression of an index.
    pub(super) fn index_column(
        &mut self,
        table: &Arc<Table>,
        method: Method,
        item: &IndexItem,
    ) -> Result<IndexColumn, SqlError> {
        let (expr, collation) = match &item.expr.kind {
            ExprKind::Collate(inner, collation) => (&**inner, Some(collation)),
            _ => (&item.expr, None),
        };
        let key = self.index_key(table, expr)?;
        if let (IndexKey::Expression(key), None) = (&key, collation)
            && key.ty.said.collation == Collated::Unknown
        {
            return Err(undetermined("index expression"));
        }
        let descending = item.descending.unwrap_or(false);
        let nulls_first = item.nulls_first.unwrap_or(descending);
        let mut column = IndexColumn { key, descending, nulls_first, class: None, collation: None };
        let ty = column.ty(table).id;
        if let Some(collation) = collation {
            let number = self.collation_number(&collation.parts, ty)?;
            column.collation = Some(number).filter(|number| *number != column.own_collation(table));
        }
        column.class = item.class.as_ref().map(|name| class_named(method, name, ty)).transpose()?;
        check_indexable(method, ty, column.class)?;
        self.check_class(method, ty, column.class, item.class.as_ref())?;
        let unordered = match method {
            Method::Btree => None,
            _ if item.descending.is_some() => Some("ASC/DESC"),
            _ if item.nulls_first.is_some() => Some("NULLS FIRST/LAST"),
            _ => None,
        };
        match unordered {
            None => Ok(column),
            Some(what) => {
                let message = format!("access method \"{}\" does not support {what} options", method.name());
                Err(SqlError::unsupported_message(message))
            }
        }
    }

    fn index_key(&mut self, table: &Arc<Table>, syntax: &Syntax) -> Result<IndexKey, SqlError> {
        let plain = match &syntax.kind {
            ExprKind::Column(parts) if parts.len() == 1 => &parts[0],
            _ => return self.index_expression(table, syntax),
        };
        if crate::bind::expr::is_system_column(&plain.text) {
            let message = "index creation on system columns is not supported";
            return Err(SqlError::unsupported_message(message));
        }
        match table.column(&plain.text) {
            Some((column, _)) => Ok(IndexKey::Column(column)),
            // The table's name is a whole-row reference.
            None if *plain.text == *table.name => Err(SqlError::unsupported("an index over whole rows")),
            None => {
                let message = format!("column \"{}\" does not exist", plain.text);
                Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message))
            }
        }
    }

    fn index_expression(&mut self, table: &Arc<Table>, syntax: &Syntax) -> Result<IndexKey, SqlError> {
        let expr = self.over_table(table, syntax)?;
        if let Expr::Column(_, column, _) = &expr {
            return Ok(IndexKey::Column(*column));
        }
        check_kept(&expr, syntax, "index expression")?;
        let text = self.deparse(&expr, &|_, column| Some(quote_ident(&table.columns[column].name)))?;
        let name = match crate::bind::target::output_name(syntax) {
            name if name == "?column?" => "expr".to_owned(),
            name => name,
        };
        let expression = IndexExpression { text: text.into(), ty: column_type(&expr), name: name.into() };
        Ok(IndexKey::Expression(Arc::new(expression)))
    }

    /// Binds an index's expressions and predicate again after ALTER COLUMN TYPE.
    pub fn rebind_index(&mut self, table: &Arc<Table>, index: &Index) -> Result<Index, SqlError> {
        let parse = |text: &str| crate::parse::parse_expression(text);
        let mut index = index.clone();
        let mut rebind = || {
            for column in &mut index.columns {
                let IndexKey::Expression(old) = column.key.clone() else { continue };
                column.key = self.index_expression(table, &parse(&old.text)?)?;
                if let IndexKey::Expression(new) = &mut column.key {
                    Arc::make_mut(new).name = old.name.clone();
                }
                check_indexable(index.method, column.ty(table).id, column.class)?;
            }
            if let Some(predicate) = index.predicate.take() {
                index.predicate = Some(self.index_predicate(table, &parse(&predicate)?)?);
            }
            Ok(())
        };
        rebind().map_err(crate::position::without)?;
        Ok(index)
    }

    /// Binds the predicate of a partial index and returns its stored text.
    pub(super) fn index_predicate(&mut self, table: &Arc<Table>, syntax: &Syntax) -> Result<Arc<str>, SqlError> {
        let rel = self.new_rel();
        let expr = self.over_row(table, rel, Place::IndexPredicate, |this| this.condition(syntax, "WHERE"))?;
        check_kept(&expr, syntax, "index predicate")?;
        Ok(self.deparse(&expr, &|_, column| Some(quote_ident(&table.columns[column].name)))?.into())
    }

    /// Binds an expression on the table's columns for a stored definition.
    pub(super) fn over_table(&mut self, table: &Arc<Table>, syntax: &Syntax) -> Result<Expr, SqlError> {
        let rel = self.new_rel();
        self.over_row(table, rel, Place::IndexExpression, |this| this.value(syntax))
    }

    /// Runs `bind` for a stored definition, with only the table in scope and without constant folding.
    fn over_row<T>(
        &mut self,
        table: &Arc<Table>,
        rel: RelId,
        place: Place,
        bind: impl FnOnce(&mut Self) -> Result<T, SqlError>,
    ) -> Result<T, SqlError> {
        let scope = self.own_scope(table, rel)?;
        self.as_written(|this| {
            this.isolated(|this| {
                this.level().items = vec![scope];
                this.in_place(place, bind)
            })
        })
    }

    /// Resolves the columns of INCLUDE.
    pub(crate) fn included(&self, table: &Table, items: &[IndexItem]) -> Result<Vec<usize>, SqlError> {
        let column = |item: &IndexItem| {
            let ExprKind::Column(parts) = &item.expr.kind else {
                return Err(SqlError::unsupported_message("expressions are not supported in included columns"));
            };
            let name = &parts[0].text;
            table
                .column(name)
                .map(|(column, _)| column)
                .ok_or_else(|| SqlError::new(SqlState::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist")))
        };
        items.iter().map(column).collect()
    }

    /// Binds the stored text of an index expression. `rel` represents the table's row.
    pub fn bound_index_expression(
        &mut self,
        table: &Arc<Table>,
        rel: RelId,
        expression: &IndexExpression,
    ) -> Result<Expr, SqlError> {
        self.over_stored(table, rel, Place::IndexExpression, &expression.text, |this, syntax| this.value(syntax))
    }

    /// Binds the stored text of an index predicate. `rel` represents the table's row.
    pub fn bound_index_predicate(&mut self, table: &Arc<Table>, rel: RelId, text: &str) -> Result<Expr, SqlError> {
        self.over_stored(table, rel, Place::IndexPredicate, text, |this, syntax| this.condition(syntax, "WHERE"))
    }

    fn over_stored(
        &mut self,
        table: &Arc<Table>,
        rel: RelId,
        place: Place,
        text: &str,
        bind: impl FnOnce(&mut Self, &Syntax) -> Result<Expr, SqlError>,
    ) -> Result<Expr, SqlError> {
        let syntax = crate::parse::parse_expression(text).map_err(crate::position::without)?;
        let scope = self.own_scope(table, rel)?;
        let bound = self.isolated(|this| {
            this.level().items = vec![scope];
            this.in_place(place, |this| bind(this, &syntax))
        });
        bound.map_err(crate::position::without)
    }

    /// Allocates a relation id for an expression that is bound outside a statement.
    pub fn fresh_relation(&mut self) -> RelId {
        self.new_rel()
    }
}

/// Raises 0A000 if the access method lacks a feature that the statement uses.
fn check_method(method: Method, syntax: &SyntaxIndex) -> Result<(), SqlError> {
    let missing = match method {
        Method::Btree => return Ok(()),
        _ if syntax.unique => "unique indexes",
        Method::Hash | Method::Gin | Method::Brin if !syntax.options.include.is_empty() => "included columns",
        Method::Hash | Method::Spgist if syntax.columns.len() > 1 => "multicolumn indexes",
        _ => return Ok(()),
    };
    let message = format!("access method \"{}\" does not support {missing}", method.name());
    Err(SqlError::unsupported_message(message))
}

/// Rejects subqueries and non-immutable functions in an index expression or predicate.
fn check_kept(expr: &Expr, syntax: &Syntax, what: &str) -> Result<(), SqlError> {
    let subquery = expr.any(|part| {
        matches!(
            part,
            Expr::Scalar(..) | Expr::ArraySubquery(..) | Expr::Exists { .. } | Expr::QuantifiedSubquery { .. }
        )
    });
    if subquery {
        let message = format!("cannot use subquery in {what}");
        return Err(at(SqlState::FEATURE_NOT_SUPPORTED, message, first_query(syntax)));
    }
    if is_immutable(expr) {
        return Ok(());
    }
    let message = format!("functions in {what} must be marked IMMUTABLE");
    Err(SqlError::new(SqlState::of(b"42P17"), message))
}

/// Returns the 42704 error for an unknown operator class.
pub(crate) fn no_such_class(name: &ObjectName, method: Method) -> SqlError {
    let message =
        format!("operator class \"{}\" does not exist for access method \"{}\"", name.display(), method.name());
    SqlError::new(SqlState::UNDEFINED_OBJECT, message)
}

/// Returns the 42704 error for a type without a default operator class.
pub(crate) fn no_default_class(ty: TypeId, method: Method) -> SqlError {
    let message =
        format!("data type {} has no default operator class for access method \"{}\"", type_name(ty), method.name());
    SqlError::new(SqlState::UNDEFINED_OBJECT, message)
        .hint("You must specify an operator class for the index or define a default operator class for the data type.")
}

fn class_named(method: Method, name: &ObjectName, ty: TypeId) -> Result<&'static OperatorClass, SqlError> {
    let missing = || no_such_class(name, method);
    let class = operator_class::named(method, name.last()).ok_or_else(missing)?;
    if let [schema, _] = name.parts.as_slice()
        && &*schema.text != "pg_catalog"
        && class.extension().is_none()
    {
        return Err(missing());
    }
    if class.takes(ty) {
        return Ok(class);
    }
    let message = format!("operator class \"{}\" does not accept data type {}", name.display(), type_name(ty));
    Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message))
}

/// Raises 42704 for a type without an operator class for the method, and 0A000 for one without a key encoding.
pub(super) fn check_indexable(
    method: Method,
    ty: TypeId,
    class: Option<&'static OperatorClass>,
) -> Result<(), SqlError> {
    if class.or_else(|| operator_class::default_of(method, ty)).is_none() {
        return Err(no_default_class(ty, method));
    }
    if method.has_entries() && !cairn_sql_types::key::is_indexable(ty) {
        return Err(SqlError::unsupported(format!("a key column of type {}", type_name(ty))));
    }
    Ok(())
}
