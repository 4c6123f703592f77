//! Analysis of statements over remote tables, which other replica sets store.
//!
//! The coordinator uses this module to decide whether it can send a statement unchanged, which shards the statement
//! needs, and which conditions it can push down. For other statements it fetches the rows and substitutes them for the
//! tables. A condition is attributed to a table only if applying it to that table alone cannot change the result.

mod barriers;
mod constants;
mod deparse;
mod implications;
mod init_plans;
#[doc(hidden)]
pub mod interleaved;
#[doc(hidden)]
pub mod returned_keys;
mod secured;
mod sequences;
mod shippable;
mod top_rows;
#[doc(hidden)]
pub mod writes;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_catalog::schema::Table;
use cairn_sql_parser::files::FileRelation;
use cairn_sql_parser::lexer::token::TokenKind;
use cairn_sql_parser::lexer::tokenize;
use cairn_sql_types::comparison::Comparison;
use cairn_sql_types::functions::row_address::UPDATE_COUNT_NAME;
use cairn_sql_types::kernel::Volatility;
use cairn_sql_types::row::UPDATES_COLUMN;
use cairn_sql_types::{SqlError, TypeId};

pub use self::deparse::{RemoteDeparser, explained_text, with_named_types};
use self::implications::Implications;
use crate::key_query::ROW_ID_TYPE;
use crate::partition::PARTITION_ROW_KEY_COLUMN;
use crate::stages::Visit;
use crate::tree::{
    Body, Distinct, Expr, FromItem, InsertSource, JoinKind, Query, ROW_ID_COLUMN, RelId, Select, Statement, Subquery,
};

/// Fetched rows for each table reference. The hidden columns follow the table's, and the row id is the last.
pub type TableRows = BTreeMap<RelId, Arc<dyn FileRelation>>;

/// A relation and the position of one of its columns.
pub type ColumnId = (RelId, usize);

/// For each column that must equal a fixed value, the equality that requires it.
type FixedColumns = BTreeMap<ColumnId, Expr>;

/// One reference to a table in a statement.
#[derive(Clone, Debug)]
pub struct TableReference {
    /// The relation.
    pub rel: RelId,
    /// The table.
    pub table: Arc<Table>,
    /// Conditions on this table alone that every row contributing to the result satisfies.
    pub conditions: Vec<Expr>,
    /// This table's columns that equal a column of another relation in every such row.
    pub equal: Vec<(usize, ColumnId)>,
}

impl TableReference {
    fn new(rel: RelId, table: &Arc<Table>) -> Self {
        Self { rel, table: table.clone(), conditions: Vec::new(), equal: Vec::new() }
    }

    /// Returns the value that the conditions require `column` to equal, if any.
    pub fn fixed_value(&self, column: usize) -> Option<&Expr> {
        let is_column = |expr: &Expr| as_column(expr).is_some_and(|(place, _)| place == (self.rel, column));
        self.conditions.iter().find_map(|condition| {
            let Expr::Call { function, args, .. } = condition else { return None };
            let [left, right] = args.as_slice() else { return None };
            if Comparison::of(function) != Some(Comparison::Equal) {
                return None;
            }
            match (is_column(left), is_column(right)) {
                (true, false) if right.columns().is_empty() => Some(right),
                (false, true) if left.columns().is_empty() => Some(left),
                _ => None,
            }
        })
    }

    /// Returns the values to which the conditions restrict `column`, if any.
    pub fn allowed_values(&self, column: usize) -> Option<AllowedValues<'_>> {
        let is_column = |expr: &Expr| as_column(expr).is_some_and(|(place, _)| place == (self.rel, column));
        let listed = self.conditions.iter().find_map(|condition| match condition {
            Expr::InList { arg, list, negated: false, .. } if is_column(arg) => {
                list.iter().all(|value| value.columns().is_empty()).then_some(AllowedValues::Values(list))
            }
            Expr::Quantified { array, test, all: false } if array.columns().is_empty() => match sides(test)? {
                [own, Expr::Element(_)] if is_column(own) => Some(AllowedValues::Array(array)),
                _ => None,
            },
            _ => None,
        });
        self.fixed_value(column).map(|value| AllowedValues::Values(std::slice::from_ref(value))).or(listed)
    }
}

