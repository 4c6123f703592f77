//! Constraints of CREATE TABLE and ALTER TABLE ADD.

use std::sync::Arc;

use cairn_sql_catalog::acl::Privileges;
use cairn_sql_catalog::notes::ColumnNotes;
use cairn_sql_catalog::schema::{
    Check, Column, Deferral, ForeignAction, Index, Method, Oid, Relation, Table, TableKey,
};
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::resolve::operator;
use cairn_sql_types::{SqlError, SqlState, Type, TypeId};

use super::choose_name::{
    UsedNames, choose_constraint_name, choose_relation_name, is_relation_name_used, join_column_names,
};
use super::exclusion::bind_exclusion_constraint;
use super::index::check_indexable;
use super::keys::{NewKey, bind_key, check_immediate};
use crate::bind::access::check_columns;
use crate::bind::defaults::bind_check_condition;
use crate::bind::namespace::{find_relation, resolve_table};
use crate::bind::scope::{ScopeColumn, ScopeItem};
use crate::bind::{Binder, error_at, type_name};
use crate::ddl::{CreateTable, NewColumn, NewForeignKey};
use crate::tree::Expr;
use cairn_sql_parser::ast::ddl::{Constraint, ConstraintKind, Foreign};
use cairn_sql_parser::ast::{self, Name};

/// A column of the table being created or altered, with the properties that constraints need.
#[derive(Clone, Debug)]
pub(crate) struct KeyColumn {
    pub(crate) name: Arc<str>,
    pub(crate) ty: Type,
    pub(crate) domain: Option<TypeId>,
    pub(crate) dropped: bool,
    pub(crate) generated: bool,
    pub(crate) notes: ColumnNotes,
}

impl KeyColumn {
    /// Returns the type of a reference to the column, with its collation.
    pub(super) fn value_type(&self, binder: &Binder<'_>) -> Type {
        binder.catalog.annotated_type(self.ty, self.domain, self.notes.collation).of_domain(None)
    }
}

impl From<&NewColumn> for KeyColumn {
    fn from(column: &NewColumn) -> Self {
        let (ty, generated, notes) = (column.ty, column.generated, column.notes.clone());
        Self { name: Arc::from(column.name.as_str()), ty, domain: column.domain, dropped: false, generated, notes }
    }
}

impl From<&Column> for KeyColumn {
    fn from(column: &Column) -> Self {
        let (name, notes) = (column.name.clone(), column.notes.clone());
        Self { name, ty: column.ty, domain: column.domain, dropped: column.dropped, generated: column.generated, notes }
    }
}

