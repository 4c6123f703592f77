//! Partitioning keys: the columns that determine which worker has a row.
//!
//! DataFusion is never told about them, because it assumes that any two hash partitionings use the same function.
//! Columns are identified by name, which is unique in a query.

use std::sync::Arc;

use cairn_sql_catalog::schema::{Distribution, Table};
use cairn_sql_types::TypeId;
use datafusion::arrow::datatypes::Schema;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::ExecutionPlan;

use crate::leaf::LeafExec;

/// Pairs of column names: the sides of a join's equalities, or an operator's inputs and outputs.
pub(super) type ColumnPairs = Vec<(String, String)>;

/// Rows that are equal in these columns, or both NULL, are on the same worker.
#[derive(Clone, PartialEq)]
pub(super) struct Key {
    pub(super) scheme: Scheme,
    pub(super) columns: Vec<String>,
}

/// The function that maps the values of a key to a worker.
#[derive(Clone)]
pub(super) enum Scheme {
    /// The hash of a shuffle.
    Shuffle,
    /// The bucket map of this table, whose distribution columns have these types.
    Buckets(Arc<Table>, Vec<TypeId>),
}

impl PartialEq for Scheme {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Shuffle, Self::Shuffle) => true,
            (Self::Buckets(a, a_types), Self::Buckets(b, b_types)) => {
                a_types == b_types
                    && a.clusters == b.clusters
                    && a.spread == b.spread
                    && a.bucket_hash() == b.bucket_hash()
            }
            _ => false,
        }
    }
}

impl Key {
    /// Returns the distribution key of a scanned table, if the scan returns it and no rows are moving.
    pub(super) fn of_scan(leaf: &LeafExec, table: &Arc<Table>) -> Option<Self> {
        let Distribution::By(key) = &table.distribution else { return None };
        if key.is_empty() || table.spread.as_ref()?.moving.is_some() {
            return None;
        }
        let schema = leaf.schema();
        let name = |column: &usize| {
            let position = leaf.wanted.columns.iter().position(|own| own == column)?;
            Some(schema.field(position).name().clone())
        };
        let types = key.iter().map(|column| table.columns[*column].ty.id).collect();
        Some(Self {
            scheme: Scheme::Buckets(table.clone(), types),
            columns: key.iter().map(name).collect::<Option<_>>()?,
        })
    }

    /// Replaces each column by the second of its pair. Returns `None` if a column has no pair.
    pub(super) fn mapped(&self, pairs: &[(String, String)]) -> Option<Self> {
        let other = |column: &String| pairs.iter().find(|(from, _)| from == column).map(|(_, to)| to.clone());
        Some(Self { scheme: self.scheme.clone(), columns: self.columns.iter().map(other).collect::<Option<_>>()? })
    }

    /// Returns whether rows that satisfy these equalities are on the same worker.
    pub(super) fn is_colocated(&self, other: &Self, equal: &[(String, String)]) -> bool {
        let is_equal = |(own, other): (&String, &String)| equal.iter().any(|(a, b)| a == own && b == other);
        self.scheme == other.scheme
            && self.columns.len() == other.columns.len()
            && self.columns.iter().zip(&other.columns).all(is_equal)
    }

    pub(super) fn is_in(&self, schema: &Schema) -> bool {
        self.columns.iter().all(|column| is_unique(column, schema))
    }
}

/// Maps the keys whose columns all have a pair.
pub(super) fn mapped(keys: &[Key], pairs: &[(String, String)]) -> Vec<Key> {
    keys.iter().filter_map(|key| key.mapped(pairs)).collect()
}

/// Returns the name of the column that an expression consists of.
pub(super) fn column_name(expr: &Arc<dyn PhysicalExpr>, schema: &Schema) -> Option<String> {
    let name = schema.field(expr.downcast_ref::<Column>()?.index()).name();
    is_unique(name, schema).then(|| name.clone())
}

fn is_unique(column: &str, schema: &Schema) -> bool {
    schema.fields().iter().filter(|field| field.name() == column).count() == 1
}
