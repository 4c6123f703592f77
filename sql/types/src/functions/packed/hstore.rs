//! The functions of the extension `hstore`.

use crate::datum::{Array, Datum};
use crate::error::{SqlError, SqlState};
use crate::functions::args::{Answer, Arg};
use crate::functions::array::text_array;
use crate::functions::declare::{f, functions, raw, set, typed};
use crate::functions::json::write_string;
use crate::functions::types::TEXT;
use crate::guard;
use crate::io::{attribute_input, output_string};
use crate::kernel::{Body, EvalContext};
use crate::packed::hstore::{Pair, null_key, order, pairs, to_bytes};
use crate::packed::packed;
use crate::ty::TypeId;
use crate::user::{lookup, types_of};

use super::args::Bytes;

/// The pairs of an hstore, sorted by key length and then bytewise.
struct Pairs<'a>(Vec<Pair<'a>>);

impl<'a> Arg<'a> for Pairs<'a> {
    fn get(datum: Option<&'a Datum>) -> Result<Self, SqlError> {
        let Bytes(bytes) = Arg::get(datum)?;
        pairs(bytes).map(Self).ok_or_else(|| SqlError::internal("invalid hstore value"))
    }
}

impl Answer for Pairs<'_> {
    fn answer(self) -> Result<Datum, SqlError> {
        Ok(packed(TypeId::HSTORE, to_bytes(self.0)))
    }
}

impl<'a> Pairs<'a> {
    /// Looks up a key. Returns `Some(None)` if its value is NULL.
    fn get(&self, key: &str) -> Option<Option<&'a str>> {
        self.0.binary_search_by(|(own, _)| order(own, key)).ok().map(|at| self.0[at].1)
    }

    fn without(mut self, goes: impl Fn(&Pair<'a>) -> bool) -> Self {
        self.0.retain(|pair| !goes(pair));
        self
    }

    fn contains(&self, other: &Self) -> bool {
        other.0.iter().all(|(key, value)| self.get(key) == Some(*value))
    }
}

/// Returns the array's elements that are not NULL.
fn keys(array: &Array) -> impl Iterator<Item = &str> {
    guard::work(2 * array.elements.len());
    array.elements.iter().filter_map(text)
}

fn text(datum: &Datum) -> Option<&str> {
    match datum {
        Datum::Text(text) => Some(text),
        _ => None,
    }
}

/// Implements `hstore -> text[]`, returning one value per key.
fn values(from: &Pairs<'_>, keys: &Array) -> Array {
    let value = |key: &Datum| text(key).and_then(|key| from.get(key)).flatten().map_or(Datum::Null, Datum::text);
    let elements = keys.elements.iter().map(value).collect();
    Array { element: TypeId::TEXT, dimensions: keys.dimensions.clone(), elements }
}

fn slice<'a>(from: &Pairs<'a>, array: &'a Array) -> Pairs<'a> {
    Pairs(keys(array).filter_map(|key| Some((key, from.get(key)?))).collect())
}

/// Concatenates two hstores. For a duplicate key, the right value wins.
fn joined<'a>(left: Pairs<'a>, right: Pairs<'a>) -> Pairs<'a> {
    Pairs(right.0.into_iter().chain(left.0).collect())
}

fn subscript_error(message: &str) -> SqlError {
    SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message)
}

fn paired<'a>(pairs: impl Iterator<Item = (&'a Datum, &'a Datum)>) -> Result<Pairs<'a>, SqlError> {
    pairs.map(|(key, value)| Ok((text(key).ok_or_else(null_key)?, text(value)))).collect::<Result<_, _>>().map(Pairs)
}

