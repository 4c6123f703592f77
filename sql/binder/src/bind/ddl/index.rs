//! CREATE INDEX: key columns and expressions, operator classes, the predicate and the name.

use std::sync::Arc;

use cairn_sql_catalog::operator_class::{self, OperatorClass};
use cairn_sql_catalog::operator_family::CLASS;
use cairn_sql_catalog::schema::{Index, IndexColumn, IndexExpression, IndexKey, Method, Table};
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::ty::Collated;
use cairn_sql_types::{SqlError, SqlState, TypeId};

use super::choose_name::{UsedNames, choose_relation_name, join_column_names};
use super::column_options::collation_for_type;
use super::constraints::{check_key_width, first_subquery_pos};
use super::create_table::check_relation_name_free;
use super::index_options::{bind_index_options, check_vector_index};
use crate::bind::defaults::unaliased_table_scope;
use crate::bind::expr::collation::{column_type, indeterminate_collation};
use crate::bind::expr::extensions::check_operator_class_installed;
use crate::bind::expr::{bind_condition, bind_value, is_system_column};
use crate::bind::namespace::resolve_table;
use crate::bind::query::target::output_name;
use crate::bind::routine::is_immutable_definition;
use crate::bind::{Binder, Clause, error_at, type_name};
use crate::ddl::{AlterTable, Ddl};
use crate::partition::PartitionAction;
use crate::tree::{Expr, RelId};
use cairn_sql_parser::ast::ddl::{CreateIndex as CreateIndexSyntax, IndexItem};
use cairn_sql_parser::ast::{self, ExprKind, ObjectName};

pub(super) fn create_index(binder: &mut Binder<'_>, syntax: &CreateIndexSyntax) -> Result<Ddl, SqlError> {
    let table = resolve_table(binder, &syntax.table).map_err(cairn_sql_parser::position::strip)?;
    binder.record_table_use(table.oid, true);
    let method = match &syntax.method {
        None => Method::Btree,
        Some(name) => index_method(binder, &name.text).ok_or_else(|| {
            SqlError::new(SqlState::UNDEFINED_OBJECT, format!("access method \"{}\" does not exist", name.text))
        })?,
    };
    check_method(method, syntax)?;
    check_key_width(syntax.columns.len() + syntax.options.include.len())?;
    let mut columns: Vec<IndexColumn> = Vec::with_capacity(syntax.columns.len());
    for item in &syntax.columns {
        let column = bind_index_column(binder, &table, method, item)?;
        if syntax.unique {
            check_class_compares_type(&column, column.ty(&table).id)?;
        }
        columns.push(column);
    }
    let include = included_columns(&table, &syntax.options.include)?;
    let predicate = match &syntax.predicate {
        Some(predicate) => Some(bind_index_predicate(binder, &table, predicate)?),
        None => None,
    };
    let mut index = Index {
        method,
        unique: syntax.unique,
        nulls_equal: syntax.options.nulls_equal,
        predicate,
        options: bind_index_options(method, &syntax.options)?,
        columns,
        include,
        ..Index::default()
    };
    let (name, exists) = match &syntax.name {
        Some(name) => {
            (name.text.to_string(), check_relation_name_free(binder, table.schema, &name.text, syntax.if_not_exists)?)
        }
        None => {
            let label = join_column_names(index.column_names(&table).iter().map(String::as_str));
            (choose_relation_name(binder, table.schema, (&table.name, &label), "idx", &mut UsedNames::default()), false)
        }
    };
    if !exists && matches!(method, Method::Hnsw | Method::Ivfflat) {
        check_vector_index(&index, &table)?;
        if index.can_be_built(&table) {
            binder.notice(format!("index \"{name}\" returns exact results unless cairn.approximate_search is on"));
        }
    }
    if !exists && !index.can_be_built(&table) {
        binder.notice(format!(
            "index \"{name}\" is stored only as a definition: queries do not use access method \"{}\" for its keys",
            method.name()
        ));
    }
    index.name = name.into();
    if table.is_partitioned() && syntax.concurrently {
        let message = format!("cannot create index on partitioned table \"{}\" concurrently", table.name);
        return Err(SqlError::unsupported_message(message));
    }
    if table.is_partitioned() && syntax.table.only && !exists {
        let actions = vec![AlterTable::Partition(PartitionAction::IndexOnly(index))];
        return Ok(Ddl::AlterTable { table, actions, tag: "CREATE INDEX" });
    }
    Ok(Ddl::CreateIndex { table, index, exists, concurrently: syntax.concurrently })
}

