//! Column name resolution. Each nested query has a level that lists its FROM items and CTEs. A name is resolved from
//! the innermost level outwards, and each level that it crosses records an outer reference.
//!
//! ```text
//! levels:  [ outer query ][ subquery ][ nested subquery ]   <- searched from the right
//! level:   items of FROM, each with columns; WITH names; aggregates and windows found so far
//! ```

use std::sync::Arc;

use cairn_sql_catalog::schema::Oid;
use cairn_sql_types::{SqlError, SqlState};

use super::{Binder, Place, at};
use crate::procedure::variables::ambiguous as ambiguous_variable;
use crate::syntax::ast::{Name, display};
use crate::syntax::token::Pos;
use crate::tree::{AggregateCall, CteId, Expr, RelId, WindowCall};
use cairn_sql_types::Type;

/// A column of a FROM item.
#[derive(Clone, Debug)]
pub(crate) struct ScopeColumn {
    pub(crate) name: Arc<str>,
    /// The column's value. For a merged column of a FULL JOIN, this is a COALESCE.
    pub(crate) expr: Expr,
    /// The relation and attribute number that it comes from.
    pub(crate) source: Option<(Oid, i16)>,
}

/// A FROM item for name resolution, like PostgreSQL's `ParseNamespaceItem`.
#[derive(Clone, Debug)]
pub(crate) struct ScopeItem {
    /// The alias, or the relation's name.
    pub(crate) name: Option<Arc<str>>,
    /// The schema of a relation without an alias, for `schema.table.column`.
    pub(crate) schema: Option<Arc<str>>,
    /// The relation's name if an alias hides it, for hints.
    pub(crate) original: Option<Arc<str>>,
    pub(crate) columns: Vec<ScopeColumn>,
    /// Whether qualified references (`name.column`) can use this item.
    pub(crate) qualified: bool,
    /// Whether unqualified references can use its columns.
    pub(crate) unqualified: bool,
    /// The base relation, for system columns and locking.
    pub(crate) rel: Option<RelId>,
    /// The OID of its table or system relation.
    pub(crate) table: Option<Oid>,
    /// Whether it is a scalar function, whose alias also names its only column.
    pub(crate) scalar_function: bool,
    /// Whether it is on the nullable side of an outer join, where its whole-row value can be NULL.
    pub(crate) missable: bool,
}

/// A CTE in scope.
#[derive(Clone, Debug)]
pub(crate) struct ScopeCte {
    pub(crate) name: Arc<str>,
    pub(crate) id: CteId,
    pub(crate) columns: Vec<(Arc<str>, Type)>,
    /// Whether it can be referenced at this point.
    pub(crate) open: Open,
    /// The number of references from its own recursive term.
    pub(crate) self_references: usize,
    /// The total number of references.
    pub(crate) references: usize,
    /// The columns of enclosing queries that it uses.
    pub(crate) outer: Vec<OuterColumn>,
}

/// Whether and how a CTE can be referenced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Open {
    /// It is completely bound.
    Closed,
    /// Its recursive term is being bound, and may refer to it once.
    Recursive,
    /// Its non-recursive term is being bound.
    Refused,
    /// It modifies data and has no RETURNING clause.
    Silent,
}

/// A column of an enclosing query: relation, position, type.
pub(crate) type OuterColumn = (RelId, usize, Type);

