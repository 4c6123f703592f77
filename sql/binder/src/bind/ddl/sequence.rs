//! CREATE and ALTER SEQUENCE.

use std::sync::Arc;

use cairn_sql_catalog::schema::{Oid, Relation, Sequence};
use cairn_sql_types::{SqlError, SqlState, TypeId};

use super::create_table::{check_relation_name_free, check_writable_schema, relation_creation_schema};
use crate::bind::dml::table_column;
use crate::bind::namespace::{find_relation, missing_relation, resolve_table, wrong_relation_kind};
use crate::bind::types::resolve_type;
use crate::bind::{Binder, error_at, type_name};
use crate::ddl::Ddl;
use cairn_sql_parser::ast::ObjectName;
use cairn_sql_parser::ast::ddl::SequenceOption;

/// Returns a sequence with PostgreSQL's default options for its type.
pub(super) fn default_sequence(schema: Oid, name: &str, ty: TypeId) -> Sequence {
    Sequence {
        oid: Oid(0),
        schema,
        name: Arc::from(name),
        ty,
        start: 1,
        increment: 1,
        min: 1,
        max: bounds(ty).1,
        cache: 1,
        cycle: false,
        owned_by: None,
        place: Oid(0),
    }
}

fn bounds(ty: TypeId) -> (i64, i64) {
    match ty {
        TypeId::INT2 => (i64::from(i16::MIN), i64::from(i16::MAX)),
        TypeId::INT4 => (i64::from(i32::MIN), i64::from(i32::MAX)),
        _ => (i64::MIN, i64::MAX),
    }
}

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

pub(super) fn create_sequence(
    binder: &mut Binder<'_>,
    name: &ObjectName,
    if_not_exists: bool,
    temporary: bool,
    options: &[SequenceOption],
) -> Result<Ddl, SqlError> {
    let schema = relation_creation_schema(binder, name, temporary)?;
    check_writable_schema(schema)?;
    let exists = check_relation_name_free(binder, schema, name.last(), if_not_exists)?;
    let base = default_sequence(schema, name.last(), TypeId::INT8);
    let (sequence, _) = apply_sequence_options(binder, base, options, true)?;
    Ok(Ddl::CreateSequence { sequence, exists })
}

pub(super) fn alter_sequence(
    binder: &mut Binder<'_>,
    name: &ObjectName,
    if_exists: bool,
    options: &[SequenceOption],
) -> Result<Ddl, SqlError> {
    let sequence = match find_relation(binder, name)? {
        Some(Relation::Sequence(sequence)) => sequence.clone(),
        Some(_) => return Err(wrong_relation_kind("sequence", name)),
        None if if_exists => {
            let notice = format!("relation \"{}\" does not exist, skipping", name.last());
            let notice = cairn_sql_parser::Notice::new(SqlState::SUCCESSFUL_COMPLETION, notice);
            return Ok(Ddl::Nothing { notice, tag: "ALTER SEQUENCE" });
        }
        None => return Err(cairn_sql_parser::position::strip(missing_relation(name))),
    };
    let (sequence, restart) = apply_sequence_options(binder, (*sequence).clone(), options, false)?;
    Ok(Ddl::AlterSequence { sequence, restart })
}

/// Applies options and validates the result. Also returns the value of RESTART. For a `new` sequence, unspecified
/// bounds follow from the type and the direction.
pub(super) fn apply_sequence_options(
    binder: &mut Binder<'_>,
    mut sequence: Sequence,
    options: &[SequenceOption],
    new: bool,
) -> Result<(Sequence, Option<i64>), SqlError> {
    let mut seen = SeenOptions::default();
    let old_ty = sequence.ty;
    for option in options {
        apply_option(binder, &mut sequence, option, new, &mut seen)?;
    }
    // A bound that equals the old type's limit changes to the new type's limit.
    let (old_min, old_max) = bounds(old_ty);
    let (follows_min, follows_max) = (sequence.min == old_min, sequence.max == old_max);
    let (type_min, type_max) = bounds(sequence.ty);
    let ascending = sequence.increment > 0;
    match seen.min {
        Some(Some(min)) => sequence.min = min,
        Some(None) => sequence.min = if ascending { 1 } else { type_min },
        None if new => sequence.min = if ascending { 1 } else { type_min },
        None if seen.ty && follows_min => sequence.min = type_min,
        None => {}
    }
    match seen.max {
        Some(Some(max)) => sequence.max = max,
        Some(None) => sequence.max = if ascending { type_max } else { -1 },
        None if new => sequence.max = if ascending { type_max } else { -1 },
        None if seen.ty && follows_max => sequence.max = type_max,
        None => {}
    }
    match seen.start {
        Some(start) => sequence.start = start,
        None if new => sequence.start = if ascending { sequence.min } else { sequence.max },
        None => {}
    }
    check_sequence(&sequence, seen.restart.flatten())?;
    let restart = seen.restart.map(|value| value.unwrap_or(sequence.start));
    Ok((sequence, restart))
}