pub(super) fn bind_table_constraints(
    binder: &mut Binder<'_>,
    table: &mut CreateTable,
    constraints: &[Constraint],
    used_names: &mut UsedNames,
) -> Result<(), SqlError> {
    let columns: Vec<KeyColumn> = table.columns.iter().map(KeyColumn::from).collect();
    // Reserve explicit names first, so that generated names avoid them.
    for constraint in constraints {
        let Some(name) = &constraint.name else { continue };
        if used_names.constraints.iter().any(|known| **known == *name.text) {
            let message = match constraint.kind {
                ConstraintKind::Check(_) => format!("check constraint \"{}\" already exists", name.text),
                _ => format!("constraint \"{}\" for relation \"{}\" already exists", name.text, table.name),
            };
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
        }
        used_names.constraints.push(name.text.to_string());
    }
    for constraint in constraints {
        match &constraint.kind {
            ConstraintKind::PrimaryKey(_) | ConstraintKind::Unique(_) if constraint.options.index.is_some() => {
                let message = "cannot use an existing index in CREATE TABLE";
                return Err(SqlError::unsupported_message(message).at(constraint.pos + 1));
            }
            ConstraintKind::PrimaryKey(names) => {
                if table.primary_key.is_some() || table.uniques.iter().any(|index| index.primary) {
                    let message = format!("multiple primary keys for table \"{}\" are not allowed", table.name);
                    return Err(error_at(SqlState::INVALID_TABLE_DEFINITION, message, constraint.pos));
                }
                let key = key_columns(&columns, names, "primary key", constraint.pos)?;
                for index in &key {
                    table.columns[*index].not_null = true;
                }
                match bind_key(binder, (table.schema, &table.name), &columns, key, constraint, used_names)? {
                    NewKey::Clustered(name, key) => table.primary_key = Some((name, key)),
                    NewKey::Index(index) => table.uniques.push(index),
                }
            }
            ConstraintKind::Unique(names) => {
                let key = key_columns(&columns, names, "unique", constraint.pos)?;
                // PostgreSQL creates no second index for a duplicate unnamed constraint.
                let repeated = |known: &Index| {
                    known.plain_columns().is_some_and(|known| known == key)
                        && known.deferral == constraint.attributes.deferral
                        && known.nulls_equal == constraint.options.nulls_equal
                };
                let is_primary = |other: &Constraint| {
                    matches!(&other.kind, ConstraintKind::PrimaryKey(own)
                        if key_columns(&columns, own, "primary key", other.pos).is_ok_and(|own| own == key))
                        && other.attributes.deferral == constraint.attributes.deferral
                        && !constraint.options.nulls_equal
                        && constraint.options.include.is_empty()
                        && other.options.include.is_empty()
                };
                if constraint.name.is_none()
                    && (table.uniques.iter().any(repeated) || constraints.iter().any(is_primary))
                {
                    continue;
                }
                if let NewKey::Index(index) =
                    bind_key(binder, (table.schema, &table.name), &columns, key, constraint, used_names)?
                {
                    table.uniques.push(index);
                }
            }
            ConstraintKind::Exclude(exclude) => {
                let own = (table.schema, table.name.clone());
                table.uniques.push(bind_exclusion_constraint(
                    binder,
                    (own.0, &own.1),
                    &columns,
                    constraint,
                    exclude,
                    used_names,
                )?);
            }
            ConstraintKind::Check(expr) => {
                let check =
                    bind_check_constraint(binder, table.schema, &table.name, &columns, constraint, expr, used_names)?;
                // A new table has no rows that could violate it.
                table.checks.push(Check { not_valid: false, ..check });
            }
            ConstraintKind::Foreign(_) => {}
            _ => return Err(SqlError::internal("unexpected column constraint among table constraints")),
        }
    }
    // Foreign keys come last, because a self-reference needs the table's primary key and unique constraints.
    for constraint in constraints {
        if let ConstraintKind::Foreign(foreign) = &constraint.kind {
            let own = ReferencingTable {
                oid: None,
                schema: table.schema,
                name: &table.name,
                keys: Keys::of(table.primary_key.as_ref().map(|(_, key)| key), table.uniques.iter()),
            };
            let key = bind_foreign_key(binder, &own, &columns, constraint, foreign, used_names)?;
            table.foreign_keys.push(NewForeignKey { not_valid: false, ..key });
        }
    }
    Ok(())
}

/// Returns the positions of a key's columns. `what` is `primary key` or `unique`.
pub(super) fn key_columns(columns: &[KeyColumn], names: &[Name], what: &str, pos: u32) -> Result<Vec<usize>, SqlError> {
    let mut key = Vec::with_capacity(names.len());
    for name in names {
        let index =
            columns.iter().position(|column| !column.dropped && *column.name == *name.text).ok_or_else(|| {
                let message = format!("column \"{}\" named in key does not exist", name.text);
                error_at(SqlState::UNDEFINED_COLUMN, message, pos)
            })?;
        if key.contains(&index) {
            let message = format!("column \"{}\" appears twice in {what} constraint", name.text);
            return Err(error_at(SqlState::DUPLICATE_COLUMN, message, pos));
        }
        check_btree_indexable(columns[index].ty.id)?;
        key.push(index);
    }
    check_key_width(key.len())?;
    Ok(key)
}

/// Returns a key's explicit name, which must be free, or generates one.
pub(super) fn choose_key_name(
    binder: &Binder<'_>,
    schema: Oid,
    table: &str,
    constraint: &Constraint,
    columns: Option<&str>,
    used_names: &mut UsedNames,
) -> Result<String, SqlError> {
    if let Some(name) = &constraint.name {
        if is_relation_name_used(binder, schema, &name.text, used_names)
            || used_names.relations.iter().any(|known| **known == *name.text)
        {
            let message = format!("relation \"{}\" already exists", name.text);
            return Err(SqlError::new(SqlState::DUPLICATE_TABLE, message));
        }
        used_names.relations.push(name.text.to_string());
        return Ok(name.text.to_string());
    }
    Ok(match columns {
        None => choose_relation_name(binder, schema, (table, ""), "pkey", used_names),
        Some(columns) => choose_relation_name(binder, schema, (table, columns), "key", used_names),
    })
}