/// Builds an hstore from an array of alternating keys and values, or one with two columns.
fn from_array(array: &Array) -> Result<Pairs<'_>, SqlError> {
    match array.dimensions.as_slice() {
        [(length, _)] if length % 2 != 0 => return Err(subscript_error("array must have even number of elements")),
        [] | [_] | [_, (2, _)] => {}
        [_, _] => return Err(subscript_error("array must have two columns")),
        _ => return Err(subscript_error("wrong number of array subscripts")),
    }
    paired(array.elements.chunks_exact(2).map(|pair| (&pair[0], &pair[1])))
}

fn from_arrays<'a>(keys: Option<&'a Array>, values: Option<&'a Array>) -> Result<Option<Pairs<'a>>, SqlError> {
    let Some(keys) = keys else { return Ok(None) };
    if keys.dimensions.len() > 1 || values.is_some_and(|values| values.dimensions.len() > 1) {
        return Err(subscript_error("wrong number of array subscripts"));
    }
    if values.is_some_and(|values| values.dimensions != keys.dimensions) {
        return Err(subscript_error("arrays must have same bounds"));
    }
    let value = |at: usize| values.map_or(&Datum::Null, |values| &values.elements[at]);
    paired(keys.elements.iter().enumerate().map(|(at, key)| (key, value(at)))).map(Some)
}

/// Builds an hstore from a record's field names and text values. Anonymous fields are named `f1`, `f2` and so on.
fn from_record(context: &EvalContext<'_>, types: &[TypeId], args: &[Datum]) -> Result<Datum, SqlError> {
    let ty = types.first().copied().unwrap_or(TypeId::RECORD);
    let known = if ty.is_user_defined() { Some(lookup(context, ty)?) } else { None };
    let attributes = known.as_ref().and_then(|known| known.attributes()).unwrap_or_default();
    let fields: &[Datum] = match &args[0] {
        Datum::Record(fields) => fields,
        _ if known.is_none() => return Ok(Datum::Null),
        _ => &[],
    };
    let record = if let Datum::Record(record) = &args[0] { Some(record) } else { None };
    let named = (0..fields.len().max(attributes.len())).map(|at| {
        let attribute = attributes.get(at);
        let name = attribute.map(|own| own.name.clone()).or_else(|| Some(record?.field_name(at)));
        let value = fields.get(at).filter(|field| !field.is_null()).map(|field| {
            let ty = attribute.map(|own| own.ty.id).or_else(|| record?.types.get(at).copied());
            output_string(context, ty.unwrap_or_else(|| crate::io::type_of(field)), field)
        });
        (name.unwrap_or_default().to_string(), value)
    });
    let named: Vec<(String, Option<String>)> = named.collect();
    Pairs(named.iter().map(|(name, value)| (name.as_str(), value.as_deref())).collect()).answer()
}

/// Implements `populate_record`: replaces the record's fields that have a matching key.
fn populate(context: &EvalContext<'_>, types: &[TypeId], args: &[Datum]) -> Result<Datum, SqlError> {
    let ty = types
        .first()
        .copied()
        .filter(|ty| ty.is_user_defined() && ty.is_record())
        .ok_or_else(|| SqlError::new(SqlState::DATATYPE_MISMATCH, "first argument must be a rowtype"))?;
    let Some(new): Option<Pairs<'_>> = Arg::get(args.get(1))? else { return Ok(args[0].clone()) };
    let known = lookup(context, ty)?;
    let before: &[Datum] = if let Datum::Record(record) = &args[0] { record } else { &[] };
    let field = |(at, attribute): (usize, &crate::user::Attribute)| match new.get(&attribute.name) {
        Some(text) => attribute_input(context, attribute, text),
        None => match before.get(at) {
            Some(field) => Ok(field.clone()),
            None => attribute_input(context, attribute, None),
        },
    };
    let attributes = known.attributes().unwrap_or_default();
    let fields = attributes.iter().enumerate().map(field).collect::<Result<_, _>>()?;
    Ok(Datum::record(types_of(attributes), fields))
}

fn flat(pairs: &Pairs<'_>) -> Array {
    text_array(pairs.0.iter().flat_map(|(key, value)| [Some(*key), *value]))
}

