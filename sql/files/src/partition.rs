//! Hive partitioning: a directory named `key=value` adds the column `key` to the rows of the files below it.
//!
//! pandas, Spark and DuckDB leave partition columns out of the files, so the path is their only source.

use std::path::Path;
use std::sync::Arc;

use cairn_sql_parser::Notice;
use cairn_sql_types::io::truncate_name;
use cairn_sql_types::{Datum, Type, TypeId};
use percent_encoding::percent_decode_str;

use crate::csv::{Order, parse_datetime};
use crate::missing_in_some_files;

/// The directory value that means NULL.
const NULL_VALUE: &str = "__HIVE_DEFAULT_PARTITION__";

/// The partition columns of a list of files. They are the last columns of the relation.
#[derive(Debug, Default)]
pub(crate) struct Partitions {
    /// For each column, its value in each file.
    values: Vec<Vec<Datum>>,
}

impl Partitions {
    /// Appends the partition columns of `paths` to `columns`. A column in the files takes precedence over a key.
    pub(crate) fn append_columns<'a>(
        paths: impl Iterator<Item = &'a Path>,
        all_text: bool,
        columns: &mut Vec<(Arc<str>, Type)>,
        notices: &mut Vec<Notice>,
    ) -> Self {
        let files: Vec<Vec<(String, String)>> = paths.map(key_values).collect();
        let mut partitions = Self::default();
        for (key, _) in files.iter().flatten() {
            if columns.iter().any(|(name, _)| **name == **key) {
                continue;
            }
            // The innermost directory wins if a path repeats a key.
            let pairs = files.iter().map(|pairs| pairs.iter().rfind(|(other, _)| other == key));
            if pairs.clone().any(|pair| pair.is_none()) {
                notices.push(missing_in_some_files(key));
            }
            let texts: Vec<Option<&str>> =
                pairs.map(|pair| pair.map(|(_, value)| value.as_str()).filter(|value| *value != NULL_VALUE)).collect();
            let parse_all = |ty: TypeId| {
                let values = texts.iter().map(|text| text.map_or(Some(Datum::Null), |text| parse(text, ty)));
                Some((ty, values.collect::<Option<Vec<Datum>>>()?))
            };
            let is_text = all_text || texts.iter().all(Option::is_none);
            let types: &[TypeId] = if is_text { &[] } else { &[TypeId::INT8, TypeId::DATE, TypeId::TIMESTAMP] };
            let (ty, values) = types.iter().copied().find_map(parse_all).unwrap_or_else(|| {
                (TypeId::TEXT, texts.iter().map(|text| text.map_or(Datum::Null, Datum::text)).collect())
            });
            columns.push((Arc::from(key.as_str()), Type::plain(ty)));
            partitions.values.push(values);
        }
        partitions
    }

    /// Sets the partition columns in a row of the file with this index.
    pub(crate) fn fill(&self, file: usize, row: &mut [Datum]) {
        let first = row.len() - self.values.len();
        for (field, values) in row[first..].iter_mut().zip(&self.values) {
            *field = values[file].clone();
        }
    }
}

/// Returns the keys and values in the directories of a path, outermost first.
fn key_values(path: &Path) -> Vec<(String, String)> {
    // Text that does not decode to a valid string is kept as it is written.
    let decode = |text: &str| match percent_decode_str(text).decode_utf8() {
        Ok(decoded) if !decoded.contains('\0') => decoded.into_owned(),
        _ => text.to_owned(),
    };
    let directories = path.parent().into_iter().flat_map(Path::components);
    directories
        .filter_map(|directory| directory.as_os_str().to_str()?.split_once('='))
        .filter(|(key, _)| !key.is_empty())
        .map(|(key, value)| (truncate_name(&decode(key)).to_owned(), decode(value)))
        .collect()
}

/// Parses a directory's value as `int8`, `date` or `timestamp`. `007` is not an integer: it would lose its zeros.
fn parse(text: &str, ty: TypeId) -> Option<Datum> {
    if ty == TypeId::INT8 {
        return text.parse::<i64>().ok().filter(|number| number.to_string() == text).map(Datum::Int8);
    }
    let parsed = parse_datetime(text, Order::Ymd).filter(|parsed| parsed.zone.is_none())?;
    match ty == TypeId::DATE {
        true => parsed.time.is_none().then_some(Datum::Date(parsed.days)),
        false => Some(Datum::Timestamp(parsed.micros())),
    }
}
