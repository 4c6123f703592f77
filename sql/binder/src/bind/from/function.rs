//! Functions in FROM: a single call, or several in lockstep (`ROWS FROM`, `unnest(a, b)`).
//!
//! The built-in functions that return `record` need a column definition list. Each row is represented as a JSON
//! object, and each defined column reads the member of its name:
//!
//! ```text
//! json_to_recordset('[{"a": 1}]') AS x (a int)      x = the objects, x.a = member(x, 'a') as int
//! ```

use std::sync::Arc;

use cairn_sql_catalog::routine::Routine;
use cairn_sql_types::functions::{json_record, procedure};
use cairn_sql_types::kernel::Body as KernelBody;
use cairn_sql_types::user::Attribute;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};

use super::file::bind_file_item;
use super::{make_scope_item, with_siblings};
use crate::bind::expr::coerce::coerce_implicit;
use crate::bind::expr::collation::{column_type, resolve_collation};
use crate::bind::expr::sql_json::{self, is_sql_json};
use crate::bind::expr::user_types::{add_domain_check, attribute_of, rows_of_set};
use crate::bind::expr::{bind_expr, bind_value};
use crate::bind::query::target::output_name;
use crate::bind::routine::inline::inline_query;
use crate::bind::routine::make_function_call;
use crate::bind::routine::query_arguments::{rows_with_columns, takes_columns};
use crate::bind::routine::resolve::{Resolution, ResolvedRoutine, resolve_routine};
use crate::bind::routine::result::{result_fields, row_fields, with_defined_columns};
use crate::bind::scope::{ScopeColumn, ScopeItem};
use crate::bind::types::{base_type, get_user_type, resolve_type};
use crate::bind::{Binder, Clause, error_at};
use crate::tree::{Expr, FromItem, RelId, Subquery};
use cairn_sql_parser::ast::{self, Alias, Call, ColumnDefinition, ExprKind, FunctionRef, TableRef};

/// One bound call in a FROM item.
struct FromFunction {
    call: Expr,
    /// The types of the columns that the function returns.
    types: Vec<Type>,
    columns: Vec<FunctionColumn>,
    /// The function returns a scalar, not a row.
    scalar: bool,
}

/// The body of a SQL function that replaces its call.
struct InlinedFunction {
    rel: RelId,
    subquery: Subquery,
    columns: Vec<ScopeColumn>,
    scalar: bool,
}

/// A column that the query sees: an output column of the function, or a part of one.
enum FunctionColumn {
    Own(Arc<str>),
    Defined(Attribute),
    /// An attribute of a composite result.
    Attribute(Attribute),
}