/// The result of [`TableReference::allowed_values`].
#[derive(Clone, Copy, Debug)]
pub enum AllowedValues<'a> {
    /// `= value`, `IN (values)`
    Values(&'a [Expr]),
    /// `= ANY (array)`
    Array(&'a Expr),
}

impl Statement {
    /// Returns the statement's table references, including the target of UPDATE or DELETE.
    pub fn table_references(&mut self) -> Vec<TableReference> {
        let mut found = Vec::new();
        let target = match self {
            Statement::Update(update) => Some((update.rel, &update.table)),
            Statement::Delete(delete) => Some((delete.rel, &delete.table)),
            _ => None,
        };
        let target = target.map(|(rel, table)| TableReference::new(rel, table));
        let changed = target.as_ref().map(|target| target.rel);
        found.extend(target);
        let mut barriers = Vec::new();
        self.visit(&mut Sources(&mut |item| {
            if let FromItem::Table { rel, table, .. } = item {
                found.push(TableReference::new(*rel, table));
            } else if let Some(barrier) = barriers::TableBarrier::of(item) {
                barriers.push((barrier.outer, barrier.scan.rel));
                found.push(TableReference { rel: barrier.outer, ..barrier.scan });
            }
        }));
        let mut fixed = FixedColumns::new();
        match self {
            Statement::Update(update) => {
                Joined::new(&update.from, changed, &update.filter).annotate(&mut found, &mut fixed);
            }
            Statement::Delete(delete) => {
                Joined::new(&delete.using, changed, &delete.filter).annotate(&mut found, &mut fixed);
            }
            _ => {}
        }
        // WHERE describes the old rows, and policy checks read the new ones.
        let rewritten = changed.filter(|_| writes::has_subquery_in_policy_checks(self));
        fixed.retain(|(rel, _), _| Some(*rel) != rewritten);
        self.visit(&mut Selects(&mut |select| Joined::of(select).annotate(&mut found, &mut fixed)));
        found.iter_mut().for_each(|own| own.equal.retain(|(_, (rel, _))| Some(*rel) != rewritten));
        barriers::merge_references(&mut found, &barriers);
        found
    }

    /// Returns whether the statement calls `set_config`.
    #[doc(hidden)]
    pub fn changes_settings(&mut self) -> bool {
        struct Search(bool);
        impl Visit for Search {
            fn expr(&mut self, expr: &mut Expr) {
                let mut is_call =
                    |part: &Expr| matches!(part, Expr::Call { function, .. } if function.name == "set_config");
                self.0 |= expr
                    .any(|part| is_call(part) || part.subquery().is_some_and(|own| own.query.any_expr(&mut is_call)));
            }
        }
        let mut search = Search(false);
        self.visit(&mut search);
        search.0
    }

    /// Returns whether each relation is joined to the first by equalities on all the listed columns, matched by their
    /// position in the lists. Lists of different lengths do not match.
    pub fn joins_by(&mut self, relations: &[(RelId, Vec<usize>)]) -> bool {
        let Some((first, columns)) = relations.first() else { return false };
        let mut known: BTreeMap<ColumnId, usize> = columns.iter().map(|column| (*first, *column)).zip(0..).collect();
        self.visit(&mut Selects(&mut |select| {
            let mut joined = Joined::of(select);
            for (rel, _) in relations {
                let Some(implied) = joined.implications(*rel, &FixedColumns::new()) else { continue };
                let mut found = known.clone();
                implied.equal.propagate(&mut found, |number, _| *number);
                known.extend(found.into_iter().filter(|((of, _), _)| of == rel));
            }
        }));
        let is_known = |(rel, own): &(RelId, Vec<usize>)| {
            own.len() == columns.len() && (0..).zip(own).all(|(at, column)| known.get(&(*rel, *column)) == Some(&at))
        };
        relations.iter().all(is_known)
    }

    /// Returns the columns that the statement reads, by relation.
    pub fn columns_read(&mut self) -> BTreeMap<RelId, BTreeSet<usize>> {
        let mut read = Columns::default();
        self.visit(&mut read);
        read.0
    }

    /// Replaces table references with fetched rows. One relation may occur several times, because BETWEEN, for example,
    /// copies its operand.
    pub fn substitute_rows(&mut self, tables: &TableRows) {
        let row_id =
            |rows: &dyn FileRelation| rows.columns().iter().rposition(|(name, _)| &**name != UPDATE_COUNT_NAME);
        let row_ids = tables.iter().filter_map(|(rel, rows)| Some((*rel, row_id(&**rows)?))).collect();
        self.visit(&mut RowIds(row_ids));
        self.visit(&mut Sources(&mut |item| {
            if let FromItem::Table { rel, .. } = item
                && let Some(rows) = tables.get(rel)
            {
                *item = FromItem::File { rel: *rel, file: rows.clone() };
            }
        }));
    }

    /// Replaces fetched relations with these queries over their rows.
    #[doc(hidden)]
    pub fn substitute_queries(&mut self, queries: &BTreeMap<RelId, Query>) {
        self.visit(&mut Sources(&mut |item| {
            if let FromItem::File { rel, file } = item
                && let Some(query) = queries.get(rel)
            {
                let subquery = Box::new(Subquery { query: query.clone(), outer: Vec::new() });
                *item = FromItem::Subquery { rel: *rel, subquery, lateral: false, alias: file.function().into() };
            }
        }));
    }

    /// Returns the table that the statement modifies.
    pub fn target(&self) -> Option<&Arc<Table>> {
        match self {
            Statement::Merge(merge) => Some(&merge.table),
            other => other.writes().map(|(table, _)| table),
        }
    }
}

impl InsertSource {
    /// Returns the source as a query, or `None` for VALUES that can be evaluated without one.
    pub fn to_query(&self) -> Option<Query> {
        match self {
            InsertSource::Query(query) => Some((**query).clone()),
            InsertSource::Values(rows) => {
                let computed = rows.iter().flatten().any(|value| value.any(Expr::needs_query));
                computed.then(|| Query::of_values(rows.clone()))
            }
        }
    }
}

/// Returns whether `rel` is a table or subquery in `item` that is not on the nullable side of an outer join. Only then
/// can a WHERE condition be applied to it before the join.
pub fn is_preserved(item: &FromItem, rel: RelId) -> bool {
    any_preserved(item, &mut |own| own == rel)
}

/// Calls `test` for each [preserved](is_preserved) relation, until it returns true.
fn any_preserved(item: &FromItem, test: &mut dyn FnMut(RelId) -> bool) -> bool {
    match item {
        FromItem::Table { rel, .. } | FromItem::Subquery { rel, .. } => test(*rel),
        FromItem::Join { kind, left, right, .. } => {
            let (keeps_left, keeps_right) = match kind {
                JoinKind::Inner | JoinKind::Cross => (true, true),
                JoinKind::Left => (true, false),
                JoinKind::Right => (false, true),
                JoinKind::Full => (false, false),
            };
            (keeps_left && any_preserved(left, test)) || (keeps_right && any_preserved(right, test))
        }
        _ => false,
    }
}

/// The FROM list and WHERE of one query level, with the target of UPDATE or DELETE.
struct Joined<'a> {
    from: &'a [FromItem],
    /// The relations that are not on the nullable side of an outer join.
    preserved: BTreeSet<RelId>,
    /// The conditions that every result row satisfies: those of WHERE and of inner joins.
    common_conditions: Vec<&'a Expr>,
    /// What they imply, which all preserved relations share. It is computed on demand.
    common: Option<Rc<Implications<'a>>>,
}