fn matrix(pairs: &Pairs<'_>) -> Array {
    let mut array = flat(pairs);
    if let [(length, _)] = array.dimensions[..] {
        array.dimensions = vec![(length / 2, 1), (2, 1)];
    }
    array
}

/// Returns whether the text is a valid JSON number.
fn is_number(text: &str) -> bool {
    serde_json::from_str::<serde_json::Number>(text).is_ok()
}

/// Converts to JSON, such as `{"a": "1", "b": null}`. If `loose` is set, numbers and booleans are not quoted.
fn json(pairs: &Pairs<'_>, loose: bool) -> String {
    let mut out = String::from("{");
    for (at, (key, value)) in pairs.0.iter().enumerate() {
        out.push_str(if at > 0 { ", " } else { "" });
        write_string(&mut out, key);
        out.push_str(": ");
        match value {
            None => out.push_str("null"),
            Some("t") if loose => out.push_str("true"),
            Some("f") if loose => out.push_str("false"),
            Some(number) if loose && is_number(number) => out.push_str(number),
            Some(text) => write_string(&mut out, text),
        }
    }
    out.push('}');
    out
}

/// Converts an hstore's bytes to JSON, as `to_json` does.
pub(crate) fn to_json(bytes: &[u8]) -> String {
    json(&Pairs(pairs(bytes).unwrap_or_default()), false)
}

fn jsonb(pairs: &Pairs<'_>, loose: bool) -> Result<String, SqlError> {
    crate::io::json::canonical(&json(pairs, loose))
}

fn each(_: &EvalContext<'_>, args: &[Datum]) -> Result<Vec<Vec<Datum>>, SqlError> {
    let Pairs(pairs) = Arg::get(args.first())?;
    Ok(pairs.into_iter().map(|(key, value)| vec![Datum::text(key), value.map_or(Datum::Null, Datum::text)]).collect())
}

fn one(_: &EvalContext<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
    let Some(key): Option<&str> = Arg::get(args.first())? else { return Ok(Datum::Null) };
    Pairs(vec![(key, Arg::get(args.get(1))?)]).answer()
}