/// Binds a function item. It is implicitly LATERAL.
#[inline(never)]
pub(super) fn bind_function_item(
    binder: &mut Binder<'_>,
    functions: &[FunctionRef],
    ordinality: bool,
    table: &TableRef,
    visible: &[ScopeItem],
) -> Result<(FromItem, ScopeItem), SqlError> {
    if let Some(found) = bind_file_item(binder, functions, ordinality, table, visible)? {
        return Ok(found);
    }
    let before: Vec<RelId> =
        visible.iter().flat_map(|item| &item.columns).flat_map(|column| column.expr.columns()).map(|c| c.0).collect();
    let functions: Vec<FunctionRef> = functions.iter().flat_map(expand_unnest).collect();
    let own_name: Arc<str> = Arc::from(functions.first().map_or_else(String::new, |f| output_name(&f.call)));
    let alone = functions.len() == 1;
    let mut inlined = None;
    let members = with_siblings(binder, visible, true, |binder| {
        binder.in_clause(Clause::FromFunction, |binder| {
            let alias = table.alias.as_ref().filter(|_| alone);
            let mut members = Vec::with_capacity(functions.len());
            for function in &functions {
                let Some(call) = resolve_user_function(binder, function)? else {
                    members.push(bind_from_function(binder, function, alias)?);
                    continue;
                };
                let fields = user_function_fields(binder, &call.routine, function)?;
                let name = scalar_column_name(&call.routine, function, alias);
                if alone && !ordinality && !TypeId(call.routine.result).is_domain() {
                    inlined = inline_function(binder, &call, fields.as_deref(), &name)?;
                }
                if inlined.is_none() {
                    members.push(bind_user_function(binder, call, fields, name)?);
                }
            }
            Ok(members)
        })
    })?;
    if let Some(InlinedFunction { rel, subquery, columns, scalar }) = inlined {
        let mut scope = make_scope_item(binder, rel, &own_name, None, columns, table.alias.as_ref())?;
        scope.scalar_function = scalar;
        let (alias, lateral) = (scope.name.clone().unwrap_or(own_name), !subquery.outer.is_empty());
        return Ok((FromItem::Subquery { rel, subquery: Box::new(subquery), lateral, alias }, scope));
    }
    let lateral = members.iter().flat_map(|member| member.call.columns()).any(|(rel, _, _)| before.contains(&rel));
    let rel = binder.new_rel();
    let (mut types, mut columns, mut calls) = (Vec::new(), Vec::new(), Vec::new());
    let scalar = alone && !ordinality && members.iter().all(|member| member.scalar);
    for member in members {
        for (number, column) in member.columns.into_iter().enumerate() {
            columns.push(match column {
                FunctionColumn::Own(name) => {
                    let (place, ty) = (types.len() + number, member.types[number]);
                    ScopeColumn { name, expr: Expr::Column(rel, place, ty), source: None }
                }
                FunctionColumn::Defined(Attribute { name, ty, domain }) => {
                    binder.check_input_calls(domain.unwrap_or(ty.id))?;
                    let object = Expr::Column(rel, types.len(), member.types[0]);
                    let value = json_member(object, &name, ty);
                    let expr = domain.map_or(value.clone(), |domain| add_domain_check(binder, value, domain));
                    ScopeColumn { expr, name, source: None }
                }
                FunctionColumn::Attribute(own) => {
                    let row = Expr::Column(rel, types.len(), member.types[0]);
                    ScopeColumn { expr: attribute_of(row, number, &own), name: own.name, source: None }
                }
            });
        }
        types.extend(member.types);
        calls.push(member.call);
    }
    if ordinality {
        let ty = Type::plain(TypeId::INT8);
        let expr = Expr::Column(rel, types.len(), ty);
        columns.push(ScopeColumn { name: Arc::from("ordinality"), expr, source: None });
        types.push(ty);
    }
    if let [call] = calls.as_slice() {
        crate::bind::references::record_function(binder, table, &own_name, call.ty().id);
    }
    crate::bind::stored_text::preserve_item_name(binder, table, &own_name, columns.iter().map(|column| &*column.name));
    let mut scope = make_scope_item(binder, rel, &own_name, None, columns, table.alias.as_ref())?;
    scope.scalar_function = scalar;
    let nested = |call: &Expr| !matches!(call, Expr::SetCall { .. }) && call.returns_set();
    if calls.iter().any(nested) {
        return match calls.pop() {
            Some(call) if alone && !ordinality => {
                let inner = binder.new_rel();
                Ok((rows_of_set(rel, inner, call, &before, &own_name)?, scope))
            }
            _ => Err(SqlError::unsupported("a nested set-returning call in ROWS FROM or WITH ORDINALITY")),
        };
    }
    Ok((FromItem::Function { rel, calls, columns: types, ordinality, lateral }, scope))
}

/// Resolves a call in FROM. Returns `None` unless it calls a user-defined function.
fn resolve_user_function(binder: &mut Binder<'_>, function: &FunctionRef) -> Result<Option<ResolvedRoutine>, SqlError> {
    let ExprKind::Call(call) = &function.call.kind else { return Ok(None) };
    if is_sql_json(binder, call) {
        return Ok(None);
    }
    Ok(match resolve_routine(binder, call, false, function.call.pos)? {
        Some(Resolution::Routine(resolved)) => Some(resolved),
        _ => None,
    })
}