impl<'a> Joined<'a> {
    fn new(from: &'a [FromItem], changed: Option<RelId>, filter: &'a Option<Expr>) -> Self {
        let (mut preserved, mut common_conditions) = (BTreeSet::from_iter(changed), Vec::new());
        filter.iter().for_each(|filter| immutable_conjuncts(filter, &mut common_conditions));
        for item in from {
            any_preserved(item, &mut |rel| {
                preserved.insert(rel);
                false
            });
            inner_conditions(item, &mut common_conditions);
        }
        Self { from, preserved, common_conditions, common: None }
    }

    fn of(select: &'a Select) -> Self {
        Self::new(&select.from, None, &select.filter)
    }

    /// Adds this level's conditions and equalities to the references of its tables. `fixed` holds the fixed columns of
    /// the enclosing levels, and receives those of this level.
    fn annotate(mut self, references: &mut [TableReference], fixed: &mut FixedColumns) {
        for reference in references {
            let Some(implied) = self.implications(reference.rel, fixed) else { continue };
            reference.equal = implied.equal.with_other_relations(reference.rel);
            reference.conditions = implied.conditions_only_on(reference.rel);
            for (place, condition) in implied.fixed_columns(reference.rel, fixed) {
                if reference.fixed_value(place.1).is_none() {
                    reference.conditions.push(condition.clone());
                }
                // The common conditions may pass on a value that only an outer join has fixed.
                if fixed.insert(place, condition).is_none() && !self.preserved.contains(&reference.rel) {
                    self.common = None;
                }
            }
        }
        self.from.iter().for_each(|item| self.fix_subquery_columns(item, fixed));
    }

