//! Functions that compare, combine, edit and rank `tsvector` values.

use rustc_hash::FxHashSet;

use super::tsvector;
use crate::datum::{Array, Datum};
use crate::error::{SqlError, SqlState};
use crate::functions::args::{Answer, Arg};
use crate::functions::array::texts;
use crate::functions::declare::{f, functions, raw};
use crate::functions::packed::Bytes;
use crate::functions::types::{INT2_ARRAY, TEXT, TEXT_ARRAY};
use crate::kernel::{Body, EvalContext};
use crate::large;
use crate::text_search::query::Query;
use crate::text_search::rank::{DEFAULT_WEIGHTS, Ranking};
use crate::text_search::vector::{Position, Vector, WEIGHT_LABELS, from_lexemes, weight_of};
use crate::text_search::vector_io::check_length;
use crate::ty::TypeId;

/// Returns the elements of an array of lexemes, without NULLs.
fn lexemes(array: &Array) -> FxHashSet<&str> {
    array.elements.iter().filter_map(|element| <&str>::get(Some(element)).ok()).collect()
}

fn parse_weight(label: &str) -> Result<u8, SqlError> {
    let unknown = || SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("unrecognized weight: \"{label}\""));
    label.chars().next().and_then(weight_of).ok_or_else(unknown)
}

/// Sets the weight of the listed lexemes, or of all.
fn set_weight(vector: Vector<'_>, label: &str, only: Option<&Array>) -> Result<Datum, SqlError> {
    let (weight, only) = (parse_weight(label)?, only.map(lexemes));
    tsvector(vector.map(|entry| {
        let is_listed = only.as_ref().is_none_or(|only| only.contains(entry.text()));
        Some(entry.positions().map(move |old| if is_listed { Position { weight, ..old } } else { old }))
    }))
}

fn delete(vector: Vector<'_>, unwanted: &FxHashSet<&str>) -> Result<Datum, SqlError> {
    tsvector(vector.map(|entry| (!unwanted.contains(entry.text())).then(|| entry.positions())))
}

fn filter(vector: Vector<'_>, labels: &Array) -> Result<Datum, SqlError> {
    let mut wanted = [false; 4];
    for label in &labels.elements {
        let Datum::Text(label) = label else {
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "weight array may not contain nulls"));
        };
        wanted[usize::from(parse_weight(label)?)] = true;
    }
    tsvector(vector.map(|entry| {
        let positions: Vec<Position> = entry.positions().filter(|own| wanted[usize::from(own.weight)]).collect();
        (!positions.is_empty()).then_some(positions)
    }))
}

fn from_array(array: &Array) -> Result<Datum, SqlError> {
    let mut all = Vec::new();
    for element in &array.elements {
        let Datum::Text(lexeme) = element else {
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "lexeme array may not contain nulls"));
        };
        if lexeme.is_empty() {
            return Err(SqlError::new(SqlState::of(b"2200F"), "lexeme array may not contain empty strings"));
        }
        check_length(lexeme)?;
        all.push((&**lexeme, Vec::new()));
    }
    tsvector(from_lexemes(all))
}

fn unnest(_: &EvalContext<'_>, args: &[Datum]) -> Result<Vec<Vec<Datum>>, SqlError> {
    let mut rows = Vec::new();
    for entry in Vector::get(args.first())?.entries() {
        let column = |ty, value: fn(Position) -> Datum| {
            (!entry.is_stripped()).then(|| Array::from_elements(ty, entry.positions().map(value).collect())).answer()
        };
        let positions = column(TypeId::INT2, |own| Datum::Int2(own.at as i16))?;
        let weights = column(TEXT, |own| Datum::text(WEIGHT_LABELS[usize::from(own.weight)].to_string()))?;
        rows.push(vec![Datum::text(entry.text()), positions, weights]);
    }
    Ok(rows)
}

/// Reads the `weights` argument. A negative weight selects the default.
fn rank_weights(array: &Array) -> Result<[f32; 4], SqlError> {
    let invalid = |state, problem: &str| Err(SqlError::new(state, format!("array of weight {problem}")));
    if array.dimensions.len() != 1 {
        return invalid(SqlState::ARRAY_SUBSCRIPT_ERROR, "must be one-dimensional");
    }
    if array.elements.len() < DEFAULT_WEIGHTS.len() {
        return invalid(SqlState::ARRAY_SUBSCRIPT_ERROR, "is too short");
    }
    if array.elements.iter().any(Datum::is_null) {
        return invalid(SqlState::NULL_VALUE_NOT_ALLOWED, "must not contain nulls");
    }
    let mut weights = DEFAULT_WEIGHTS;
    for (weight, given) in weights.iter_mut().zip(&array.elements) {
        match f32::get(Some(given))? {
            given if given > 1.0 => {
                return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "weight out of range"));
            }
            given if given >= 0.0 => *weight = given,
            _ => {}
        }
    }
    Ok(weights)
}