/// Returns the columns of a user-defined function, or `None` if it returns a scalar.
fn user_function_fields(
    binder: &mut Binder<'_>,
    routine: &Routine,
    function: &FunctionRef,
) -> Result<Option<Vec<Attribute>>, SqlError> {
    let (declared, is_record) = (result_fields(binder, routine)?, routine.result == TypeId::RECORD.0);
    let definitions = function.columns.as_deref().unwrap_or_default();
    let problem = match (definitions.is_empty(), declared.is_some(), is_record) {
        (true, false, true) => "is required for functions returning \"record\"",
        (true, ..) => return Ok(declared),
        (false, true, true) => "is redundant for a function with OUT parameters",
        (false, true, false) => "is redundant for a function returning a named composite type",
        (false, false, false) => "is only allowed for functions returning \"record\"",
        (false, false, true) => {
            let field = |definition| defined_column(binder, definition);
            return definitions.iter().map(field).collect::<Result<_, SqlError>>().map(Some);
        }
    };
    let pos = definitions.first().map_or(function.call.pos, |first| first.name.pos);
    Err(error_at(SqlState::SYNTAX_ERROR, format!("a column definition list {problem}"), pos))
}

/// Resolves one entry of a column definition list.
fn defined_column(binder: &mut Binder<'_>, definition: &ColumnDefinition) -> Result<Attribute, SqlError> {
    let declared = resolve_type(binder, &definition.ty)?;
    let (ty, domain) = base_type(binder, declared)?;
    let collation = definition.collation.as_ref().map(|name| resolve_collation(binder, &name.parts)).transpose()?;
    let ty = binder.catalog.annotated_type(ty, domain, collation).of_domain(None);
    Ok(Attribute { name: Arc::from(&*definition.name.text), ty, domain })
}

/// Returns the column name of a scalar function: that of its output parameter, the table alias, or its own.
fn scalar_column_name(routine: &Routine, function: &FunctionRef, alias: Option<&Alias>) -> Arc<str> {
    match (routine.outputs().as_slice(), alias) {
        ([output], _) if !output.name.is_empty() => output.name.as_str().into(),
        (_, Some(alias)) => Arc::from(&*alias.name.text),
        _ => output_name(&function.call).into(),
    }
}

fn inline_function(
    binder: &mut Binder<'_>,
    call: &ResolvedRoutine,
    fields: Option<&[Attribute]>,
    scalar_name: &Arc<str>,
) -> Result<Option<InlinedFunction>, SqlError> {
    let rel = binder.new_rel();
    let Some((subquery, values)) = inline_query(binder, call, fields, rel)? else { return Ok(None) };
    let column = |(at, expr): (usize, Expr)| ScopeColumn {
        name: fields.map_or(scalar_name, |fields| &fields[at].name).clone(),
        expr,
        source: None,
    };
    let columns = values.into_iter().enumerate().map(column).collect();
    Ok(Some(InlinedFunction { rel, subquery, columns, scalar: fields.is_none() }))
}

fn bind_user_function(
    binder: &mut Binder<'_>,
    call: ResolvedRoutine,
    fields: Option<Vec<Attribute>>,
    scalar_name: Arc<str>,
) -> Result<FromFunction, SqlError> {
    let mut call = make_function_call(binder, call)?;
    // The value of a domain over a composite type is expanded like a row.
    let fields = if fields.is_some() { fields } else { row_fields(binder, call.ty())? };
    let scalar = fields.is_none();
    let columns = match fields {
        None => vec![FunctionColumn::Own(scalar_name)],
        Some(fields) => {
            if call.ty() == Type::plain(TypeId::RECORD) {
                call = with_defined_columns(binder, call, fields.clone())?;
            }
            fields.into_iter().map(FunctionColumn::Attribute).collect()
        }
    };
    Ok(FromFunction { types: vec![column_type(&call)], call, columns, scalar })
}

