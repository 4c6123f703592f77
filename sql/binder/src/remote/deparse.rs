//! Deparsing of parts of bound statements into SQL for a participant.

use std::borrow::Cow;
use std::sync::Arc;

use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::functions::index_key_text;
use cairn_sql_catalog::schema::Table;
use cairn_sql_parser::lexer::token::TokenKind;
use cairn_sql_parser::lexer::tokenize;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, TypeId};

use super::TableReference;
use super::top_rows::TopRows;
use crate::bind::Binder;
use crate::settings::BindSettings;
use crate::tree::{ConflictAction, Expr, Insert, RelId, Statement};

/// The relation whose columns stand for parameters, which the deparser cannot print.
pub(super) const PARAMETERS: RelId = RelId(u32::MAX);

/// Prints expressions for a participant, with parameter values inlined.
pub struct RemoteDeparser<'a> {
    /// The catalog, for the names of types.
    pub catalog: &'a Catalog,
    /// The session's binder settings.
    pub settings: &'a BindSettings,
    /// The context for formatting values.
    pub eval: &'a EvalContext<'a>,
    /// The statement's parameter values.
    pub params: &'a [Datum],
}

impl Binder<'_> {
    /// Returns the `search_path` under which a participant, which has no roles, resolves names as this binder does. The
    /// temporary schema is omitted, because a statement that uses temporary objects is never sent unchanged.
    pub fn remote_search_path(&self) -> String {
        let path = self.search_path().into_iter().filter(|schema| !schema.is_temporary_schema());
        list(path.filter_map(|schema| self.catalog.schema_by_oid(schema)).map(|schema| quote_ident(&schema.name)))
    }
}