/// Binds a CHECK constraint to its name and stored text.
pub(super) fn bind_check_constraint(
    binder: &mut Binder<'_>,
    schema: Oid,
    table: &str,
    columns: &[KeyColumn],
    constraint: &Constraint,
    syntax: &ast::Expr,
    used_names: &mut UsedNames,
) -> Result<Check, SqlError> {
    let rel = binder.new_rel();
    let scope = ScopeItem {
        name: Some(Arc::from(table)),
        schema: None,
        original: None,
        columns: columns
            .iter()
            .enumerate()
            .filter(|(_, column)| !column.dropped)
            .map(|(index, column)| ScopeColumn {
                name: column.name.clone(),
                expr: Expr::Column(rel, index, column.value_type(binder)),
                source: None,
            })
            .collect(),
        qualified: true,
        unqualified: true,
        rel: Some(rel),
        table: None,
        row: None,
        scalar_function: false,
        nullable: false,
    };
    let expr = binder.without_folding(|binder| bind_check_condition(binder, syntax, scope))?;
    if expr.any(|part| {
        matches!(
            part,
            Expr::Scalar(..) | Expr::ArraySubquery(..) | Expr::Exists { .. } | Expr::QuantifiedSubquery { .. }
        )
    }) {
        return Err(error_at(
            SqlState::FEATURE_NOT_SUPPORTED,
            "cannot use subquery in check constraint",
            first_subquery_pos(syntax),
        ));
    }
    let text = binder.deparse(&expr, &|_, column| columns.get(column).map(|column| quote_ident(&column.name)))?;
    let mut used: Vec<usize> = expr.columns().into_iter().map(|(_, column, _)| column).collect();
    used.sort_unstable();
    used.dedup();
    let name = match (&constraint.name, used.as_slice()) {
        (Some(name), _) => name.text.to_string(),
        (None, [only]) => choose_constraint_name(binder, schema, (table, &columns[*only].name), "check", used_names),
        (None, _) => choose_constraint_name(binder, schema, (table, ""), "check", used_names),
    };
    Ok(Check {
        name: name.into(),
        expression: text.into(),
        not_valid: constraint.attributes.not_valid,
        no_inherit: constraint.attributes.no_inherit,
        ..Check::default()
    })
}

/// Binds a foreign key. Both sides must have the same number of columns, of comparable types, and the referenced
/// ones must be a key.
pub(super) fn bind_foreign_key(
    binder: &mut Binder<'_>,
    own: &ReferencingTable<'_>,
    columns: &[KeyColumn],
    constraint: &Constraint,
    foreign: &Foreign,
    used_names: &mut UsedNames,
) -> Result<NewForeignKey, SqlError> {
    let mut referencing = Vec::with_capacity(foreign.columns.len());
    for name in &foreign.columns {
        let index = columns.iter().position(|column| !column.dropped && *column.name == *name.text);
        referencing.push(index.ok_or_else(|| {
            let message = format!("column \"{}\" referenced in foreign key constraint does not exist", name.text);
            SqlError::new(SqlState::UNDEFINED_COLUMN, message)
        })?);
    }
    if referencing.iter().any(|index| columns[*index].generated) {
        let refused = |action| match action {
            ForeignAction::SetNull => Some("SET NULL"),
            ForeignAction::SetDefault => Some("SET DEFAULT"),
            _ => None,
        };
        let cascade = (foreign.on_update == ForeignAction::Cascade).then_some("CASCADE");
        let clause = match (refused(foreign.on_update).or(cascade), refused(foreign.on_delete)) {
            (Some(_), _) => Some("ON UPDATE"),
            (None, Some(_)) => Some("ON DELETE"),
            (None, None) => None,
        };
        if let Some(clause) = clause {
            let message = format!("invalid {clause} action for foreign key constraint containing generated column");
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
    }
    let to_itself = match find_relation(binder, &foreign.target)? {
        None => foreign.target.last() == own.name,
        Some(found) => own.oid == Some(found.identity().2),
    };
    let target = if to_itself {
        None
    } else {
        Some(resolve_table(binder, &foreign.target).map_err(cairn_sql_parser::position::strip)?)
    };
    let target_name = target.as_ref().map_or(own.name, |table| &*table.name).to_owned();
    let (names, keys) = match &target {
        None => (columns.to_vec(), own.keys.clone()),
        // A self-reference sees the columns and keys that this statement adds.
        Some(table) if Some(table.oid) == own.oid => (columns.to_vec(), own.keys.clone()),
        Some(table) => (table.columns.iter().map(KeyColumn::from).collect(), Keys::of_table(table)),
    };
    if let Some(table) = &target {
        check_columns(binder, &Relation::Table(table.clone()), Privileges::REFERENCES, &[])?;
        check_persistence(own.schema, table)?;
    }
    let target_columns = referenced_columns(foreign, &names, &keys, &target_name)?;
    if let Some(table) = &target {
        check_columns(binder, &Relation::Table(table.clone()), Privileges::REFERENCES, &target_columns)?;
    }
    let set_on_delete = set_columns(foreign, columns, &referencing)?;
    if target_columns.len() != referencing.len() {
        let message = "number of referencing and referenced columns for foreign key disagree";
        return Err(SqlError::new(SqlState::INVALID_FOREIGN_KEY, message));
    }
    let label = join_column_names(foreign.columns.iter().map(|name| &*name.text));
    let name = match &constraint.name {
        Some(name) => name.text.to_string(),
        None => choose_constraint_name(binder, own.schema, (own.name, &label), "fkey", used_names),
    };
    for (from, to) in referencing.iter().zip(&target_columns) {
        let [from, to] = [&columns[*from], &names[*to]].map(|own| (&*own.name, own.ty.id));
        check_foreign_key_types(&name, from, to)?;
    }
    if let Some(table) = &target {
        binder.record_table_use(table.oid, false);
    }
    Ok(NewForeignKey {
        name,
        columns: referencing,
        target,
        target_columns,
        on_delete: foreign.on_delete,
        on_update: foreign.on_update,
        set_on_delete,
        match_full: foreign.match_full,
        deferral: constraint.attributes.deferral,
        not_valid: constraint.attributes.not_valid,
    })
}

/// Raises 42P16 for a foreign key between a temporary and a permanent table.
fn check_persistence(own: Oid, target: &Table) -> Result<(), SqlError> {
    let message = match (own.is_temporary_schema(), target.is_temporary()) {
        (true, false) => "constraints on temporary tables may reference only temporary tables",
        (false, true) => "constraints on permanent tables may reference only permanent tables",
        _ => return Ok(()),
    };
    Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message))
}

