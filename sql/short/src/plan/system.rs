//! Scans of cached system relations. Every column of such a relation has an index, and the scan chooses among them by
//! the true row counts, so the planner only has to list the equalities.

use std::rc::Rc;

use cairn_sql_binder::quantified::{Compared, QuantifiedTest};
use cairn_sql_binder::tree::{Expr, RelId};
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::functions::size::are_counts_in_memory;
use cairn_sql_catalog::schema::SystemRelation;
use cairn_sql_catalog::system::generation::{COMMON_FRACTION, estimated_rows, is_cached, rows_per_value};
use cairn_sql_catalog::system::keys::SystemKey;
use cairn_sql_types::comparison::Comparison;
use cairn_sql_types::{Type, TypeId};

use super::conjunct::{Conjunct, equality, is_volatile_call, relations};
use super::cost::{Cost, ENTRY};
use super::input::{filtered, guess};

/// The microseconds of starting a search, which is a lookup in a hash table.
const SEARCH: f64 = 2.0 * ENTRY;

/// The microseconds of generating one row.
const GENERATED_ROW: f64 = 3.0;

/// The assumed number of statements that read the generated rows before the catalog changes.
const READS_PER_VERSION: f64 = 10.0;

/// The microseconds for which the analytics threads, whose priority is low, may wait on a busy machine. Clients send
/// many catalog queries in a row, so only one that is really large should move there.
const ANALYTICS_WAIT: f64 = 100_000.0;

/// The assumed number of values in an array or a subquery.
const SET_VALUES: f64 = 5.0;

/// The way to read a system relation. All conjuncts are rechecked.
pub(crate) struct SystemLookup {
    pub(crate) rel: RelId,
    pub(crate) relation: &'static SystemRelation,
    /// The keys, the most selective first.
    pub(crate) keys: Vec<Key>,
    pub(super) cost: Cost,
    /// The time that the analytics executor needs to provide the rows.
    pub(super) analytics_surcharge: f64,
}

/// A condition that a column has one of some values.
pub(crate) struct Key {
    pub(crate) conjunct: Rc<Conjunct>,
    pub(crate) column: usize,
    /// Each is a value or an array of values.
    pub(crate) operands: Vec<Expr>,
    /// The estimated number of rows that satisfy it.
    rows: f64,
}