fn index_method(binder: &Binder<'_>, name: &str) -> Option<Method> {
    Method::named(name).filter(|method| binder.catalog.has_extension(method.extension()))
}

/// Binds one key column or expression of an index.
pub(super) fn bind_index_column(
    binder: &mut Binder<'_>,
    table: &Arc<Table>,
    method: Method,
    item: &IndexItem,
) -> Result<IndexColumn, SqlError> {
    let (expr, collation) = match &item.expr.kind {
        ExprKind::Collate(inner, collation) => (&**inner, Some(collation)),
        _ => (&item.expr, None),
    };
    let key = bind_index_key(binder, table, expr)?;
    if let (IndexKey::Expression(key), None) = (&key, collation)
        && key.ty.said.collation == Collated::Unknown
    {
        return Err(indeterminate_collation("index expression"));
    }
    let descending = item.descending.unwrap_or(false);
    let nulls_first = item.nulls_first.unwrap_or(descending);
    let mut column = IndexColumn { key, descending, nulls_first, class: None, collation: None };
    let ty = column.ty(table).id;
    if let Some(collation) = collation {
        let number = collation_for_type(binder, &collation.parts, ty)?;
        column.collation = Some(number).filter(|number| *number != binder.catalog.key_collation(table, &column));
    }
    if let Some(name) = &item.class
        && super::operator_family::find(binder, CLASS, name, method.name())?.is_some()
    {
        return Err(SqlError::unsupported("a user-defined operator class outside a hash partition key"));
    }
    column.class = item.class.as_ref().map(|name| resolve_operator_class(method, name, ty)).transpose()?;
    check_indexable(method, ty, column.class)?;
    check_operator_class_installed(binder, method, ty, column.class, item.class.as_ref())?;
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

fn bind_index_key(binder: &mut Binder<'_>, table: &Arc<Table>, syntax: &ast::Expr) -> Result<IndexKey, SqlError> {
    let plain = match &syntax.kind {
        ExprKind::Column(parts) if parts.len() == 1 => &parts[0],
        _ => return bind_index_expression(binder, table, syntax),
    };
    if is_system_column(&plain.text) {
        let message = "index creation on system columns is not supported";
        return Err(SqlError::unsupported_message(message));
    }
    match table.column(&plain.text) {
        Some((column, _)) => Ok(IndexKey::Column(column)),
        // The table's name is a whole-row reference.
        None if *plain.text == *table.name => Err(SqlError::unsupported("an index on a whole-row reference")),
        None => {
            let message = format!("column \"{}\" does not exist", plain.text);
            Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message))
        }
    }
}

fn bind_index_expression(
    binder: &mut Binder<'_>,
    table: &Arc<Table>,
    syntax: &ast::Expr,
) -> Result<IndexKey, SqlError> {
    let expr = bind_over_table(binder, table, syntax)?;
    if let Expr::Column(_, column, _) = &expr {
        return Ok(IndexKey::Column(*column));
    }
    check_index_expression(binder, &expr, syntax, "index expression")?;
    crate::bind::routine::check_synchronous(binder, &expr, "an index expression")?;
    let text = binder.deparse(&expr, &|_, column| Some(quote_ident(&table.columns[column].name)))?;
    let name = match output_name(syntax) {
        name if name == "?column?" => "expr".to_owned(),
        name => name,
    };
    let expression = IndexExpression { text: text.into(), ty: column_type(&expr), name: name.into() };
    Ok(IndexKey::Expression(Arc::new(expression)))
}