fn bind_from_function(
    binder: &mut Binder<'_>,
    function: &FunctionRef,
    alias: Option<&Alias>,
) -> Result<FromFunction, SqlError> {
    let own_name: Arc<str> = Arc::from(output_name(&function.call));
    if let ExprKind::Call(call) = &function.call.kind
        && let Some(record) = returns_record(call)
    {
        let Some(columns) = &function.columns else {
            let message = "a column definition list is required for functions returning \"record\"";
            return Err(error_at(SqlState::SYNTAX_ERROR, message, function.call.pos));
        };
        return bind_record_function(binder, call, record, columns, function.call.pos);
    }
    if let (ExprKind::Call(call), "xmltable", None) = (&function.call.kind, &*own_name, &function.columns)
        && let Some((rows, fields)) = sql_json::xml_table::bind_xml_table(binder, call)?
    {
        return expand_records(binder, rows, fields);
    }
    if let (ExprKind::Call(call), "json_table", None) = (&function.call.kind, &*own_name, &function.columns)
        && is_sql_json(binder, call)
    {
        let (rows, fields) = sql_json::query::bind_table(binder, call, function.call.pos)?;
        return expand_records(binder, rows, fields);
    }
    let call = bind_value(binder, &function.call)?;
    if matches!(&call, Expr::SetCall { function, .. } if takes_columns(function)) {
        let message = "a column definition list is required for functions returning \"record\"";
        let definitions =
            function.columns.as_ref().ok_or_else(|| error_at(SqlState::SYNTAX_ERROR, message, function.call.pos))?;
        return bind_anonymous_rows(binder, call, definitions);
    }
    let ty = call.ty();
    if ty.id.is_user_defined() && ty.id.is_record() {
        if let Some(definition) = function.columns.as_ref().and_then(|columns| columns.first()) {
            let message = "a column definition list is redundant for a function returning a named composite type";
            return Err(error_at(SqlState::SYNTAX_ERROR, message, definition.name.pos));
        }
        let found = get_user_type(binder, ty.id)?;
        let columns = found.attributes().unwrap_or_default().iter().cloned().map(FunctionColumn::Attribute).collect();
        return Ok(FromFunction { call, types: vec![ty], columns, scalar: false });
    }
    if let Some(definitions) = &function.columns
        && ty.id == TypeId::RECORD
        && !matches!(&call, Expr::SetCall { function, .. } if function.name != "unnest" || call.function_width() > 1)
    {
        return bind_anonymous_rows(binder, call, definitions);
    }
    let names = function_columns(&call, &own_name, alias);
    if let Some(definition) = function.columns.as_ref().and_then(|columns| columns.first()) {
        let message = match names.len() {
            1 => "a column definition list is only allowed for functions returning \"record\"",
            _ => "a column definition list is redundant for a function with OUT parameters",
        };
        return Err(error_at(SqlState::SYNTAX_ERROR, message, definition.name.pos));
    }
    let scalar = names.len() == 1;
    let (names, types): (Vec<Arc<str>>, Vec<Type>) = names.into_iter().unzip();
    Ok(FromFunction { call, types, columns: names.into_iter().map(FunctionColumn::Own).collect(), scalar })
}

/// Applies a column definition list to a `record` value or to `unnest(record[])`. Execution checks each row against it.
fn bind_anonymous_rows(
    binder: &mut Binder<'_>,
    call: Expr,
    definitions: &[ColumnDefinition],
) -> Result<FromFunction, SqlError> {
    let fields = definitions.iter().map(|own| defined_column(binder, own)).collect::<Result<Vec<_>, _>>()?;
    let call = match call {
        Expr::SetCall { function, args, .. } if takes_columns(function) => {
            let rows = rows_with_columns(binder, function, args, &Vec::from_iter(fields.iter().map(|field| field.ty)))?;
            Expr::SetCall { function: &procedure::RESULT_ROWS, args: vec![rows], ty: TypeId::RECORD.into() }
        }
        Expr::SetCall { args, ty, .. } => Expr::SetCall { function: &procedure::RESULT_ROWS, args, ty },
        call => call,
    };
    expand_records(binder, call, fields)
}

fn expand_records(binder: &mut Binder<'_>, call: Expr, fields: Vec<Attribute>) -> Result<FromFunction, SqlError> {
    let call = with_defined_columns(binder, call, fields.clone())?;
    let columns = fields.into_iter().map(FunctionColumn::Attribute).collect();
    Ok(FromFunction { types: vec![column_type(&call)], call, columns, scalar: false })
}

fn bind_record_function(
    binder: &mut Binder<'_>,
    call: &Call,
    record: RecordFunction,
    definitions: &[ColumnDefinition],
    pos: u32,
) -> Result<FromFunction, SqlError> {
    let [arg] = &call.args[usize::from(populates_null_record(call))..] else {
        return Err(error_at(
            SqlState::UNDEFINED_FUNCTION,
            format!("function {} does not exist", call.name.display()),
            pos,
        ));
    };
    let arg = bind_expr(binder, &arg.value)?;
    let arg = coerce_implicit(binder, arg, record.argument)?;
    let json = Type::plain(TypeId::JSON);
    let arg = match record.argument {
        TypeId::JSON => arg,
        _ => Expr::Relabel(Box::new(arg), json),
    };
    let call = match record.set {
        true => Expr::SetCall { function: &json_record::ELEMENTS, args: vec![arg], ty: json },
        false => arg,
    };
    let mut columns = Vec::with_capacity(definitions.len());
    for definition in definitions {
        columns.push(FunctionColumn::Defined(defined_column(binder, definition)?));
    }
    Ok(FromFunction { call, types: vec![json], columns, scalar: false })
}