impl SystemLookup {
    /// Plans the scan of a relation, if the short executor has its rows. `columns` are those that the query level reads.
    pub(super) fn plan(
        catalog: &Catalog,
        (rel, relation): (RelId, &'static SystemRelation),
        conjuncts: &[Rc<Conjunct>],
        columns: &[(RelId, usize)],
    ) -> Option<Self> {
        let mut read = columns.iter().filter(|(of, _)| *of == rel).filter_map(|(_, at)| relation.columns.get(*at));
        // Only the analytics executor has the sequence counters, and may read from disk to count rows.
        let needs_analytics = |name| name == "last_value" || name == "reltuples" && !are_counts_in_memory(catalog);
        if !is_cached(relation) || read.any(|(name, _)| needs_analytics(*name)) {
            return None;
        }
        let all = estimated_rows(relation, catalog);
        let mut keys: Vec<Key> = conjuncts.iter().filter_map(|own| Key::of((rel, relation), own, all)).collect();
        let identifies_objects = |key: &Key| SystemKey::of(relation, key.column).is_some();
        // Many schemas can have an object of the same name.
        let is_name = |key: &Key| !is_oid(relation.columns[key.column].1);
        keys.sort_by(|a, b| a.rows.total_cmp(&b.rows).then(is_name(a).cmp(&is_name(b))));
        // The scan evaluates all operands, also those that the filter would not reach, so only the first may fail.
        let mut is_first = true;
        keys.retain(|key| std::mem::take(&mut is_first) || !key.operands.iter().any(Expr::can_fail));

        let candidates = keys.first().map_or(all, |key| key.rows);
        let once = if keys.iter().any(identifies_objects) { 0.0 } else { all * GENERATED_ROW / READS_PER_VERSION };
        let scan = Cost { rows: candidates, startup: SEARCH, total: SEARCH + candidates * ENTRY, once };
        let key_of = |own: &Rc<Conjunct>| keys.iter().position(|key| Rc::ptr_eq(&key.conjunct, own));
        let fraction = |own: &Rc<Conjunct>| match key_of(own) {
            Some(0) => 1.0,
            Some(_) => COMMON_FRACTION,
            None => guess(&own.expr),
        };
        let rows = candidates * conjuncts.iter().filter(|own| !own.is_implied).map(fraction).product::<f64>();
        let cost = Cost { rows: rows.max(1.0), ..filtered(scan, conjuncts, 1.0) };
        Some(Self { rel, relation, keys, cost, analytics_surcharge: ANALYTICS_WAIT + all * GENERATED_ROW })
    }
}

impl Key {
    /// Matches `column = value`, `column IN (values)`, `column IN (subquery)` and `column = ANY (array)`.
    fn of((rel, relation): (RelId, &SystemRelation), conjunct: &Rc<Conjunct>, all: f64) -> Option<Self> {
        let matched = |column: &Expr, operands: &[Expr]| {
            let column = column_of(rel, column)?;
            let kind = kind_of(relation.columns.get(column)?.1)?;
            let values = |operand: &Expr| {
                let (ty, element) = (operand.ty().id, operand.ty().id.element());
                let is_usable = kind_of(element.unwrap_or(ty)) == Some(kind)
                    && !relations(operand).contains(&rel)
                    && !operand.any(Expr::needs_core);
                is_usable.then_some(if element.is_some() { SET_VALUES } else { 1.0 })
            };
            let rows = operands.iter().map(values).sum::<Option<f64>>()? * rows_per_value(relation, column, all);
            Some(Self { conjunct: conjunct.clone(), column, operands: operands.to_vec(), rows: rows.min(all) })
        };
        match &conjunct.expr {
            _ if conjunct.is_volatile => None,
            Expr::InList { arg, list, equal, negated: false } if Comparison::of(equal) == Some(Comparison::Equal) => {
                matched(arg, list)
            }
            Expr::Quantified { array, test, all: false } => match equality(test)? {
                [column, element] if matches!(without_relabel(element), Expr::Element(_)) => {
                    matched(column, std::slice::from_ref(&**array))
                }
                _ => None,
            },
            Expr::QuantifiedSubquery { subquery, test, all: false } => {
                let Some(QuantifiedTest::Among(pairs)) = QuantifiedTest::of(test, false) else { return None };
                let [Compared { operand, member, .. }] = pairs[..] else { return None };
                let is_plain = matches!(without_relabel(member), Expr::SubColumn(..))
                    && !subquery.query.any_expr(&mut is_volatile_call);
                let array = subquery.query.columns[0].ty.id.array().filter(|_| is_plain)?;
                matched(operand, &[Expr::ArraySubquery(subquery.clone(), Type::plain(array))])
            }
            condition => {
                let [left, right] = equality(condition)?;
                matched(left, std::slice::from_ref(right)).or_else(|| matched(right, std::slice::from_ref(left)))
            }
        }
    }
}

/// The types whose values are equal exactly if their representations are.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Oid,
    Integer,
    Boolean,
    Text,
    Char,
}

fn kind_of(ty: TypeId) -> Option<Kind> {
    match ty {
        TypeId::INT2 | TypeId::INT4 | TypeId::INT8 => Some(Kind::Integer),
        TypeId::BOOL => Some(Kind::Boolean),
        TypeId::NAME | TypeId::TEXT | TypeId::VARCHAR => Some(Kind::Text),
        TypeId::CHAR => Some(Kind::Char),
        _ => is_oid(ty).then_some(Kind::Oid),
    }
}

fn is_oid(ty: TypeId) -> bool {
    ty == TypeId::OID || ty.is_oid_alias()
}

/// Removes the casts that change neither a value nor its equality.
fn without_relabel(expr: &Expr) -> &Expr {
    match expr {
        Expr::Relabel(arg, ty) if kind_of(ty.id) == kind_of(arg.ty().id) => without_relabel(arg),
        _ => expr,
    }
}

fn column_of(rel: RelId, expr: &Expr) -> Option<usize> {
    match without_relabel(expr) {
        Expr::Column(of, column, _) if *of == rel => Some(*column),
        _ => None,
    }
}