impl Binder<'_> {
    /// Binds an index's expressions and predicate again after ALTER COLUMN TYPE.
    pub fn rebind_index(&mut self, table: &Arc<Table>, index: &Index) -> Result<Index, SqlError> {
        let parse = |text: &str| cairn_sql_parser::grammar::parse_expression(text);
        let mut index = index.clone();
        let mut rebind = || {
            for column in &mut index.columns {
                let IndexKey::Expression(old) = column.key.clone() else { continue };
                column.key =
                    self.in_stored_expression(|binder| bind_index_expression(binder, table, &parse(&old.text)?))?;
                if let IndexKey::Expression(new) = &mut column.key {
                    Arc::make_mut(new).name = old.name.clone();
                }
                check_indexable(index.method, column.ty(table).id, column.class)?;
            }
            if let Some(predicate) = index.predicate.take() {
                index.predicate =
                    Some(self.in_stored_expression(|binder| bind_index_predicate(binder, table, &parse(&predicate)?))?);
            }
            Ok(())
        };
        rebind().map_err(cairn_sql_parser::position::strip)?;
        Ok(index)
    }

    /// Binds the stored text of an index expression. `rel` represents the table's row.
    pub fn bound_index_expression(
        &mut self,
        table: &Arc<Table>,
        rel: RelId,
        expression: &IndexExpression,
    ) -> Result<Expr, SqlError> {
        bind_stored_expression(self, table, rel, Clause::IndexExpression, &expression.text, |binder, syntax| {
            bind_value(binder, syntax)
        })
    }

    /// Binds the stored text of an index predicate. `rel` represents the table's row.
    pub fn bound_index_predicate(&mut self, table: &Arc<Table>, rel: RelId, text: &str) -> Result<Expr, SqlError> {
        bind_stored_expression(self, table, rel, Clause::IndexPredicate, text, |binder, syntax| {
            bind_condition(binder, syntax, "WHERE")
        })
    }

    /// Allocates a relation id for an expression that is bound outside a statement.
    pub fn fresh_relation(&mut self) -> RelId {
        self.new_rel()
    }
}

/// Binds the predicate of a partial index and returns its stored text.
pub(super) fn bind_index_predicate(
    binder: &mut Binder<'_>,
    table: &Arc<Table>,
    syntax: &ast::Expr,
) -> Result<Arc<str>, SqlError> {
    let rel = binder.new_rel();
    let expr =
        bind_over_row(binder, table, rel, Clause::IndexPredicate, |binder| bind_condition(binder, syntax, "WHERE"))?;
    check_index_expression(binder, &expr, syntax, "index predicate")?;
    crate::bind::routine::check_synchronous(binder, &expr, "an index predicate")?;
    Ok(binder.deparse(&expr, &|_, column| Some(quote_ident(&table.columns[column].name)))?.into())
}

/// Binds an expression on the table's columns for a stored definition.
pub(super) fn bind_over_table(
    binder: &mut Binder<'_>,
    table: &Arc<Table>,
    syntax: &ast::Expr,
) -> Result<Expr, SqlError> {
    let rel = binder.new_rel();
    bind_over_row(binder, table, rel, Clause::IndexExpression, |binder| bind_value(binder, syntax))
}

