//! The stored format of partition keys and bounds, which are parts of their table's catalog row.

use std::sync::Arc;

use cairn_sql_types::{Datum, Type, TypeId};
use serde::{Deserialize, Serialize};

use super::{Bound, BoundSpec, PartitionKey, PartitionOf, RangeValue, Strategy};
use crate::error::CatalogError;
use crate::schema::{IndexColumn, IndexExpression, IndexKey, Oid};
use crate::stored::{load_missing, store_missing};

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct StoredPartitionKey {
    /// `range`, `list` or `hash`
    strategy: String,
    columns: Vec<StoredKeyColumn>,
    /// The positions and the OIDs of COLLATE clauses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    collations: Vec<(usize, u32)>,
    /// The positions and the names of built-in operator classes other than the default.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    classes: Vec<(usize, String)>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "snake_case")]
enum StoredKeyColumn {
    Column(usize),
    Expression { name: String, text: String, ty: u32, modifier: i32 },
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct StoredPartitionOf {
    parent: u32,
    types: Vec<u32>,
    /// The locale of each key column of a range, if any has one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    locales: Vec<Option<Arc<str>>>,
    bound: StoredBound,
    inherited: Vec<(u32, u32)>,
}

/// Each value is a one-column row in hexadecimal, or `minvalue` or `maxvalue`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "snake_case")]
enum StoredBound {
    Default,
    List(Vec<String>),
    Range { from: Vec<String>, to: Vec<String> },
    Hash { modulus: u32, remainder: u32 },
}

fn corrupt(what: &str) -> CatalogError {
    CatalogError::Corrupt(format!("invalid partition {what}"))
}

impl StoredPartitionKey {
    pub(crate) fn of(key: &PartitionKey) -> Self {
        let column = |column: &IndexColumn| match &column.key {
            IndexKey::Column(at) => StoredKeyColumn::Column(*at),
            IndexKey::Expression(own) => StoredKeyColumn::Expression {
                name: own.name.to_string(),
                text: own.text.to_string(),
                ty: own.ty.id.0,
                modifier: own.ty.modifier,
            },
        };
        Self {
            strategy: key.strategy.name().to_owned(),
            columns: key.columns.iter().map(column).collect(),
            collations: key.columns.iter().enumerate().filter_map(|(at, own)| Some((at, own.collation?))).collect(),
            classes: key
                .columns
                .iter()
                .enumerate()
                .filter_map(|(at, own)| Some((at, own.class?.name.to_owned())))
                .collect(),
        }
    }

    pub(crate) fn load(self) -> Result<Arc<PartitionKey>, CatalogError> {
        let column = |column| match column {
            StoredKeyColumn::Column(at) => IndexColumn::ascending(at),
            StoredKeyColumn::Expression { name, text, ty, modifier } => {
                let own = IndexExpression { text: text.into(), ty: Type::new(TypeId(ty), modifier), name: name.into() };
                IndexColumn { key: IndexKey::Expression(Arc::new(own)), ..IndexColumn::ascending(0) }
            }
        };
        let strategy = Strategy::named(&self.strategy).ok_or_else(|| corrupt("strategy"))?;
        let mut columns: Vec<IndexColumn> = self.columns.into_iter().map(column).collect();
        for (at, collation) in self.collations {
            columns.get_mut(at).ok_or_else(|| corrupt("key"))?.collation = Some(collation);
        }
        for (at, name) in self.classes {
            columns.get_mut(at).ok_or_else(|| corrupt("key"))?.class =
                crate::operator_class::named(strategy.access_method(), &name);
        }
        Ok(Arc::new(PartitionKey { strategy, columns }))
    }
}

impl StoredPartitionOf {
    pub(crate) fn of(link: &PartitionOf) -> Result<Self, CatalogError> {
        let types = &link.bound.types;
        let word = |value| match value {
            RangeValue::Min => "minvalue".to_owned(),
            RangeValue::Value(text) => text,
            RangeValue::Max => "maxvalue".to_owned(),
        };
        let bound = match link.bound.spec.try_map(|at, value: &Datum| store_missing(Type::plain(types[at]), value))? {
            BoundSpec::Default => StoredBound::Default,
            BoundSpec::List(values) => StoredBound::List(values),
            BoundSpec::Range(from, to) => StoredBound::Range {
                from: from.into_iter().map(word).collect(),
                to: to.into_iter().map(word).collect(),
            },
            BoundSpec::Hash { modulus, remainder } => StoredBound::Hash { modulus, remainder },
        };
        let inherited = link.inherited.iter().map(|(own, parent)| (own.0, parent.0)).collect();
        let locales = link.bound.locales.clone();
        Ok(Self { parent: link.parent.0, types: types.iter().map(|ty| ty.0).collect(), locales, bound, inherited })
    }

    pub(crate) fn load(self) -> Result<Arc<PartitionOf>, CatalogError> {
        let types: Vec<TypeId> = self.types.into_iter().map(TypeId).collect();
        let value = |text: String| match text.as_str() {
            "minvalue" => RangeValue::Min,
            "maxvalue" => RangeValue::Max,
            _ => RangeValue::Value(text),
        };
        let texts = match self.bound {
            StoredBound::Default => BoundSpec::Default,
            StoredBound::List(values) => BoundSpec::List(values),
            StoredBound::Range { from, to } => {
                BoundSpec::Range(from.into_iter().map(value).collect(), to.into_iter().map(value).collect())
            }
            StoredBound::Hash { modulus, remainder } => BoundSpec::Hash { modulus, remainder },
        };
        let spec = texts
            .try_map(|at, text| load_missing(Type::plain(*types.get(at).ok_or_else(|| corrupt("bound"))?), text))?;
        let bound = Arc::new(Bound::collated(spec, types, self.locales).map_err(|_| corrupt("bound"))?);
        let inherited = self.inherited.into_iter().map(|(own, parent)| (Oid(own), Oid(parent))).collect();
        Ok(Arc::new(PartitionOf { parent: Oid(self.parent), bound, inherited }))
    }
}