impl RemoteDeparser<'_> {
    /// Prints the conjunction of the reference's conditions that participants can evaluate. Returns `None` if there are
    /// none.
    pub fn conditions(&self, reference: &TableReference) -> Option<String> {
        let texts = Vec::from_iter(reference.conditions.iter().filter_map(|own| self.over_table(reference, own)));
        (!texts.is_empty()).then(|| texts.join(" AND "))
    }

    /// If a query needs only the first rows of a table on each shard, returns that relation and the WHERE, ORDER BY
    /// and LIMIT clauses that select them. `count` evaluates LIMIT and OFFSET.
    #[doc(hidden)]
    pub fn top_rows(&self, query: &Statement, count: impl Fn(&Expr) -> Option<i64>) -> Option<(RelId, String)> {
        let TopRows { scan, filter, order, limit, offset } = TopRows::of(query)?;
        let rows = count(&limit)?.checked_add(offset.as_ref().map_or(Some(0), &count)?)?;
        let mut text = String::new();
        if let Some(filter) = &filter {
            text = format!(" WHERE {}", self.over_table(&scan, filter)?);
        }
        // A constant would be read as a position in the select list.
        for (at, key) in order.iter().filter(|key| !key.expr.columns().is_empty()).enumerate() {
            text += if at == 0 { " ORDER BY " } else { ", " };
            text += &self.over_table(&scan, &key.expr)?;
            text += if key.descending { " DESC" } else { "" };
            text += if key.nulls_first { " NULLS FIRST" } else { " NULLS LAST" };
        }
        Some((scan.rel, format!("{text} LIMIT {rows}")))
    }

    /// Prints an expression over one table, if its replica sets can evaluate it.
    fn over_table(&self, reference: &TableReference, expr: &Expr) -> Option<String> {
        let name = |rel: RelId, at: usize| {
            let column = reference.table.columns.get(at).filter(|column| rel == reference.rel && !column.dropped);
            column.map(|column| quote_ident(&column.name))
        };
        let known = self.catalog.types_needed([&reference.table]);
        let has_unknown_type = |part: &Expr| {
            let ty = part.ty().id;
            ty.is_user_defined() && known.iter().all(|own| own.id != ty.element().unwrap_or(ty))
        };
        let expr = with_user(expr.clone(), &self.settings.user).ok().filter(|expr| !expr.any(has_unknown_type))?;
        self.named(&expr, &name).ok().filter(|text| !self.may_be_overridden(text))
    }

    /// Prints a condition on one table for repeated use. Returns the position and type of each parameter that it has
    /// renumbered, or `None` if a participant cannot evaluate it.
    #[doc(hidden)]
    pub fn with_parameters(&self, table: &Arc<Table>, condition: &Expr) -> Option<(String, Vec<(usize, TypeId)>)> {
        let known = self.catalog.types_needed([table]);
        let is_unfit = |part: &Expr| {
            let ty = part.ty().id.element().unwrap_or(part.ty().id);
            match part {
                _ if ty.is_user_defined() => known.iter().all(|own| own.id != ty),
                // The text of other constants depends on settings.
                Expr::Const(..) => !matches!(
                    ty,
                    TypeId::BOOL
                        | TypeId::INT2
                        | TypeId::INT4
                        | TypeId::INT8
                        | TypeId::NUMERIC
                        | TypeId::TEXT
                        | TypeId::VARCHAR
                        | TypeId::BPCHAR
                        | TypeId::UUID
                ),
                _ => matches!(ty, TypeId::RECORD | TypeId::UNKNOWN),
            }
        };
        if condition.needs_coordinator() || condition.any(Expr::is_subquery) || condition.any(is_unfit) {
            return None;
        }
        let mut used = Vec::new();
        let condition = with_parameter_columns(condition.clone(), &mut used).ok()?;
        let name = |rel: RelId, at: usize| match rel == PARAMETERS {
            true => Some(format!("${at}")),
            false => table.columns.get(at).map(|column| quote_ident(&column.name)),
        };
        Some((self.named(&condition, &name).ok().filter(|text| !self.may_be_overridden(text))?, used))
    }

    /// Prints a column's new value as an expression over the old row, in the catalog's stored form.
    pub fn new_value(&self, table: &Table, value: &Expr) -> Result<String, SqlError> {
        self.stored(as_assigned(value), &|_, column| table.columns.get(column).map(|column| quote_ident(&column.name)))
    }

    /// Prints the ON CONFLICT clause, with `own` as the table's alias.
    pub fn conflict(&self, insert: &Insert) -> Result<String, SqlError> {
        let Some(conflict) = &insert.on_conflict else { return Ok(String::new()) };
        let table = &insert.table;
        let column = |column: usize| quote_ident(&table.columns[column].name);
        let arbiter = match conflict.arbiter.map(|arbiter| table.index(arbiter)) {
            None => String::new(),
            Some(None) => format!("({})", list(table.primary_key().iter().map(|at| column(*at)))),
            Some(Some(index)) if index.is_exclusion() => format!("ON CONSTRAINT {}", quote_ident(&index.name)),
            Some(Some(index)) => {
                let keys = list(index.columns.iter().map(|key| index_key_text(table, key)));
                let filter = index.predicate.as_ref().map_or_else(String::new, |only| format!(" WHERE {only}"));
                self.catalog.with_all_names(&format!("({keys}){filter}"), &[]).into_owned()
            }
        };
        let ConflictAction::Update { excluded, assignments, filter } = &conflict.action else {
            return Ok(format!("ON CONFLICT {arbiter} DO NOTHING"));
        };
        let name = |rel: RelId, at: usize| {
            let row = if rel == *excluded { "excluded" } else { "own" };
            table.columns.get(at).map(|column| format!("{row}.{}", quote_ident(&column.name)))
        };
        let set =
            |(at, value): &(usize, Expr)| Ok(format!("{} = {}", column(*at), self.named(as_assigned(value), &name)?));
        let set = assignments.iter().map(set).collect::<Result<Vec<_>, SqlError>>()?.join(", ");
        let filter = filter.as_ref().map(|filter| self.named(filter, &name)).transpose()?;
        let filter = filter.map_or_else(String::new, |filter| format!(" WHERE {filter}"));
        Ok(format!("ON CONFLICT {arbiter} DO UPDATE SET {set}{filter}"))
    }

    /// Returns whether a user's function or type, which a shard may have too, could replace a built-in one in this text
    /// through `search_path`.
    pub(super) fn may_be_overridden(&self, text: &str) -> bool {
        self.catalog.routines().any(|own| contains_word(text, &format!("{}(", quote_ident(&own.name))))
            || self.catalog.user_types().any(|own| text.contains(&format!("::{}", quote_ident(&own.name))))
    }

    pub(super) fn named(
        &self,
        expr: &Expr,
        column: &dyn Fn(RelId, usize) -> Option<String>,
    ) -> Result<String, SqlError> {
        Ok(self.catalog.with_all_names(&self.stored(expr, column)?, &[]).into_owned())
    }

    fn stored(&self, expr: &Expr, column: &dyn Fn(RelId, usize) -> Option<String>) -> Result<String, SqlError> {
        let expr = with_statement_time(expr.clone(), self.eval.settings.statement_start)?;
        if expr.needs_coordinator() || expr.any(Expr::is_subquery) {
            return Err(SqlError::unsupported("evaluating this expression for each row of a remote table"));
        }
        let expr = with_values(expr, self.params)?;
        Binder::new(self.catalog, self.settings, self.eval, Vec::new()).deparse(&expr, column)
    }
}