/// Resolves the column list of ON DELETE SET NULL or SET DEFAULT.
fn set_columns(foreign: &Foreign, columns: &[KeyColumn], referencing: &[usize]) -> Result<Vec<usize>, SqlError> {
    let column = |name: &Name| {
        let found = columns.iter().position(|column| !column.dropped && *column.name == *name.text);
        let found = found.ok_or_else(|| {
            let message = format!("column \"{}\" referenced in foreign key constraint does not exist", name.text);
            SqlError::new(SqlState::UNDEFINED_COLUMN, message)
        })?;
        if referencing.contains(&found) {
            return Ok(found);
        }
        let message =
            format!("column \"{}\" referenced in ON DELETE SET action must be part of foreign key", name.text);
        Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message))
    };
    let mut set = Vec::with_capacity(foreign.set_on_delete.len());
    for name in &foreign.set_on_delete {
        let column = column(name)?;
        if !set.contains(&column) {
            set.push(column);
        }
    }
    Ok(set)
}

/// Returns the position of the first subquery in an expression.
pub(crate) fn first_subquery_pos(syntax: &ast::Expr) -> u32 {
    let mut pos = None;
    cairn_sql_parser::ast::walk::queries(syntax, &mut |query| pos = pos.or(Some(query.pos)));
    // Point at the opening parenthesis.
    pos.map_or(syntax.pos, |pos| pos.saturating_sub(1))
}

/// The table on which a foreign key is defined.
pub(crate) struct ReferencingTable<'a> {
    /// `None` while the table is being created.
    pub(crate) oid: Option<Oid>,
    pub(crate) schema: Oid,
    pub(crate) name: &'a str,
    pub(crate) keys: Keys,
}

/// The keys of a table that a foreign key may reference.
#[derive(Clone, Debug, Default)]
pub(crate) struct Keys {
    pub(crate) all: Vec<ReferencedKey>,
}

/// A primary key or a non-partial unique index on plain columns.
#[derive(Clone, Debug)]
pub(crate) struct ReferencedKey {
    pub(crate) columns: Vec<usize>,
    pub(crate) primary: bool,
    pub(crate) deferral: Deferral,
}