/// One query level.
#[derive(Debug, Default)]
pub(crate) struct Level {
    pub(crate) items: Vec<ScopeItem>,
    /// FROM items that exist but are not visible, as without LATERAL. They are used for hints.
    pub(crate) hidden: Vec<ScopeItem>,
    pub(crate) ctes: Vec<ScopeCte>,
    /// The names of the CTEs that are not bound yet.
    pub(crate) later_ctes: Vec<Box<str>>,
    /// The columns of enclosing levels that this level uses.
    pub(crate) outer: Vec<OuterColumn>,
    pub(crate) aggregates: Vec<AggregateCall>,
    pub(crate) windows: Vec<WindowCall>,
    /// The definitions in the WINDOW clause.
    pub(crate) window_names: Vec<(Name, crate::syntax::ast::WindowSpec)>,
    /// The arguments of each GROUPING call, to be matched with the keys later.
    pub(crate) groupings: Vec<(Vec<Expr>, Pos)>,
    /// The position of each reference to a column of this level, for error messages.
    pub(crate) uses: Vec<(RelId, usize, Pos)>,
    /// Whether an aggregate's arguments are being bound.
    pub(crate) in_aggregate: bool,
    pub(crate) in_window: bool,
    /// The relation through which subqueries refer to this level's aggregates.
    pub(crate) aggregate_rel: Option<RelId>,
    /// The clause of this level that contains the subquery being bound.
    pub(crate) place: Option<super::Place>,
    /// The enclosing `CASE` or `COALESCE`, in which set-returning functions are not allowed.
    pub(crate) conditional: Option<&'static str>,
}

/// A resolved column and the level that it belongs to.
pub(crate) struct Found {
    pub(crate) level: usize,
    pub(crate) column: ScopeColumn,
}

impl ScopeItem {
    fn column(&self, name: &str) -> Result<Option<&ScopeColumn>, ()> {
        let mut found = self.columns.iter().filter(|column| &*column.name == name);
        match (found.next(), found.next()) {
            (_, Some(_)) => Err(()),
            (found, None) => Ok(found),
        }
    }
}

