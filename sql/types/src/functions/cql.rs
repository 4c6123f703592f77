//! Functions over the tables that CQL creates: the token of a partition key, and the removal of expired cells.
//! `docs/formats/cql.md` describes the stored values.

use std::collections::BTreeMap;

use cairn_base::key_hash::cassandra_token;
use serde::{Deserialize, Serialize};

use crate::datum::{Array, Datum};
use crate::error::{SqlError, SqlState};
use crate::functions::args::{Answer, Arg};
use crate::functions::declare::{functions, raw};
use crate::functions::json::Value;
use crate::kernel::EvalContext;

/// The column with the last deadline in the row, at which SQL deletes it.
pub const EXPIRES: &str = "cql$expires";
/// The column with the [`StoredDeadlines`], unless all are the row's.
pub const DEADLINES: &str = "cql$deadlines";
/// The column with the first deadline in the row, unless it is also the last.
pub const PURGE_AT: &str = "cql$purge_at";
/// The column with the greatest write timestamp in the row.
#[doc(hidden)]
pub const TIMESTAMP: &str = "cql$timestamp";
/// The column with the row's other write timestamps.
#[doc(hidden)]
pub const TIMESTAMPS: &str = "cql$timestamps";
/// The function that returns a partition key's token.
pub const TOKEN: &str = "cairn_cql_token";

/// The days from 1970, CQL's epoch, to 2000, SQL's.
const EPOCH_DAYS: i32 = 10_957;

/// The deadlines of a row that has no marker, or whose parts expire at different times, in milliseconds since 1970.
#[derive(Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct StoredDeadlines {
    /// That of the row marker.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub marker: Option<i64>,
    /// By column, that of each element. The last one also applies to further elements.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub cells: BTreeMap<String, Vec<i64>>,
    /// For each cell with several deadlines, the JSON key to which each but the last applies. Empty for an array.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub keys: BTreeMap<String, Vec<String>>,
}

impl StoredDeadlines {
    fn parse(json: &str) -> Result<Self, SqlError> {
        serde_json::from_str(json).map_err(|error| {
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid value in column {DEADLINES}: {error}"))
        })
    }
}

/// Converts a timestamp to CQL's milliseconds. The infinities become the least and the greatest time.
pub fn to_millis(micros: i64) -> i64 {
    if matches!(micros, i64::MIN | i64::MAX) {
        micros
    } else {
        micros.div_euclid(1000) + i64::from(EPOCH_DAYS) * 86_400_000
    }
}

fn token(_: &EvalContext<'_>, key: &[Datum]) -> Result<Datum, SqlError> {
    let mut bytes = Vec::<u8>::new();
    let mut append = |value: &[u8]| match key.len() {
        1 => bytes.extend_from_slice(value),
        _ => bytes.extend((value.len() as u16).to_be_bytes().iter().chain(value).chain(&[0_u8])),
    };
    for part in key {
        match part {
            Datum::Text(text) if text.contains('\x01') => {
                append(text.replace("\x01\x02", "\0").replace("\x01\x03", "\x01").as_bytes())
            }
            Datum::Text(text) => append(text.as_bytes()),
            Datum::Bytea(value) => append(value),
            Datum::Uuid(value) => append(value),
            Datum::Bool(value) => append(&[u8::from(*value)]),
            Datum::Int2(value) => append(&value.to_be_bytes()),
            Datum::Int4(value) => append(&value.to_be_bytes()),
            Datum::Int8(value) => append(&value.to_be_bytes()),
            Datum::Date(days @ (i32::MIN | i32::MAX)) => append(&(*days ^ i32::MIN).to_be_bytes()),
            Datum::Date(days) => append(&(days.wrapping_add(EPOCH_DAYS) ^ i32::MIN).to_be_bytes()),
            Datum::Timestamp(micros) | Datum::Timestamptz(micros) => append(&to_millis(*micros).to_be_bytes()),
            _ => return Err(SqlError::unsupported(format!("an argument of this type in {TOKEN}"))),
        }
    }
    Ok(Datum::Int8(cassandra_token(&bytes)))
}

/// Returns a cell without its expired elements.
fn live_cell(_: &EvalContext<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
    let [cell, Datum::Text(json), Datum::Text(name), Datum::Timestamptz(now)] = args else {
        return Ok(args[0].clone());
    };
    let (stored, now) = (StoredDeadlines::parse(json)?, to_millis(*now));
    let Some(deadlines) = stored.cells.get(&**name).filter(|own| own.iter().any(|at| *at <= now)) else {
        return Ok(cell.clone());
    };
    let is_live = |at: usize| deadlines[at.min(deadlines.len() - 1)] > now;
    match (cell, stored.keys.get(&**name)) {
        _ if !(0..deadlines.len()).any(is_live) => Ok(Datum::Null),
        (Datum::Array(array), Some(_)) => {
            let mut elements = array.elements.clone();
            retain_positions(&mut elements, is_live);
            Ok(Datum::Array(Array::from_elements(array.element, elements).into()))
        }
        (Datum::Text(_), Some(keys)) => {
            let mut value = <Value<'_> as Arg<'_>>::get(Some(cell))?;
            let positions: BTreeMap<&str, usize> = keys.iter().map(String::as_str).zip(0..).collect();
            match &mut value {
                Value::Array(elements) => retain_positions(elements, is_live),
                Value::Object(members) => {
                    members.retain(|(key, _)| is_live(positions.get(&**key).copied().unwrap_or(usize::MAX)))
                }
                _ => {}
            }
            value.answer()
        }
        _ => Ok(cell.clone()),
    }
}

/// Returns the deadlines that match the results of [`live_cell`] for the named columns.
fn live_deadlines(_: &EvalContext<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
    let [Datum::Text(json), Datum::Array(names), Datum::Timestamptz(now)] = args else { return Ok(Datum::Null) };
    let (mut stored, now) = (StoredDeadlines::parse(json)?, to_millis(*now));
    for name in &names.elements {
        let Datum::Text(name) = name else { continue };
        let Some(deadlines) = stored.cells.get_mut(&**name) else { continue };
        if deadlines.iter().all(|at| *at <= now) {
            stored.cells.remove(&**name);
            stored.keys.remove(&**name);
        } else if let Some(keys) = stored.keys.get_mut(&**name) {
            retain_positions(keys, |at| deadlines.get(at).is_some_and(|own| *own > now));
            deadlines.retain(|at| *at > now);
            keys.truncate(deadlines.len() - 1);
        }
    }
    Ok(Datum::text(serde_json::to_string(&stored).expect("the keys are strings")))
}

fn retain_positions<T>(items: &mut Vec<T>, is_kept: impl Fn(usize) -> bool) {
    let mut positions = 0_usize..;
    items.retain(|_| positions.next().is_some_and(&is_kept));
}

/// Returns the newest table format of this release. A listener asks the catalog leader, which may run an earlier one.
fn newest_format(_: &EvalContext<'_>, _: &[Datum]) -> Result<Datum, SqlError> {
    Ok(Datum::Int4(2))
}

functions! {
    9000790 cairn_cql_token(ANY) -> INT8 [variadic] = raw(token);
    9000791 cairn_cql_cell(ANYELEMENT, TEXT, TEXT, TIMESTAMPTZ) -> ANYELEMENT [lax] = raw(live_cell);
    9000792 cairn_cql_deadlines(TEXT, TEXT_ARRAY, TIMESTAMPTZ) -> TEXT = raw(live_deadlines);
    9000793 cairn_cql_format() -> INT4 [stable] = raw(newest_format);
}