    /// Passes the fixed columns of the views and subqueries in `item` on to the columns that they select.
    fn fix_subquery_columns(&mut self, item: &FromItem, fixed: &mut FixedColumns) {
        match item {
            FromItem::Join { left, right, .. } => {
                self.fix_subquery_columns(left, fixed);
                self.fix_subquery_columns(right, fixed);
            }
            FromItem::Subquery { rel, subquery, .. } => {
                let Some(implied) = self.implications(*rel, fixed) else { return };
                for ((_, column), condition) in implied.fixed_columns(*rel, fixed) {
                    if let Some(source) = filterable_source(&subquery.query, column) {
                        fixed.insert(source, with_column(condition, source));
                    }
                }
            }
            _ => {}
        }
    }

    /// Analyzes the conditions that every contributing row of `rel` satisfies. Returns `None` if `rel` is not at this
    /// level or if nothing can be concluded about it.
    fn implications(&mut self, rel: RelId, fixed: &FixedColumns) -> Option<Rc<Implications<'a>>> {
        if self.preserved.contains(&rel) {
            let analyze = || Rc::new(Implications::of(&self.common_conditions, fixed));
            return Some(self.common.get_or_insert_with(analyze).clone());
        }
        let mut conditions = Vec::new();
        if !self.from.iter().any(|item| outer_conditions(item, rel, &mut conditions)) {
            return None;
        }
        let is_certain = |part: &&&Expr| part.columns().iter().all(|(rel, ..)| self.preserved.contains(rel));
        conditions.extend(self.common_conditions.iter().filter(is_certain));
        Some(Rc::new(Implications::of(&conditions, fixed)))
    }
}

/// Returns the column that a query selects at this position, if filtering by it beforehand only removes result rows.
fn filterable_source(query: &Query, position: usize) -> Option<ColumnId> {
    let Query { body: Body::Select(select), limit: None, offset: None, .. } = query else { return None };
    let target = &select.targets.iter().filter(|target| !target.hidden).nth(position)?.expr;
    let source = match (target, &select.grouping) {
        (_, None) => target,
        (Expr::Group(key, ..), Some(grouping)) if grouping.sets.iter().all(|set| set.contains(key)) => {
            grouping.keys.get(*key)?
        }
        (_, Some(_)) => return None,
    };
    let Expr::Column(rel, column, _) = source else { return None };
    let is_own = select.from.iter().any(|item| is_preserved(item, *rel));
    (is_own && select.windows.is_empty() && matches!(select.distinct, Distinct::No)).then_some((*rel, *column))
}