functions! {
    9220001 fetchval(HSTORE, TEXT) -> TEXT = f!(|from: Pairs, key: &str| from.get(key).flatten());
    9220002 slice_array(HSTORE, TEXT_ARRAY) -> TEXT_ARRAY = f!(|from: Pairs, keys: &Array| values(&from, keys));
    9220003 slice(HSTORE, TEXT_ARRAY) -> HSTORE = f!(|from: Pairs, keys: &Array| slice(&from, keys));
    9220004 isexists(HSTORE, TEXT) -> BOOL = f!(|from: Pairs, key: &str| from.get(key).is_some());
    9220005 exist(HSTORE, TEXT) -> BOOL = f!(|from: Pairs, key: &str| from.get(key).is_some());
    9220006 exists_any(HSTORE, TEXT_ARRAY) -> BOOL = f!(|from: Pairs, wanted: &Array| keys(wanted).any(|key| from.get(key).is_some()));
    9220007 exists_all(HSTORE, TEXT_ARRAY) -> BOOL = f!(|from: Pairs, wanted: &Array| keys(wanted).all(|key| from.get(key).is_some()));
    9220008 isdefined(HSTORE, TEXT) -> BOOL = f!(|from: Pairs, key: &str| from.get(key).flatten().is_some());
    9220009 defined(HSTORE, TEXT) -> BOOL = f!(|from: Pairs, key: &str| from.get(key).flatten().is_some());
    9220010 delete(HSTORE, TEXT) -> HSTORE = f!(|from: Pairs, key: &str| from.without(|(own, _)| *own == key));
    9220011 delete(HSTORE, TEXT_ARRAY) -> HSTORE = f!(|from: Pairs, gone: &Array| from.without(|(own, _)| keys(gone).any(|key| key == *own)));
    9220012 delete(HSTORE, HSTORE) -> HSTORE = f!(|from: Pairs, gone: Pairs| from.without(|(key, value)| gone.get(key) == Some(*value)));
    9220013 hs_concat(HSTORE, HSTORE) -> HSTORE = f!(|left: Pairs, right: Pairs| joined(left, right));
    9220014 hs_contains(HSTORE, HSTORE) -> BOOL = f!(|left: Pairs, right: Pairs| left.contains(&right));
    9220015 hs_contained(HSTORE, HSTORE) -> BOOL = f!(|left: Pairs, right: Pairs| right.contains(&left));
    9220016 tconvert(TEXT, TEXT) -> HSTORE [lax] = raw(one);
    9220017 hstore(TEXT, TEXT) -> HSTORE [lax] = raw(one);
    9220018 hstore(TEXT_ARRAY, TEXT_ARRAY) -> HSTORE [lax] = f!(|keys: Option<&Array>, values: Option<&Array>| from_arrays(keys, values));
    9220019 hstore(TEXT_ARRAY) -> HSTORE = f!(|array: &Array| from_array(array));
    9220020 hstore_to_json(HSTORE) -> JSON = f!(|from: Pairs| json(&from, false));
    9220021 hstore_to_json_loose(HSTORE) -> JSON = f!(|from: Pairs| json(&from, true));
    9220022 hstore_to_jsonb(HSTORE) -> JSONB = f!(|from: Pairs| jsonb(&from, false));
    9220023 hstore_to_jsonb_loose(HSTORE) -> JSONB = f!(|from: Pairs| jsonb(&from, true));
    9220024 hstore(RECORD) -> HSTORE [lax] = typed(from_record);
    9220025 hstore_to_array(HSTORE) -> TEXT_ARRAY = f!(|from: Pairs| flat(&from));
    9220026 hstore_to_matrix(HSTORE) -> TEXT_ARRAY = f!(|from: Pairs| matrix(&from));
    9220027 akeys(HSTORE) -> TEXT_ARRAY = f!(|from: Pairs| text_array(from.0.iter().map(|(key, _)| Some(*key))));
    9220028 avals(HSTORE) -> TEXT_ARRAY = f!(|from: Pairs| text_array(from.0.iter().map(|(_, value)| *value)));
    9220029 skeys(HSTORE) -> TEXT = set!(TEXT "skeys", |from: Pairs| Ok(from.0.into_iter().map(|(key, _)| key)));
    9220030 svals(HSTORE) -> TEXT = set!(TEXT "svals", |from: Pairs| Ok(from.0.into_iter().map(|(_, value)| value)));
    9220031 each(HSTORE) -> RECORD = Body::Set(each, &[("key", TEXT), ("value", TEXT)]);
    9220032 populate_record(ANYELEMENT, HSTORE) -> ANYELEMENT [lax] = typed(populate);
    9220033 hstore_eq(HSTORE, HSTORE) -> BOOL = f!(|a: Bytes, b: Bytes| a == b);
    9220034 hstore_ne(HSTORE, HSTORE) -> BOOL = f!(|a: Bytes, b: Bytes| a != b);
    9220035 hstore_gt(HSTORE, HSTORE) -> BOOL = f!(|a: Bytes, b: Bytes| a > b);
    9220036 hstore_ge(HSTORE, HSTORE) -> BOOL = f!(|a: Bytes, b: Bytes| a >= b);
    9220037 hstore_lt(HSTORE, HSTORE) -> BOOL = f!(|a: Bytes, b: Bytes| a < b);
    9220038 hstore_le(HSTORE, HSTORE) -> BOOL = f!(|a: Bytes, b: Bytes| a <= b);
    9220039 hstore_cmp(HSTORE, HSTORE) -> INT4 = f!(|a: Bytes, b: Bytes| a.cmp(&b) as i32);
}