fn contains_word(text: &str, word: &str) -> bool {
    text.match_indices(word).any(|(at, _)| !text[..at].ends_with(|last: char| last.is_alphanumeric() || last == '_'))
}

fn list(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(", ")
}

/// Strips the coercions that an assignment adds. They would be printed as explicit casts, which truncate a string where
/// the assignment fails.
pub(super) fn as_assigned(value: &Expr) -> &Expr {
    let is_length = |part: &Expr| matches!(part, Expr::Length { explicit: false, .. });
    match value {
        Expr::Length { arg, explicit: false, .. } => arg,
        Expr::ArrayCast { arg, element, .. } if element.any(is_length) => arg,
        Expr::Call { function, args, .. } if function.name == "domain_check" => as_assigned(&args[0]),
        value => value,
    }
}

fn with_statement_time(expr: Expr, time: i64) -> Result<Expr, SqlError> {
    match expr {
        Expr::Call { function, ty, .. } if function.name == "statement_timestamp" => {
            Ok(Expr::Const(Datum::Timestamptz(time), ty))
        }
        expr => expr.map_children(&mut |child| with_statement_time(child, time)),
    }
}

/// Replaces `current_user`, which is always the login user on a participant.
pub(super) fn with_user(expr: Expr, user: &str) -> Result<Expr, SqlError> {
    match expr {
        _ if super::is_current_user(&expr) => Ok(Expr::Const(Datum::text(user), expr.ty())),
        expr => expr.map_children(&mut |child| with_user(child, user)),
    }
}

fn with_parameter_columns(expr: Expr, used: &mut Vec<(usize, TypeId)>) -> Result<Expr, SqlError> {
    match expr {
        Expr::Param(at, ty) => {
            used.push((at, ty.id));
            Ok(Expr::Column(PARAMETERS, used.len(), ty))
        }
        expr => expr.map_children(&mut |child| with_parameter_columns(child, used)),
    }
}

fn with_values(expr: Expr, params: &[Datum]) -> Result<Expr, SqlError> {
    match expr {
        Expr::Param(at, ty) => Ok(Expr::Const(params.get(at).cloned().unwrap_or(Datum::Null), ty)),
        expr => expr.map_children(&mut |child| with_values(child, params)),
    }
}

/// Casts each parameter of a user-defined type to that type by name, because type OIDs differ on participants. Its
/// entry in `types` becomes 0, so that the participant infers it, or `bytea` if the text does not use the parameter.
pub fn with_named_types<'t>(text: &'t str, types: &mut [TypeId], catalog: &Catalog) -> Result<Cow<'t, str>, SqlError> {
    if !types.iter().any(|ty| ty.is_user_defined()) {
        return Ok(text.into());
    }
    let given = types.to_vec();
    types.iter_mut().filter(|ty| ty.is_user_defined()).for_each(|ty| *ty = TypeId::BYTEA);
    let (mut named, mut done) = (String::with_capacity(text.len()), 0);
    for token in tokenize(text)? {
        let TokenKind::Param(number @ 1..) = token.kind else { continue };
        let ty = given.get(number as usize - 1).filter(|ty| ty.is_user_defined());
        if let Some(name) = ty.and_then(|ty| catalog.type_name(*ty, &[])) {
            named.push_str(&text[done..token.start as usize]);
            named.push_str(&format!("(${number}::{name})"));
            (done, types[number as usize - 1]) = (token.end as usize, TypeId(0));
        }
    }
    Ok((named + &text[done..]).into())
}

/// Returns the text of the statement that an EXPLAIN explains.
pub fn explained_text(text: &str) -> Result<&str, SqlError> {
    let tokens = tokenize(text)?;
    let is_among = |at: usize, words: &[&str]| {
        let kind = tokens.get(at).map(|token| &token.kind);
        matches!(kind, Some(TokenKind::Word(word)) if words.contains(&&**word))
    };
    let is = |at: usize, sign: char| {
        tokens.get(at).is_some_and(|token| matches!(token.kind, TokenKind::Punct(own) if own == sign))
    };
    // The parenthesis may start a query instead of an option list.
    let has_options = is(1, '(') && !is(2, '(') && !is_among(2, &["select", "values", "table", "with"]);
    let first = match has_options {
        true => (2..tokens.len()).find(|at| is(at - 1, ')')),
        false => (1..tokens.len()).find(|at| !is_among(*at, &["analyze", "analyse", "verbose"])),
    };
    Ok(first.map_or("", |first| &text[tokens[first].start as usize..]))
}