fn apply_option(
    binder: &mut Binder<'_>,
    sequence: &mut Sequence,
    option: &SequenceOption,
    new: bool,
    seen: &mut SeenOptions,
) -> Result<(), SqlError> {
    let twice = |pos: u32| Err(error_at(SqlState::SYNTAX_ERROR, "conflicting or redundant options", pos));
    match option {
        SequenceOption::As(ty) => {
            let pos = ty.pos;
            let ty = resolve_type(binder, ty)?;
            if !matches!(ty.id, TypeId::INT2 | TypeId::INT4 | TypeId::INT8) {
                return Err(invalid("sequence type must be smallint, integer, or bigint"));
            }
            if std::mem::replace(&mut seen.ty, true) {
                return twice(pos);
            }
            sequence.ty = ty.id;
        }
        SequenceOption::Increment(step, pos) => {
            if *step == 0 {
                return Err(invalid("INCREMENT must not be zero"));
            }
            if std::mem::replace(&mut seen.increment, true) {
                return twice(*pos);
            }
            sequence.increment = *step;
        }
        SequenceOption::Min(min, pos) => {
            if seen.min.replace(*min).is_some() {
                return twice(*pos);
            }
        }
        SequenceOption::Max(max, pos) => {
            if seen.max.replace(*max).is_some() {
                return twice(*pos);
            }
        }
        SequenceOption::Start(start, pos) => {
            if seen.start.replace(*start).is_some() {
                return twice(*pos);
            }
        }
        SequenceOption::Restart(value, pos) => {
            if new {
                return Err(error_at(SqlState::SYNTAX_ERROR, "syntax error at or near \"RESTART\"", *pos));
            }
            if seen.restart.replace(*value).is_some() {
                return twice(*pos);
            }
        }
        SequenceOption::Cache(cache, pos) => {
            if *cache <= 0 {
                return Err(invalid(format!("CACHE ({cache}) must be greater than zero")));
            }
            if std::mem::replace(&mut seen.cache, true) {
                return twice(*pos);
            }
            sequence.cache = *cache;
        }
        SequenceOption::Cycle(cycle, pos) => {
            if std::mem::replace(&mut seen.cycle, true) {
                return twice(*pos);
            }
            sequence.cycle = *cycle;
        }
        SequenceOption::Name(_, pos) => {
            return Err(error_at(SqlState::SYNTAX_ERROR, "invalid sequence option SEQUENCE NAME", *pos));
        }
        SequenceOption::OwnedBy(owner, pos) => {
            if std::mem::replace(&mut seen.owner, true) {
                return twice(*pos);
            }
            let owner = resolve_owned_by(binder, sequence, owner.as_ref())?;
            let linked = sequence.owned_by.and_then(|(table, column)| Some((binder.catalog.table(table)?, column)));
            if let Some((table, _)) = linked.filter(|(table, column)| table.columns[*column].identity.is_some()) {
                let message = "cannot change ownership of identity sequence";
                let error = SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message);
                let detail = format!("Sequence \"{}\" is linked to table \"{}\".", sequence.name, table.name);
                return Err(error.detail(detail));
            }
            sequence.owned_by = owner;
        }
    }
    Ok(())
}

/// Resolves `OWNED BY table.column`.
fn resolve_owned_by(
    binder: &Binder<'_>,
    sequence: &Sequence,
    owner: Option<&ObjectName>,
) -> Result<Option<(Oid, usize)>, SqlError> {
    let Some(owner) = owner else { return Ok(None) };
    let Some((column, table)) = owner.parts.split_last().filter(|(_, table)| !table.is_empty()) else {
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, "invalid OWNED BY option")
            .hint("Specify OWNED BY table.column or OWNED BY NONE."));
    };
    let table = resolve_table(binder, &ObjectName::of(table.to_vec())).map_err(cairn_sql_parser::position::strip)?;
    if table.schema != sequence.schema {
        let message = "sequence must be in same schema as table it is linked to";
        return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    let column = table_column(&table, column).map_err(cairn_sql_parser::position::strip)?;
    Ok(Some((table.oid, column)))
}

/// The options seen so far.
#[derive(Default)]
struct SeenOptions {
    ty: bool,
    increment: bool,
    min: Option<Option<i64>>,
    max: Option<Option<i64>>,
    start: Option<i64>,
    restart: Option<Option<i64>>,
    cache: bool,
    cycle: bool,
    owner: bool,
}

/// Validates a sequence's bounds, start value and restart value.
fn check_sequence(sequence: &Sequence, restart: Option<i64>) -> Result<(), SqlError> {
    let (type_min, type_max) = bounds(sequence.ty);
    let ty = type_name(sequence.ty);
    if sequence.max > type_max || sequence.max < type_min {
        return Err(invalid(format!("MAXVALUE ({}) is out of range for sequence data type {ty}", sequence.max)));
    }
    if sequence.min < type_min || sequence.min > type_max {
        return Err(invalid(format!("MINVALUE ({}) is out of range for sequence data type {ty}", sequence.min)));
    }
    if sequence.min >= sequence.max {
        return Err(invalid(format!("MINVALUE ({}) must be less than MAXVALUE ({})", sequence.min, sequence.max)));
    }
    for (word, value) in [("START", Some(sequence.start)), ("RESTART", restart)] {
        let Some(value) = value else { continue };
        if value < sequence.min {
            return Err(invalid(format!("{word} value ({value}) cannot be less than MINVALUE ({})", sequence.min)));
        }
        if value > sequence.max {
            return Err(invalid(format!("{word} value ({value}) cannot be greater than MAXVALUE ({})", sequence.max)));
        }
    }
    Ok(())
}
