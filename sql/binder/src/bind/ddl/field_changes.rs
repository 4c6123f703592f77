//! Edits of stored SQL after a change of a composite type's fields, including those of a relation's row type. The text is
//! bound in the catalog from before the change, to find the names that select such a field.

use std::sync::Arc;

use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::policy::PolicyCondition;
use cairn_sql_catalog::schema::{Oid, Table, View, ViewSource};
use cairn_sql_parser::grammar::parse_expression;
use cairn_sql_parser::lexer::token::TokenKind;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::user::UserKind;
use cairn_sql_types::{SqlError, Type, TypeId};

use super::domain::bind_value_condition;
use crate::bind::Binder;
use crate::bind::defaults::unaliased_table_scope;
use crate::bind::expr::bind_expr;
use crate::bind::references::References;
use crate::bind::scope::ScopeItem;
use crate::bind::stored_text::{function_item_end, tokens_from};
use crate::dependencies::{Columns, Renamer, current_columns, with_column_aliases};
use crate::tree::Expr;

/// The composite types whose fields a command has changed.
#[derive(Debug)]
pub struct FieldChanges {
    /// Each type, with its fields before and after. A field keeps its number.
    types: Vec<(TypeId, Columns, Columns)>,
    /// The names that a field has lost or gained.
    names: Vec<Arc<str>>,
}

/// Stored SQL, with what its names can refer to.
#[derive(Clone, Copy, Debug)]
pub enum StoredText<'a> {
    /// A view's query.
    View(&'a ViewSource),
    /// A policy's condition on a table.
    Policy(&'a Arc<Table>, &'a PolicyCondition),
    /// An expression over a table's row, or over `old` and `new`.
    OfTable(&'a Arc<Table>, &'a str),
    /// A check of a domain with this base type.
    OfDomain(Type, &'a str),
}

impl FieldChanges {
    /// Compares these relations and composite types in two catalogs.
    pub fn between(before: &Catalog, after: &Catalog, objects: &[Oid]) -> Self {
        let mut changes = Self { types: Vec::new(), names: Vec::new() };
        for object in objects {
            let Some(ty) = TypeId::user(UserKind::Composite, object.0) else { continue };
            let columns = current_columns(before, *object).zip(current_columns(after, *object));
            let Some((old, new)) = columns.or_else(|| attributes(before, after, ty)) else { continue };
            let changed = old.iter().chain(&new).filter(|field| old.contains(field) != new.contains(field));
            changes.names.extend(changed.map(|(_, name)| name.clone()));
            changes.types.push((ty, old, new));
        }
        changes
    }

    /// Returns whether a text contains a name that a field has lost or gained.
    pub fn may_affect(&self, text: &str) -> bool {
        !self.names.is_empty()
            && tokens_from(text, 0).any(|token| match &token.kind {
                TokenKind::Word(word) | TokenKind::Quoted(word) => self.names.iter().any(|name| **name == **word),
                _ => false,
            })
    }

    /// Renames the fields that a text selects, and gives column aliases to its functions in FROM.
    pub(super) fn edit(&self, renamer: &mut Renamer<'_>, text: &str, references: &References) {
        for (ty, old, new) in &self.types {
            for (name, _) in references.fields.iter().filter(|(_, of)| of == ty) {
                let number = old.iter().find(|(_, own)| **own == *name.text).map(|(number, _)| number);
                if let Some((_, now)) = new.iter().find(|(own, now)| Some(own) == number && **now != *name.text) {
                    renamer.edits.extend(references.replacement(text, name, quote_ident(now)));
                }
            }
            for item in references.functions.iter().filter(|item| item.ty == *ty) {
                let ordinality = item.ordinality.then(|| (usize::MAX, Arc::<str>::from("ordinality")));
                let [old, new]: [Columns; 2] = [old, new].map(|own| own.iter().chain(&ordinality).cloned().collect());
                let Some(list) = renamer.column_aliases(old, &new, item.alias.as_ref()) else { continue };
                renamer.edits.extend(match &item.alias {
                    Some(alias) => Some(with_column_aliases(text, alias, list)),
                    None => function_item_end(text, item.pos, item.ordinality)
                        .map(|end| (end, end, format!(" {}{list}", quote_ident(&item.name)))),
                });
            }
        }
    }
}

/// Numbers the attributes of a composite type in two catalogs. They match by name, unless only one name has changed.
fn attributes(before: &Catalog, after: &Catalog, ty: TypeId) -> Option<(Columns, Columns)> {
    let numbered = |catalog: &Catalog| -> Option<Columns> {
        Some(catalog.user_type(ty)?.attributes()?.iter().map(|own| own.name.clone()).enumerate().collect())
    };
    let (old, mut new) = (numbered(before)?, numbered(after)?);
    if old.len() != new.len() || old.iter().zip(&new).filter(|(old, new)| old != new).count() > 1 {
        for (number, name) in &mut new {
            *number = old.iter().position(|(_, own)| *own == *name).unwrap_or(old.len() + *number);
        }
    }
    Some((old, new))
}

impl Binder<'_> {
    /// Returns whether a view selects a field of a composite type, or has a function of that type in FROM.
    #[doc(hidden)]
    pub fn selects_fields_of(mut self, view: &View, ty: TypeId) -> bool {
        view.source.as_ref().is_some_and(|source| self.analyze_view(source).is_ok())
            && (self.references.fields.iter().any(|(_, of)| *of == ty)
                || self.references.functions.iter().any(|item| item.ty == ty))
    }

    /// Returns the text that has the same meaning after the changes. Returns `None` if it needs no edit or is invalid.
    #[doc(hidden)]
    pub fn after_field_changes(mut self, stored: StoredText<'_>, changes: &FieldChanges) -> Option<String> {
        let text = match stored {
            StoredText::View(source) => &*source.text,
            StoredText::Policy(_, condition) => &*condition.text,
            StoredText::OfTable(_, text) | StoredText::OfDomain(_, text) => text,
        };
        if !changes.may_affect(text) {
            return None;
        }
        (self.source, self.view_edits, self.view_bindings) = (text.into(), Some(Vec::new()), Some(Arc::from([])));
        let is_valid = self.unchecked(|binder| match stored {
            StoredText::View(source) => binder.analyze_view(source).is_ok(),
            StoredText::Policy(table, condition) => binder.policy_references(table, condition).is_some(),
            StoredText::OfTable(table, _) => bind_over_row(binder, table, text).is_ok(),
            StoredText::OfDomain(base, _) => parse_expression(text)
                .and_then(|syntax| bind_value_condition(binder, &syntax, Expr::Element(base)))
                .is_ok(),
        });
        let mut renamer = Renamer::new(text, &[], self.catalog).ok().filter(|_| is_valid)?;
        changes.edit(&mut renamer, text, &self.references);
        (!renamer.edits.is_empty()).then(|| renamer.finish())
    }
}

fn bind_over_row(binder: &mut Binder<'_>, table: &Arc<Table>, text: &str) -> Result<(), SqlError> {
    let rel = binder.new_rel();
    let row = unaliased_table_scope(binder, table, rel)?;
    let named = |name: &str| ScopeItem { name: Some(name.into()), unqualified: false, ..row.clone() };
    binder.level().items = vec![named("old"), named("new"), ScopeItem { qualified: false, ..row.clone() }];
    bind_expr(binder, &parse_expression(text)?).map(drop)
}
