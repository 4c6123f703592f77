//! The index keys that a search can use: the columns of inverted indexes, and the overlap columns of exclusion
//! constraints.

use std::sync::Arc;

use cairn_base::key::KeyWriter;
use cairn_sql_binder::implies;
use cairn_sql_binder::tree::{Expr, RelId};
use cairn_sql_catalog::index_keys::KeyClass;
use cairn_sql_catalog::schema::Index;
use cairn_sql_types::comparison::{Comparison, KeyValue, comparable};
use cairn_sql_types::key::KeyColumn;
use cairn_sql_types::{Datum, SqlError};

use crate::shape::{IndexShape, TableShape};

/// An indexed column or expression.
#[derive(Debug)]
pub(super) struct Key {
    pub(super) index: Arc<Index>,
    pub(super) class: KeyClass,
    /// The position of the column in an inverted index, with which its entries start.
    pub(super) position: Option<u8>,
    /// For an exclusion constraint, the columns that precede the token: those that an equality fixes, and the others.
    pub(super) fixed: Vec<FixedColumn>,
    pub(super) skipped: Vec<KeyColumn>,
    pub(super) predicate: Option<Expr>,
    /// Whether entries can be left over from other values than the row's current ones.
    pub(super) may_drift: bool,
    expr: Expr,
}

/// A column of an exclusion constraint, with the positions of the conjunct and the operand that fix it.
#[derive(Debug)]
pub(super) struct FixedColumn {
    pub(super) column: usize,
    encoding: KeyColumn,
    pub(super) conjunct: usize,
    pub(super) operand: usize,
}

impl Key {
    /// Returns whether `expr` is the indexed value.
    pub(super) fn is(&self, expr: &Expr) -> bool {
        is_same(self.class, &self.expr, expr)
    }

    /// Returns the common start of the entries to search, or `None` if no row has the fixed values.
    pub(super) fn prefix(&self, operands: &[Datum]) -> Result<Option<Vec<u8>>, SqlError> {
        let mut prefix = Vec::from_iter(self.position);
        for FixedColumn { encoding, operand, .. } in &self.fixed {
            let KeyValue::Exact(value) = KeyValue::of(operands[*operand].clone(), encoding.ty) else { return Ok(None) };
            encoding.encode(&value, &mut KeyWriter::new(&mut prefix))?;
        }
        Ok(Some(prefix))
    }
}

fn is_same(class: KeyClass, a: &Expr, b: &Expr) -> bool {
    match (without_casts(class, a), without_casts(class, b)) {
        (Expr::Column(rel, column, _), Expr::Column(other_rel, other, _)) => (rel, column) == (other_rel, other),
        (a, b) => a.is_same(b),
    }
}

/// Removes the casts that preserve the tokens of a value.
fn without_casts(class: KeyClass, expr: &Expr) -> &Expr {
    let Expr::Relabel(arg, ty) = expr else { return expr };
    let is_ignored = match class {
        KeyClass::Hashed(class) => class.ignores_cast(arg.ty().id, ty.id),
        _ => comparable(arg.ty().id, ty.id),
    };
    if is_ignored { without_casts(class, arg) } else { expr }
}

/// Finds the keys of the indexes that cover all rows satisfying some conjuncts.
pub(super) struct KeyFinder<'a> {
    pub(super) shape: &'a TableShape,
    pub(super) rel: RelId,
    pub(super) conjuncts: &'a [&'a Expr],
    /// Returns whether an operand is fixed during one scan.
    pub(super) is_known: &'a dyn Fn(&Expr) -> bool,
}

impl KeyFinder<'_> {
    /// Returns the keys, those with the fewest entries to read first. Adds the values of fixed columns to `operands`.
    pub(super) fn keys(&self, operands: &mut Vec<Expr>) -> Vec<Arc<Key>> {
        let mut keys: Vec<Key> =
            self.shape.indexes.iter().filter_map(|own| self.exclusion_key(own, operands)).collect();
        for inverted in &self.shape.inverted {
            for (position, (part, class)) in (0..).zip(inverted.shape.parts.iter().zip(&inverted.classes)) {
                let key = class.and_then(|class| self.key(&inverted.shape, part.column, class));
                keys.extend(key.map(|key| Key { position: Some(position), ..key }));
            }
        }
        keys.sort_by_key(|key| (key.skipped.len(), key.fixed.is_empty(), key.predicate.is_none()));
        keys.into_iter().map(Arc::new).collect()
    }

    fn key(&self, own: &IndexShape, column: usize, class: KeyClass) -> Option<Key> {
        let predicate = own.predicate().map(|predicate| predicate.over(self.rel));
        if predicate.as_ref().is_some_and(|predicate| !implies(self.conjuncts, predicate)) {
            return None;
        }
        let (index, expr, may_drift) = (own.index.clone(), self.indexed(own, column), own.may_drift());
        Some(Key { index, class, position: None, fixed: Vec::new(), skipped: Vec::new(), predicate, may_drift, expr })
    }

    /// Returns the indexed column or expression with this number.
    fn indexed(&self, own: &IndexShape, column: usize) -> Expr {
        let mut expressions = own.computed.iter().flat_map(|computed| &computed.expressions);
        match expressions.find(|(number, _)| *number == column) {
            Some((_, expression)) => expression.over(self.rel),
            None => Expr::Column(self.rel, column, self.shape.table.columns[column].ty),
        }
    }

    fn exclusion_key(&self, own: &IndexShape, operands: &mut Vec<Expr>) -> Option<Key> {
        let (column, class) = own.exclusion.as_ref()?.token()?;
        let mut key = self.key(own, column, class)?;
        for part in &own.parts {
            let indexed = self.indexed(own, part.column);
            let value = |(at, conjunct): (usize, &&Expr)| Some((at, self.equated(conjunct, &indexed)?));
            let Some((conjunct, value)) = self.conjuncts.iter().enumerate().find_map(value) else { break };
            key.fixed.push(FixedColumn {
                column: part.column,
                encoding: part.encoding,
                conjunct,
                operand: operands.len(),
            });
            operands.push(value);
        }
        key.skipped = own.parts[key.fixed.len()..].iter().map(|part| part.encoding).collect();
        Some(key)
    }

    /// Matches `indexed = value` and returns the value.
    fn equated(&self, conjunct: &Expr, indexed: &Expr) -> Option<Expr> {
        let Expr::Call { function, args, .. } = conjunct else { return None };
        let ([left, right], Some(Comparison::Equal)) = (args.as_slice(), Comparison::of(function)) else { return None };
        let ty = indexed.ty().id;
        let fixes = |(own, value): &(&Expr, &Expr)| {
            is_same(KeyClass::Ordered(ty), indexed, own) && comparable(ty, value.ty().id) && (self.is_known)(value)
        };
        [(left, right), (right, left)].into_iter().find(fixes).map(|(_, value)| value.clone())
    }
}
