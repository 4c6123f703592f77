//! The stored format of an index, which is part of its table's catalog row.

use std::sync::Arc;

use cairn_base::{SpaceId, Timestamp};
use cairn_sql_types::ty::Collated;
use cairn_sql_types::{Type, TypeId, inverted};
use serde::{Deserialize, Serialize};

use crate::collation::SortKeys;
use crate::error::CatalogError;
use crate::index_keys::KEY_FORMAT;
use crate::operator_class;
use crate::schema::{Deferral, Index, IndexColumn, IndexExpression, IndexKey, Method, Oid};

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct StoredIndex {
    oid: u32,
    name: String,
    space: u32,
    /// (column, descending, nulls first). The column is ignored for keys listed in `expressions`.
    columns: Vec<(usize, bool, bool)>,
    unique: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    constraint: Option<u32>,
    /// Which of `columns` are expressions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    expressions: Vec<StoredExpression>,
    /// (position in `columns`, operator class), for keys that do not use the default class.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    classes: Vec<(usize, String)>,
    /// (position in `columns`, collation OID), for keys that do not use their own collation.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    collations: Vec<(usize, u32)>,
    /// Absent: `btree`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    method: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    include: Vec<usize>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    nulls_equal: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    predicate: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    options: Vec<(String, String)>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    primary: bool,
    /// EXCLUDE: an operator for each of `columns`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    exclusion: Vec<String>,
    /// `immediate` or `deferred`; absent: not deferrable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    deferrable: Option<String>,
    /// The format of an inverted index's entries. Absent: the index has no such entries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    inverted_format: Option<u32>,
    /// Absent: 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key_format: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sort_keys: Option<SortKeys>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredExpression {
    /// Position in `columns`.
    at: usize,
    name: String,
    text: String,
    ty: u32,
    modifier: i32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    collation: Option<u32>,
}

pub(crate) fn deferral_word(deferral: Deferral) -> Option<String> {
    match deferral {
        Deferral::Never => None,
        Deferral::Immediate => Some("immediate".to_owned()),
        Deferral::Deferred => Some("deferred".to_owned()),
    }
}

pub(crate) fn deferral_from(word: Option<&str>) -> Result<Deferral, CatalogError> {
    Ok(match word {
        None => Deferral::Never,
        Some("immediate") => Deferral::Immediate,
        Some("deferred") => Deferral::Deferred,
        Some(other) => return Err(CatalogError::Corrupt(format!("unknown deferral {other:?}"))),
    })
}

impl From<&Index> for StoredIndex {
    fn from(index: &Index) -> Self {
        let columns = || index.columns.iter().enumerate();
        let expression = |(at, column): (usize, &IndexColumn)| match &column.key {
            IndexKey::Column(_) => None,
            IndexKey::Expression(expression) => Some(StoredExpression {
                at,
                name: expression.name.to_string(),
                text: expression.text.to_string(),
                ty: expression.ty.id.0,
                modifier: expression.ty.modifier,
                collation: expression.ty.said.collation.oid(),
            }),
        };
        Self {
            oid: index.oid.0,
            name: index.name.to_string(),
            space: index.space.0,
            columns: columns().map(|(_, c)| (c.column().unwrap_or(0), c.descending, c.nulls_first)).collect(),
            unique: index.unique,
            constraint: index.constraint.map(|oid| oid.0),
            expressions: columns().filter_map(expression).collect(),
            classes: columns().filter_map(|(at, column)| Some((at, column.class?.name.to_owned()))).collect(),
            collations: columns().filter_map(|(at, column)| Some((at, column.collation?))).collect(),
            method: (index.method != Method::Btree).then(|| index.method.name().to_owned()),
            include: index.include.clone(),
            nulls_equal: index.nulls_equal,
            predicate: index.predicate.as_ref().map(ToString::to_string),
            options: index.options.clone(),
            primary: index.primary,
            exclusion: index.exclusion.iter().map(ToString::to_string).collect(),
            deferrable: deferral_word(index.deferral),
            inverted_format: index.inverted.then_some(inverted::FORMAT),
            key_format: (index.key_format > 1).then_some(index.key_format),
            sort_keys: index.sort_keys.clone(),
        }
    }
}

impl TryFrom<StoredIndex> for Index {
    type Error = CatalogError;

    fn try_from(stored: StoredIndex) -> Result<Self, CatalogError> {
        let corrupt = |what: &str| CatalogError::Corrupt(format!("index {:?} has {what}", stored.name));
        let method = match &stored.method {
            None => Method::Btree,
            Some(name) => Method::named(name).ok_or_else(|| corrupt("an unknown method"))?,
        };
        if stored.inverted_format.is_some_and(|format| format != inverted::FORMAT) {
            return Err(corrupt("an unknown inverted index format"));
        }
        if stored.key_format.is_some_and(|format| !(2..=KEY_FORMAT).contains(&format)) {
            return Err(corrupt("an unknown key format"));
        }
        let column = |(column, descending, nulls_first)| IndexColumn {
            key: IndexKey::Column(column),
            descending,
            nulls_first,
            class: None,
            collation: None,
        };
        let mut columns: Vec<IndexColumn> = stored.columns.into_iter().map(column).collect();
        for StoredExpression { at, name, text, ty, modifier, collation } in stored.expressions {
            let column = columns.get_mut(at).ok_or_else(|| corrupt("an expression for a nonexistent column"))?;
            let ty = Type::new(TypeId(ty), modifier).collated(Collated::declared(collation));
            column.key = IndexKey::Expression(Arc::new(IndexExpression { text: text.into(), ty, name: name.into() }));
        }
        for (at, name) in stored.classes {
            let column = columns.get_mut(at).ok_or_else(|| corrupt("an operator class for a nonexistent column"))?;
            let class = operator_class::named(method, &name).ok_or_else(|| corrupt("an unknown operator class"))?;
            column.class = Some(class);
        }
        for (at, collation) in stored.collations {
            columns.get_mut(at).ok_or_else(|| corrupt("a collation for a nonexistent column"))?.collation =
                Some(collation);
        }
        Ok(Self {
            oid: Oid(stored.oid),
            name: stored.name.into(),
            space: SpaceId(stored.space),
            method,
            columns,
            include: stored.include,
            unique: stored.unique,
            nulls_equal: stored.nulls_equal,
            predicate: stored.predicate.map(Arc::from),
            options: stored.options,
            constraint: stored.constraint.map(Oid),
            primary: stored.primary,
            exclusion: stored.exclusion.into_iter().map(Arc::from).collect(),
            deferral: deferral_from(stored.deferrable.as_deref())?,
            inverted: stored.inverted_format.is_some(),
            key_format: stored.key_format.unwrap_or(1),
            sort_keys: stored.sort_keys,
            created_at: Timestamp::ZERO,
        })
    }
}