/// Collects the conjuncts that evaluate identically on any instance: those with only immutable calls and no subquery.
fn immutable_conjuncts<'a>(condition: &'a Expr, found: &mut Vec<&'a Expr>) {
    let is_coordinator_only = |expr: &Expr| match expr {
        // Applications often read the tenant from a custom setting, which participants have too.
        Expr::Call { function, .. } if function.name == "current_setting" => expr.needs_coordinator(),
        // The deparser prints its value.
        _ if is_current_user(expr) => false,
        Expr::Call { function, .. } if function.volatility != Volatility::Immutable => true,
        expr => expr.needs_query(),
    };
    match condition {
        Expr::And(all) => all.iter().for_each(|part| immutable_conjuncts(part, found)),
        part if part.any(is_coordinator_only) => {}
        part => found.push(part),
    }
}

fn is_current_user(expr: &Expr) -> bool {
    matches!(expr, Expr::Call { function, args, .. } if function.name == "current_user" && args.is_empty())
}

/// Collects the conditions of the inner joins that are not below an outer join.
fn inner_conditions<'a>(item: &'a FromItem, found: &mut Vec<&'a Expr>) {
    if let FromItem::Join { kind: JoinKind::Inner | JoinKind::Cross, left, right, on } = item {
        on.iter().for_each(|on| immutable_conjuncts(on, found));
        inner_conditions(left, found);
        inner_conditions(right, found);
    }
}

/// Collects the join conditions that the matched rows of `rel` satisfy. Returns whether `rel` is on the nullable side
/// of a left or right join.
fn outer_conditions<'a>(item: &'a FromItem, rel: RelId, found: &mut Vec<&'a Expr>) -> bool {
    let FromItem::Join { kind, left, right, on } = item else { return false };
    let outer = match kind {
        JoinKind::Left => Some(right),
        JoinKind::Right => Some(left),
        JoinKind::Inner | JoinKind::Cross | JoinKind::Full => None,
    };
    let outer = outer.filter(|outer| is_preserved(outer, rel));
    if let Some(outer) = outer {
        on.iter().for_each(|on| immutable_conjuncts(on, found));
        inner_conditions(outer, found);
    }
    outer.is_some() || outer_conditions(left, rel, found) || outer_conditions(right, rel, found)
}

/// Returns the operand's column and type, looking through the relabeling of `varchar` as `text`.
fn as_column(operand: &Expr) -> Option<(ColumnId, TypeId)> {
    match operand {
        Expr::Column(rel, column, ty) => Some(((*rel, *column), ty.id)),
        Expr::Relabel(inner, ty) if ty.id == TypeId::TEXT => {
            as_column(inner).filter(|(_, own)| *own == TypeId::VARCHAR)
        }
        _ => None,
    }
}

/// Returns both operands of an equality.
fn sides(condition: &Expr) -> Option<&[Expr; 2]> {
    match condition {
        Expr::Call { function, args, .. } if Comparison::of(function) == Some(Comparison::Equal) => {
            args.as_slice().try_into().ok()
        }
        _ => None,
    }
}

/// Replaces the condition's column with `place`.
fn with_column(condition: Expr, place: ColumnId) -> Expr {
    match condition {
        Expr::Column(_, _, ty) => Expr::Column(place.0, place.1, ty),
        other => other.map_children(&mut |part| Ok(with_column(part, place))).expect("the callback never fails"),
    }
}

/// The text of an INSERT's alias and trailing clauses.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct InsertClauses<'t> {
    /// The table's alias as written, or an empty string.
    pub alias: &'t str,
    /// ON CONFLICT and RETURNING.
    pub tail: &'t str,
}

/// Extracts the alias and trailing clauses from the text of an INSERT.
pub fn insert_clauses(text: &str) -> Result<InsertClauses<'_>, SqlError> {
    let tokens = tokenize(text)?;
    let word = |at: usize| match tokens.get(at).map(|token| &token.kind) {
        Some(TokenKind::Word(word)) => &**word,
        _ => "",
    };
    let (mut clauses, mut depth, mut named) = (InsertClauses::default(), 0, false);
    for (at, token) in tokens.iter().enumerate() {
        match &token.kind {
            TokenKind::Punct('(') => depth += 1,
            TokenKind::Punct(')') => depth -= 1,
            _ if depth > 0 => {}
            // Only an AS before the row source introduces the table's alias.
            _ if !named && word(at) == "as" => {
                let alias = tokens.get(at + 1);
                let alias = alias.and_then(|alias| text.get(alias.start as usize..alias.end as usize));
                (clauses.alias, named) = (alias.unwrap_or_default(), true);
            }
            _ if ["values", "select", "with", "default", "overriding"].contains(&word(at)) => named = true,
            _ if word(at) == "returning" || (word(at) == "on" && word(at + 1) == "conflict") => {
                let end = text.trim_end().trim_end_matches(';').len();
                clauses.tail = text.get(token.start as usize..end).unwrap_or_default();
                break;
            }
            _ => {}
        }
    }
    Ok(clauses)
}