/// Runs `bind` for a stored definition, with only the table in scope and without constant folding.
fn bind_over_row<T>(
    binder: &mut Binder<'_>,
    table: &Arc<Table>,
    rel: RelId,
    clause: Clause,
    bind: impl FnOnce(&mut Binder<'_>) -> Result<T, SqlError>,
) -> Result<T, SqlError> {
    let scope = unaliased_table_scope(binder, table, rel)?;
    binder.without_folding(|binder| {
        binder.isolated(|binder| {
            binder.level().items = vec![scope];
            binder.in_clause(clause, bind)
        })
    })
}

/// Resolves the columns of INCLUDE.
pub(super) fn included_columns(table: &Table, items: &[IndexItem]) -> Result<Vec<usize>, SqlError> {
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

fn bind_stored_expression(
    binder: &mut Binder<'_>,
    table: &Arc<Table>,
    rel: RelId,
    clause: Clause,
    text: &str,
    bind: impl FnOnce(&mut Binder<'_>, &ast::Expr) -> Result<Expr, SqlError>,
) -> Result<Expr, SqlError> {
    let syntax = cairn_sql_parser::grammar::parse_expression(text).map_err(cairn_sql_parser::position::strip)?;
    let scope = unaliased_table_scope(binder, table, rel)?;
    let bound = binder.isolated(|binder| {
        binder.level().items = vec![scope];
        binder.in_stored_expression(|binder| binder.in_clause(clause, |binder| bind(binder, &syntax)))
    });
    bound.map_err(cairn_sql_parser::position::strip)
}

/// Raises 0A000 if the access method lacks a feature that the statement uses.
fn check_method(method: Method, syntax: &CreateIndexSyntax) -> Result<(), SqlError> {
    let missing = match method {
        Method::Btree => return Ok(()),
        _ if syntax.unique => "unique indexes",
        Method::Hash | Method::Gin | Method::Brin | Method::Hnsw | Method::Ivfflat
            if !syntax.options.include.is_empty() =>
        {
            "included columns"
        }
        Method::Hash | Method::Spgist | Method::Hnsw | Method::Ivfflat if syntax.columns.len() > 1 => {
            "multicolumn indexes"
        }
        _ => return Ok(()),
    };
    let message = format!("access method \"{}\" does not support {missing}", method.name());
    Err(SqlError::unsupported_message(message))
}

/// Rejects subqueries and non-immutable functions in an index expression or predicate.
fn check_index_expression(binder: &Binder<'_>, expr: &Expr, syntax: &ast::Expr, what: &str) -> Result<(), SqlError> {
    let subquery = expr.any(|part| {
        matches!(
            part,
            Expr::Scalar(..) | Expr::ArraySubquery(..) | Expr::Exists { .. } | Expr::QuantifiedSubquery { .. }
        )
    });
    if subquery {
        let message = format!("cannot use subquery in {what}");
        return Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, message, first_subquery_pos(syntax)));
    }
    if is_immutable_definition(binder, expr) {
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

fn resolve_operator_class(method: Method, name: &ObjectName, ty: TypeId) -> Result<&'static OperatorClass, SqlError> {
    let missing = || no_such_class(name, method);
    let class = operator_class::named(method, name.last()).ok_or_else(missing)?;
    if let [schema, _] = name.parts.as_slice()
        && &*schema.text != "pg_catalog"
        && class.extension().is_none()
    {
        return Err(missing());
    }
    check_class_takes(class, &name.display(), ty).map(|()| class)
}

fn check_class_takes(class: &OperatorClass, name: &str, ty: TypeId) -> Result<(), SqlError> {
    if class.takes(ty) || is_text_class_on_citext(class, ty) {
        return Ok(());
    }
    let message = format!("operator class \"{name}\" does not accept data type {}", type_name(ty));
    Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message))
}

fn is_text_class_on_citext(class: &OperatorClass, ty: TypeId) -> bool {
    ty == TypeId::CITEXT && class.input == TypeId::TEXT && class.name.ends_with("_pattern_ops")
}

/// Raises 0A000 for a key of type `ty` whose operator class distinguishes case, because its stored form does not. That
/// matters only if the key enforces a constraint or places rows.
pub(super) fn check_class_compares_type(key: &IndexColumn, ty: TypeId) -> Result<(), SqlError> {
    match key.class.filter(|class| is_text_class_on_citext(class, ty)) {
        Some(class) => Err(SqlError::unsupported(format!(
            "operator class \"{}\" on citext in a unique index, an exclusion constraint or a partition key",
            class.name
        ))),
        None => Ok(()),
    }
}

/// Checks that an index key still has an operator class after ALTER COLUMN TYPE has changed it to type `ty`.
pub(super) fn check_retyped_key(method: Method, key: &IndexColumn, ty: TypeId) -> Result<(), SqlError> {
    if let Some(class) = key.class.filter(|class| !class.default) {
        return check_class_takes(class, class.name, ty);
    }
    check_indexable(method, ty, None)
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
    // The fields of a composite type are checked when the table is stored.
    let element = ty.element().unwrap_or(ty);
    let is_composite = element.is_record() && element.is_user_defined();
    if method.has_entries() && !cairn_sql_types::key::is_indexable(ty) && !is_composite {
        return Err(SqlError::unsupported(format!("a key column of type {}", type_name(ty))));
    }
    Ok(())
}