impl Keys {
    /// Collects the keys from the clustered primary key, if any, and the unique indexes.
    pub(crate) fn of<'i>(primary: Option<&Vec<usize>>, uniques: impl Iterator<Item = &'i Index>) -> Self {
        let mut keys = Keys::default();
        if let Some(columns) = primary {
            keys.add_primary(columns.clone());
        }
        uniques.for_each(|index| keys.add(index));
        keys
    }

    /// Collects the keys of an existing table.
    pub(crate) fn of_table(table: &Table) -> Self {
        let primary = match &table.key {
            TableKey::Primary { columns, .. } => Some(columns),
            TableKey::RowId => None,
        };
        Keys::of(primary, table.indexes.iter().map(|index| &**index))
    }

    pub(crate) fn add_primary(&mut self, columns: Vec<usize>) {
        self.all.push(ReferencedKey { columns, primary: true, deferral: Deferral::Never });
    }

    pub(crate) fn add(&mut self, index: &Index) {
        if index.unique
            && index.is_total()
            && let Some(columns) = index.plain_columns()
        {
            self.all.push(ReferencedKey { columns, primary: index.primary, deferral: index.deferral });
        }
    }
}

/// Resolves the referenced columns, which must form a non-deferrable key. The default is the primary key.
fn referenced_columns(
    foreign: &Foreign,
    columns: &[KeyColumn],
    keys: &Keys,
    table: &str,
) -> Result<Vec<usize>, SqlError> {
    if foreign.target_columns.is_empty() {
        let primary = keys.all.iter().find(|key| key.primary).ok_or_else(|| {
            let message = format!("there is no primary key for referenced table \"{table}\"");
            SqlError::new(SqlState::UNDEFINED_OBJECT, message)
        })?;
        check_immediate(primary.deferral, true, table)?;
        return Ok(primary.columns.clone());
    }
    let mut found = Vec::with_capacity(foreign.target_columns.len());
    for name in &foreign.target_columns {
        let index = columns.iter().position(|column| !column.dropped && *column.name == *name.text);
        found.push(index.ok_or_else(|| {
            let message = format!("column \"{}\" referenced in foreign key constraint does not exist", name.text);
            SqlError::new(SqlState::UNDEFINED_COLUMN, message)
        })?);
    }
    let sorted = |key: &[usize]| {
        let mut key = key.to_vec();
        key.sort_unstable();
        key
    };
    let mut fitting = keys.all.iter().filter(|key| sorted(&key.columns) == sorted(&found)).peekable();
    let first = fitting.peek().map(|key| key.deferral);
    if fitting.any(|key| !key.deferral.is_deferrable()) {
        return Ok(found);
    }
    if let Some(deferral) = first {
        check_immediate(deferral, false, table)?;
    }
    let message = format!("there is no unique constraint matching given keys for referenced table \"{table}\"");
    Err(SqlError::new(SqlState::INVALID_FOREIGN_KEY, message))
}

/// Raises 42804 unless a column, given by its name and type, can reference another.
#[doc(hidden)]
pub fn check_foreign_key_types(
    constraint: &str,
    (from_name, from): (&str, TypeId),
    (to_name, to): (&str, TypeId),
) -> Result<(), SqlError> {
    // The referencing type must cast implicitly to the referenced one: `numeric` cannot reference an integer column.
    let rank = |ty: TypeId| match ty {
        TypeId::INT2 | TypeId::INT4 | TypeId::INT8 => Some(0),
        TypeId::NUMERIC => Some(1),
        TypeId::FLOAT4 | TypeId::FLOAT8 => Some(2),
        _ => None,
    };
    let lossy = rank(from) > rank(to) && rank(to).is_some();
    if !lossy && operator("=", Some(to), from).is_ok() {
        return Ok(());
    }
    Err(SqlError::new(
        SqlState::DATATYPE_MISMATCH,
        format!("foreign key constraint \"{constraint}\" cannot be implemented"),
    )
    .detail(format!(
        "Key columns \"{}\" and \"{}\" are of incompatible types: {} and {}.",
        from_name,
        to_name,
        type_name(from),
        type_name(to)
    )))
}

/// The maximum number of columns in an index, as in PostgreSQL.
const KEY_COLUMNS_MAX: usize = 32;

/// Raises 54011 if an index has too many columns.
pub(super) fn check_key_width(columns: usize) -> Result<(), SqlError> {
    if columns <= KEY_COLUMNS_MAX {
        return Ok(());
    }
    let message = format!("cannot use more than {KEY_COLUMNS_MAX} columns in an index");
    Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, message))
}

/// Raises 42704 for a type without a default btree operator class, and 0A000 for one without a key encoding.
pub(super) fn check_btree_indexable(ty: TypeId) -> Result<(), SqlError> {
    check_indexable(Method::Btree, ty, None)
}