/// Implements all forms of `ts_rank`, or of `ts_rank_cd` if `COVERS` is set.
fn rank<const COVERS: bool>(context: &EvalContext<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
    let (weights, rest) = match args {
        [Datum::Array(weights), rest @ ..] => (rank_weights(weights)?, rest),
        _ => (DEFAULT_WEIGHTS, args),
    };
    let (vector, query) = (Vector::get(rest.first())?, Query::get(rest.get(1))?);
    let Some(query) = query.0.as_ref().filter(|_| vector.len() > 0) else { return Ok(Datum::Float4(0.0)) };
    let ranking =
        Ranking { vector, query, weights, normalization: <Option<i32> as Arg>::get(rest.get(2))?.unwrap_or(0) };
    let check = &mut large::interrupt_check(context.host);
    if COVERS { ranking.by_cover_density(check).answer() } else { ranking.by_frequency(check).answer() }
}

functions! {
    3616 tsvector_lt(TSVECTOR, TSVECTOR) -> BOOL = f!(|a: Bytes, b: Bytes| a < b);
    3617 tsvector_le(TSVECTOR, TSVECTOR) -> BOOL = f!(|a: Bytes, b: Bytes| a <= b);
    3618 tsvector_eq(TSVECTOR, TSVECTOR) -> BOOL = f!(|a: Bytes, b: Bytes| a == b);
    3619 tsvector_ne(TSVECTOR, TSVECTOR) -> BOOL = f!(|a: Bytes, b: Bytes| a != b);
    3620 tsvector_ge(TSVECTOR, TSVECTOR) -> BOOL = f!(|a: Bytes, b: Bytes| a >= b);
    3621 tsvector_gt(TSVECTOR, TSVECTOR) -> BOOL = f!(|a: Bytes, b: Bytes| a > b);
    3622 tsvector_cmp(TSVECTOR, TSVECTOR) -> INT4 = f!(|a: Bytes, b: Bytes| a.cmp(&b) as i32);
    3623 strip(TSVECTOR) -> TSVECTOR = f!(|a: Vector| tsvector(a.map(|_| Some(None::<Position>))));
    3624 setweight(TSVECTOR, CHAR) -> TSVECTOR = f!(|a: Vector, label: &str| set_weight(a, label, None));
    3320 setweight(TSVECTOR, CHAR, TEXT_ARRAY) -> TSVECTOR =
        f!(|a: Vector, label: &str, only: &Array| set_weight(a, label, Some(only)));
    3625 tsvector_concat(TSVECTOR, TSVECTOR) -> TSVECTOR = f!(|a: Vector, b: Vector| tsvector(a.concat(b)));
    3711 length(TSVECTOR) -> INT4 = f!(|a: Vector| a.len() as i32);
    3319 ts_filter(TSVECTOR, CHAR_ARRAY) -> TSVECTOR = f!(|a: Vector, labels: &Array| filter(a, labels));
    3321 ts_delete(TSVECTOR, TEXT) -> TSVECTOR = f!(|a: Vector, one: &str| delete(a, &FxHashSet::from_iter([one])));
    3323 ts_delete(TSVECTOR, TEXT_ARRAY) -> TSVECTOR = f!(|a: Vector, all: &Array| delete(a, &lexemes(all)));
    3322 unnest(TSVECTOR) -> RECORD =
        Body::Set(unnest, &[("lexeme", TEXT), ("positions", INT2_ARRAY), ("weights", TEXT_ARRAY)]);
    3326 tsvector_to_array(TSVECTOR) -> TEXT_ARRAY = f!(|a: Vector| texts(a.entries().map(|entry| entry.text())));
    3327 array_to_tsvector(TEXT_ARRAY) -> TSVECTOR = f!(|array: &Array| from_array(array));
    3703 ts_rank(FLOAT4_ARRAY, TSVECTOR, TSQUERY, INT4) -> FLOAT4 = raw(rank::<false>);
    3704 ts_rank(FLOAT4_ARRAY, TSVECTOR, TSQUERY) -> FLOAT4 = raw(rank::<false>);
    3705 ts_rank(TSVECTOR, TSQUERY, INT4) -> FLOAT4 = raw(rank::<false>);
    3706 ts_rank(TSVECTOR, TSQUERY) -> FLOAT4 = raw(rank::<false>);
    3707 ts_rank_cd(FLOAT4_ARRAY, TSVECTOR, TSQUERY, INT4) -> FLOAT4 = raw(rank::<true>);
    3708 ts_rank_cd(FLOAT4_ARRAY, TSVECTOR, TSQUERY) -> FLOAT4 = raw(rank::<true>);
    3709 ts_rank_cd(TSVECTOR, TSQUERY, INT4) -> FLOAT4 = raw(rank::<true>);
    3710 ts_rank_cd(TSVECTOR, TSQUERY) -> FLOAT4 = raw(rank::<true>);
}