/// A function that returns `record` and takes its columns from a column definition list.
#[derive(Clone, Copy)]
struct RecordFunction {
    argument: TypeId,
    set: bool,
}

fn returns_record(call: &Call) -> Option<RecordFunction> {
    let (argument, set) = match call.name.last() {
        "json_to_record" => (TypeId::JSON, false),
        "jsonb_to_record" => (TypeId::JSONB, false),
        "json_to_recordset" => (TypeId::JSON, true),
        "jsonb_to_recordset" => (TypeId::JSONB, true),
        _ if !populates_null_record(call) => return None,
        "json_populate_record" => (TypeId::JSON, false),
        "jsonb_populate_record" => (TypeId::JSONB, false),
        "json_populate_recordset" => (TypeId::JSON, true),
        "jsonb_populate_recordset" => (TypeId::JSONB, true),
        _ => return None,
    };
    Some(RecordFunction { argument, set })
}

/// Recognizes calls such as `json_populate_record(NULL::record, x)`, which means `json_to_record(x)`.
fn populates_null_record(call: &Call) -> bool {
    let [base, _] = call.args.as_slice() else { return false };
    let ExprKind::Cast(value, ty) = &base.value.kind else { return false };
    call.name.last().contains("_populate_record")
        && matches!(value.kind, ExprKind::Null)
        && ty.name.display() == "record"
}

/// Expands `unnest(a, b)` to `ROWS FROM (unnest(a), unnest(b))`.
fn expand_unnest(function: &FunctionRef) -> Vec<FunctionRef> {
    match &function.call.kind {
        ExprKind::Call(call) if call.name.last() == "unnest" && call.args.len() > 1 && !call.variadic => {
            let one = |arg: &ast::Argument| {
                let call = Call { args: vec![arg.clone()], ..(**call).clone() };
                let call = ast::Expr { kind: ExprKind::Call(Box::new(call)), pos: function.call.pos };
                FunctionRef { call, columns: function.columns.clone() }
            };
            call.args.iter().map(one).collect()
        }
        _ => vec![function.clone()],
    }
}

/// Builds the expression that reads a member of a JSON object as type `ty`.
fn json_member(object: Expr, name: &str, ty: Type) -> Expr {
    let args = vec![
        object,
        Expr::Const(Datum::text(name), Type::plain(TypeId::TEXT)),
        Expr::Const(Datum::Null, Type::plain(ty.id)),
    ];
    let member = Expr::Call { function: &json_record::MEMBER, args, ty: Type { modifier: -1, ..ty } };
    match ty.modifier {
        -1 => member,
        _ => Expr::Length { arg: Box::new(member), ty, explicit: false },
    }
}

/// Returns the names and types of a function's columns. A single unnamed column takes the table alias.
fn function_columns(call: &Expr, own_name: &Arc<str>, alias: Option<&Alias>) -> Vec<(Arc<str>, Type)> {
    let single = alias.map_or_else(|| own_name.clone(), |alias| Arc::from(&*alias.name.text));
    match call {
        Expr::SetCall { function, .. } => match function.body {
            KernelBody::Set(_, columns) if columns.len() > 1 => {
                columns.iter().map(|(name, ty)| (Arc::from(*name), Type::plain(*ty))).collect()
            }
            // A named output parameter, such as `value`, keeps its name despite a table alias.
            KernelBody::Set(_, [(column, _)]) if *column != function.name => {
                vec![(Arc::from(*column), column_type(call))]
            }
            _ => vec![(single, column_type(call))],
        },
        call => vec![(single, column_type(call))],
    }
}

impl Expr {
    /// Returns the number of columns that this call produces in FROM.
    pub fn function_width(&self) -> usize {
        match self {
            Expr::SetCall { function, .. } => match function.body {
                KernelBody::Set(_, columns) => columns.len(),
                _ => 1,
            },
            _ => 1,
        }
    }
}