impl Binder<'_> {
    pub(crate) fn level(&mut self) -> &mut Level {
        if self.levels.is_empty() {
            self.levels.push(Level::default());
        }
        self.levels.last_mut().expect("a level was just pushed")
    }

    /// Runs `bind` in a new level and returns the level's outer references with the result.
    pub(crate) fn in_new_level<T>(
        &mut self,
        bind: impl FnOnce(&mut Self) -> Result<T, SqlError>,
    ) -> Result<(T, Vec<OuterColumn>), SqlError> {
        self.stack.check()?;
        self.levels.push(Level::default());
        let result = bind(self);
        let level = self.levels.pop().unwrap_or_default();
        Ok((result?, level.outer))
    }

    /// Returns the outermost level in which names are resolved.
    pub(super) fn floor(&self) -> usize {
        self.parameters.unwrap_or_default()
    }

    /// Runs `bind` with no enclosing query visible, as for views, defaults and checks.
    pub(crate) fn isolated<T>(&mut self, bind: impl FnOnce(&mut Self) -> Result<T, SqlError>) -> Result<T, SqlError> {
        self.stack.check()?;
        let (levels, parameters) = (std::mem::take(&mut self.levels), self.parameters.take());
        let result = bind(self);
        (self.levels, self.parameters) = (levels, parameters);
        result
    }

    /// Binds a column or variable name and records outer references.
    pub(crate) fn column_ref(&mut self, parts: &[Name], pos: Pos) -> Result<Expr, SqlError> {
        if parts.len() > 4 {
            let message = format!("improper qualified name (too many dotted names): {}", display(parts));
            return Err(at(SqlState::SYNTAX_ERROR, message, pos));
        }
        if let Some(variable) = self.variable(parts, pos)? {
            return Ok(variable);
        }
        let found = match parts {
            [name] => self.find_unqualified(&name.text, pos)?,
            [.., _] => self.find_qualified(parts, pos)?,
            [] => return Err(SqlError::internal("a column has a name")),
        };
        let Some(found) = found else { return Err(self.unknown_column(parts, pos)) };
        self.note_use(&found, pos);
        Ok(found.column.expr)
    }

    /// Resolves a name as a PL/pgSQL variable. Raises 42702 if it also matches a column.
    fn variable(&mut self, parts: &[Name], pos: Pos) -> Result<Option<Expr>, SqlError> {
        let Some(variables) = self.variables else { return Ok(None) };
        let Some((at, ty)) = variables.find(parts) else { return Ok(None) };
        let column = match parts {
            [name] => self.find_unqualified(&name.text, pos),
            _ => self.find_qualified(parts, pos),
        };
        if matches!(column, Ok(Some(_))) {
            return Err(ambiguous_variable(parts));
        }
        variables.note(parts, &self.source, at);
        Ok(Some(Expr::Param(at, ty)))
    }

    /// Records the position of a column reference, and adds it as an outer reference to every level that it crosses.
    pub(crate) fn note_use(&mut self, found: &Found, pos: Pos) {
        let columns = found.column.expr.columns();
        for level in &mut self.levels[found.level + 1..] {
            for column in &columns {
                if !level.outer.contains(column) {
                    level.outer.push(*column);
                }
            }
        }
        let level = &mut self.levels[found.level];
        level.uses.extend(columns.iter().map(|(rel, column, _)| (*rel, *column, pos)));
    }

    /// Looks up an unqualified column name.
    pub(crate) fn find_unqualified(&self, name: &str, pos: Pos) -> Result<Option<Found>, SqlError> {
        for (at_level, level) in self.levels.iter().enumerate().skip(self.floor()).rev() {
            let mut found: Option<&ScopeColumn> = None;
            for item in level.items.iter().filter(|item| item.unqualified) {
                let column = item.column(name).map_err(|()| ambiguous(name, pos))?;
                match (column, found) {
                    (Some(_), Some(_)) => return Err(ambiguous(name, pos)),
                    (Some(column), None) => found = Some(column),
                    (None, _) => {}
                }
            }
            if let Some(column) = found {
                return Ok(Some(Found { level: at_level, column: column.clone() }));
            }
        }
        Ok(None)
    }

    /// Looks up `table.column`, `schema.table.column` or `database.schema.table.column`.
    fn find_qualified(&self, parts: &[Name], pos: Pos) -> Result<Option<Found>, SqlError> {
        let (column, qualifier) = parts.split_last().expect("a qualified name has parts");
        let (level, item) = self.find_item(qualifier, pos)?;
        match item.column(&column.text) {
            Err(()) => Err(ambiguous(&column.text, pos)),
            Ok(Some(found)) => Ok(Some(Found { level, column: found.clone() })),
            Ok(None) => Ok(None),
        }
    }

    /// Resolves a qualifier to a FROM item and its level.
    pub(crate) fn find_item(&self, qualifier: &[Name], pos: Pos) -> Result<(usize, &ScopeItem), SqlError> {
        let (schema, name) = match qualifier {
            [name] => (None, &*name.text),
            [schema, name] => (Some(&*schema.text), &*name.text),
            [database, schema, name] => {
                self.check_database(database, &display(qualifier))?;
                (Some(&*schema.text), &*name.text)
            }
            _ => {
                let message = format!("improper qualified name (too many dotted names): {}", display(qualifier));
                return Err(at(SqlState::SYNTAX_ERROR, message, pos));
            }
        };
        for (at_level, level) in self.levels.iter().enumerate().skip(self.floor()).rev() {
            let mut matching = level.items.iter().filter(|item| item.qualified && item.answers_to(schema, name));
            match (matching.next(), matching.next()) {
                (Some(_), Some(_)) => {
                    let message = format!("table reference \"{name}\" is ambiguous");
                    return Err(at(SqlState::of(b"42P09"), message, pos));
                }
                (Some(item), None) => return Ok((at_level, item)),
                (None, _) => {}
            }
        }
        Err(self.missing_item(schema, name, pos))
    }

    /// Returns the 42P01 error for a qualifier that matches no visible FROM item.
    fn missing_item(&self, schema: Option<&str>, name: &str, pos: Pos) -> SqlError {
        let mut all = self.levels.iter().flat_map(|level| level.items.iter().chain(&level.hidden));
        if all.clone().any(|item| item.answers_to(schema, name)) {
            let message = format!("invalid reference to FROM-clause entry for table \"{name}\"");
            return at(SqlState::UNDEFINED_TABLE, message, pos).hint(format!(
                "There is an entry for table \"{name}\", but it cannot be referenced from this part of the query."
            ));
        }
        let aliased = all.find(|item| item.original.as_deref() == Some(name) && item.name.as_deref() != Some(name));
        if let Some(alias) = aliased.and_then(|item| item.name.as_deref()) {
            let message = format!("invalid reference to FROM-clause entry for table \"{name}\"");
            return at(SqlState::UNDEFINED_TABLE, message, pos)
                .hint(format!("Perhaps you meant to reference the table alias \"{alias}\"."));
        }
        at(SqlState::UNDEFINED_TABLE, format!("missing FROM-clause entry for table \"{name}\""), pos)
    }

    /// Returns the error for an unknown column, with PostgreSQL's hints.
    fn unknown_column(&self, parts: &[Name], pos: Pos) -> SqlError {
        if let [name] = parts
            && matches!(&*name.text, "ctid" | "xmin" | "xmax" | "cmin" | "cmax")
        {
            let message = match self.place {
                Place::Check => format!("system column \"{}\" reference in check constraint is invalid", name.text),
                Place::Generated => {
                    format!("cannot use system column \"{}\" in column generation expression", name.text)
                }
                _ => String::new(),
            };
            if !message.is_empty() {
                return at(SqlState::INVALID_COLUMN_REFERENCE, message, pos);
            }
        }
        let message = match parts {
            [name] => format!("column \"{}\" does not exist", name.text),
            _ => format!("column {} does not exist", display(parts)),
        };
        let error = at(SqlState::UNDEFINED_COLUMN, message, pos);
        let name = parts.last().map_or("", |name| &name.text);
        let unreachable = self.levels.iter().flat_map(|level| {
            let invisible = level.items.iter().filter(|item| !item.unqualified);
            level.hidden.iter().chain(invisible)
        });
        let mut owners =
            unreachable.filter(|item| parts.len() == 1 && item.columns.iter().any(|column| &*column.name == name));
        if let Some(owner) = owners.next().and_then(|item| item.name.as_deref()) {
            return error.hint(format!(
                "There is a column named \"{name}\" in table \"{owner}\", but it cannot be referenced from this part of the query."
            ));
        }
        match self.similar_column(parts) {
            Some(similar) => error.hint(format!("Perhaps you meant to reference the column \"{similar}\".")),
            None => error,
        }
    }

    /// Returns the column with the most similar name, if there is a single close match.
    fn similar_column(&self, parts: &[Name]) -> Option<String> {
        let (name, qualifier) = parts.split_last()?;
        let qualifier = qualifier.last().map(|part| &*part.text);
        let mut best: Vec<(usize, String)> = Vec::new();
        for item in self.levels.iter().flat_map(|level| &level.items) {
            let Some(table) = item.name.as_deref() else { continue };
            if qualifier.is_some_and(|qualifier| qualifier != table) {
                continue;
            }
            for column in &item.columns {
                let distance = super::edit_distance(&name.text, &column.name);
                if distance <= 3 && distance * 2 <= name.text.len() {
                    best.push((distance, format!("{table}.{}", column.name)));
                }
            }
        }
        best.sort();
        best.dedup();
        match best.as_slice() {
            [only] => Some(only.1.clone()),
            [first, second, ..] if first.0 < second.0 => Some(first.1.clone()),
            _ => None,
        }
    }

    /// Raises 0A000 for a reference to another database.
    pub(crate) fn check_database(&self, name: &Name, shown: &str) -> Result<(), SqlError> {
        if *name.text == *self.settings.database {
            return Ok(());
        }
        let message = format!("cross-database references are not implemented: \"{shown}\"");
        Err(at(SqlState::FEATURE_NOT_SUPPORTED, message, name.pos))
    }
}

impl ScopeItem {
    pub(crate) fn answers_to(&self, schema: Option<&str>, name: &str) -> bool {
        self.name.as_deref() == Some(name) && schema.is_none_or(|schema| self.schema.as_deref() == Some(schema))
    }
}

fn ambiguous(name: &str, pos: Pos) -> SqlError {
    at(SqlState::AMBIGUOUS_COLUMN, format!("column reference \"{name}\" is ambiguous"), pos)
}