/// Visits every FROM item, innermost first.
struct Sources<'a>(&'a mut dyn FnMut(&mut FromItem));

impl Visit for Sources<'_> {
    fn source(&mut self, item: &mut FromItem) {
        self.inside_source(item);
        (self.0)(item);
    }
}

/// Collects the columns that are read.
#[derive(Default)]
struct Columns(BTreeMap<RelId, BTreeSet<usize>>);

impl Visit for Columns {
    fn expr(&mut self, expr: &mut Expr) {
        match expr {
            Expr::Column(rel, column, _) => drop(self.0.entry(*rel).or_default().insert(*column)),
            Expr::RowId(rel) => drop(self.0.entry(*rel).or_default().insert(ROW_ID_COLUMN)),
            _ => self.inside_expr(expr),
        }
    }
}

/// Rewrites references to the hidden columns of these relations, given the position of each row id. The update count
/// follows it, and the other hidden columns precede it.
struct RowIds(BTreeMap<RelId, usize>);

impl RowIds {
    fn position(&self, rel: RelId, column: usize) -> usize {
        match (self.0.get(&rel), column) {
            (Some(row_id), UPDATES_COLUMN) => row_id + 1,
            (Some(row_id), PARTITION_ROW_KEY_COLUMN..) => row_id - (ROW_ID_COLUMN - column),
            _ => column,
        }
    }

    fn outer(&self, subquery: &mut Subquery) {
        for (rel, column, _) in &mut subquery.outer {
            *column = self.position(*rel, *column);
        }
    }
}

impl Visit for RowIds {
    fn source(&mut self, item: &mut FromItem) {
        if let FromItem::Subquery { subquery, .. } = item {
            self.outer(subquery);
        }
        self.inside_source(item);
    }

    fn subquery(&mut self, subquery: &mut Subquery) {
        self.outer(subquery);
        self.query(&mut subquery.query);
    }

    fn expr(&mut self, expr: &mut Expr) {
        match expr {
            Expr::Column(rel, column, _) => *column = self.position(*rel, *column),
            Expr::RowId(rel) if let Some(column) = self.0.get(rel) => {
                *expr = Expr::Column(*rel, *column, ROW_ID_TYPE);
            }
            _ => self.inside_expr(expr),
        }
    }
}

/// Visits every SELECT.
struct Selects<'a>(&'a mut dyn FnMut(&Select));

impl Visit for Selects<'_> {
    fn query(&mut self, query: &mut Query) {
        query.with.iter_mut().for_each(|item| self.query(&mut item.query));
        if let Body::Select(select) = &query.body {
            (self.0)(select);
        }
        self.body(query);
    }
}

#[cfg(test)]
mod tests {
    use super::{InsertClauses, insert_clauses};

    #[test]
    fn insert_clauses_exclude_the_rows() {
        let clauses = |text| insert_clauses(text).expect("it can be read");
        let tail = |tail| InsertClauses { alias: "", tail };
        assert_eq!(clauses("insert into t values (1, 'on conflict (returning')"), tail(""));
        assert_eq!(clauses("insert into t values ((select 1 as b)) Returning *; "), tail("Returning *"));
        let upsert = "insert into t (a) select b as c from d on conflict (a) do nothing";
        assert_eq!(clauses(upsert), tail("on conflict (a) do nothing"));
        let named = InsertClauses { alias: "\"T\"", tail: "returning \"T\".a" };
        assert_eq!(clauses("insert into t as \"T\" (a) values (1) returning \"T\".a"), named);
    }
}
