//! Constants, types, operators and functions in stored SQL. A stored text must have the same meaning in every session,
//! regardless of its search path, time zone and date style. See [`cairn_sql_catalog::functions::stored_text`] for how
//! it is shown.

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::functions::stored_text::extension_tag;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::kernel::{EvalContext, EvalSettings, NoCatalogHost};
use cairn_sql_types::user::{MARK, marked};
use cairn_sql_types::{Datum, Type, TypeId};

use super::Binder;
use super::expr::literal::{depends_on_session, output_value};
use cairn_sql_parser::ast::{self, ExprKind, TypeName};
use cairn_sql_parser::lexer::token::Pos;
use cairn_sql_parser::lexer::tokenize;

impl Binder<'_> {
    /// Returns the text of a constant in the default formats. Enum labels are written as their ranks, also inside
    /// arrays and rows, so that they survive a rename.
    pub(crate) fn stored_literal(&self, value: &Datum, ty: Type) -> String {
        let time_zone = self.context.settings.time_zone;
        let settings = &EvalSettings { time_zone, ..EvalSettings::default() };
        match ty.id.is_user_defined() {
            true => output_value(&EvalContext { settings, host: &NoCatalogHost }, value, ty),
            false => output_value(&EvalContext { settings, host: self.context.host }, value, ty),
        }
    }
}

/// In the text of a view, replaces the literal at `pos` if another session could read it as a different value.
pub(super) fn rewrite_literal(binder: &mut Binder<'_>, text: &str, pos: Pos, value: &Datum, ty: Type) {
    if binder.view_edits.is_none() {
        return;
    }
    let written = quoted(text);
    let rest = binder.source.get(pos as usize..).unwrap_or_default();
    // A literal in another notation, such as E'...', is left unchanged.
    let Some(after) = rest.strip_prefix(&written).filter(|after| !after.trim_start().starts_with('\'')) else {
        return;
    };
    let stored = match value {
        Datum::Oid(oid) if ty.id == TypeId::REGCLASS => qualified_relation(binder, Oid(*oid)),
        // `interval '-1' day` and `interval '-1'` have the same text.
        _ if ty.id == TypeId::INTERVAL && ty.modifier >= 0 => None,
        _ if ty.id.is_user_defined() || depends_on_session(ty.id, text) => Some(binder.stored_literal(value, ty)),
        _ => None,
    };
    let Some(stored) = stored.filter(|stored| stored != text) else { return };
    // Showing the labels inside an array or a row requires the constant's type.
    let needs_type = stored.contains(MARK) && !stored.starts_with(MARK) && !after.starts_with("::");
    let cast = if needs_type { format!("::{}", ty.name()) } else { String::new() };
    if let Some(rewrites) = &mut binder.view_edits {
        let end = pos + written.len() as Pos;
        // The cast would rename an output column: see `preserve_output_name`.
        let alias = if needs_type && rewrites.contains(&(end, end, String::new())) { " AS \"?column?\"" } else { "" };
        rewrites.push((pos, end, quoted(&stored) + &cast + alias));
    }
}

/// In the text of a view, tags the operator or function `name` at `pos` if it belongs to an extension.
pub(super) fn rewrite_extension_name(binder: &mut Binder<'_>, oid: u32, name: &str, pos: Pos) {
    let Some(rewrites) = &mut binder.view_edits else { return };
    let (before, rest) = binder.source.split_at_checked(pos as usize).unwrap_or_default();
    let is_written = rest.get(..name.len()).is_some_and(|written| written.eq_ignore_ascii_case(name));
    let is_qualified = before.ends_with('.') || rest.get(name.len()..).is_some_and(|after| after.starts_with('.'));
    let tag = extension_tag(oid, name);
    if is_written && !is_qualified && !tag.is_empty() && !before.ends_with(&tag) {
        rewrites.push((pos, pos, tag));
    }
}

fn qualified_relation(binder: &Binder<'_>, oid: Oid) -> Option<String> {
    let (schema, name, _) = binder.catalog.relation_by_oid(oid)?.identity();
    let schema = binder.catalog.schema_by_oid(schema).filter(|schema| schema.oid != Oid::PG_CATALOG)?;
    Some(format!("{}.{}", quote_ident(&schema.name), quote_ident(&name)))
}

fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// In the text of a view, replaces a type's name with its marked OID, so that the view survives a rename.
pub(super) fn rewrite_type(binder: &mut Binder<'_>, name: &TypeName, ty: TypeId) {
    // An array type that is written by its own name, such as `_mood`, is stored as its element type with `[]`.
    replace_type_name(binder, name, || match ty.element() {
        Some(element) => format!("{}[]", marked(element)),
        None => marked(ty),
    });
}

/// Replaces a type's name in stored SQL. Its modifiers and array dimensions remain.
pub(super) fn replace_type_name(binder: &mut Binder<'_>, name: &TypeName, stored: impl FnOnce() -> String) {
    let Some(rewrites) = &mut binder.view_edits else { return };
    let Some(last) = name.name.parts.last() else { return };
    let rest = binder.source.get(last.pos as usize..).unwrap_or_default();
    let length = match rest.strip_prefix('"') {
        // A doubled quote does not end a name.
        Some(quoted) => {
            let mut end = 0;
            while let Some(at) = quoted[end..].find('"') {
                end += at + 1;
                if !quoted[end..].starts_with('"') {
                    break;
                }
                end += 1;
            }
            end + 1
        }
        None => rest.find(|c: char| !c.is_alphanumeric() && !matches!(c, '_' | '$' | MARK)).unwrap_or(rest.len()),
    };
    rewrites.push((name.name.pos(), last.pos + length as u32, stored()));
}

/// In stored SQL, gives an output column its `name` as an alias if it is named after a type whose name is replaced. The
/// end of any other column without a name gets an empty edit, because it may be a literal that is cast later.
pub(super) fn preserve_output_name(binder: &mut Binder<'_>, target: &ast::Target, name: &str) {
    let (Some(rewrites), (end, _)) = (&mut binder.view_edits, target.label) else { return };
    // A target that the binder has generated is not in the text.
    if target.alias.is_some() || end <= target.expr.pos {
        return;
    }
    if is_named_after_replaced_type(rewrites, &target.expr, name) {
        rewrites.push((end, end, format!(" AS {}", quote_ident(name))));
    } else if name == "?column?" && binder.source.get(target.expr.pos as usize..).is_some_and(|it| it.starts_with('\''))
    {
        rewrites.push((end, end, String::new()));
    }
}

/// In stored SQL, gives a FROM item such as `CAST(1 AS number)` its `name` and `columns` as an alias, if it is named
/// after a type whose name is replaced.
pub(super) fn preserve_item_name<'c>(
    binder: &mut Binder<'_>,
    table: &ast::TableRef,
    name: &str,
    columns: impl Iterator<Item = &'c str>,
) {
    let (Some(rewrites), ast::TableRefKind::Function { calls, ordinality }) = (&mut binder.view_edits, &table.kind)
    else {
        return;
    };
    let is_renamed = |function: &ast::FunctionRef| {
        is_named_after_replaced_type(rewrites, &function.call, &super::output_name(&function.call))
    };
    if table.alias.is_some() || !calls.iter().any(is_renamed) {
        return;
    }
    let Some(end) = function_item_end(&binder.source, table.pos, *ordinality) else { return };
    let columns: Vec<String> = columns.map(quote_ident).collect();
    rewrites.push((end, end, format!(" AS {}({})", quote_ident(name), columns.join(", "))));
}

/// Returns the end of the function item at `start`: of its first parentheses, or of the WITH ORDINALITY after them.
fn function_item_end(source: &str, start: Pos, ordinality: bool) -> Option<Pos> {
    let (tokens, mut depth) = (tokenize(source).ok()?, 0);
    let close = tokens.iter().position(|token| {
        let text = source.get(token.start as usize..token.end as usize).filter(|_| token.start >= start);
        depth += i32::from(text == Some("(")) - i32::from(text == Some(")"));
        depth == 0 && text == Some(")")
    })?;
    tokens.get(close + if ordinality { 2 } else { 0 }).map(|token| token.end)
}

fn is_named_after_replaced_type(rewrites: &[(Pos, Pos, String)], expr: &ast::Expr, name: &str) -> bool {
    match &expr.kind {
        ExprKind::Subscript(arg, _) | ExprKind::Collate(arg, _) => is_named_after_replaced_type(rewrites, arg, name),
        ExprKind::Cast(_, ty) => ty.name.last() == name && rewrites.iter().any(|(from, ..)| *from == ty.name.pos()),
        _ => false,
    }
}
