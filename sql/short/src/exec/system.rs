//! The SystemScan operator. It reads a system relation as of the catalog with which the statement began.
//!
//! It searches the cached rows if they are complete. Otherwise a key that identifies catalog objects lets it generate
//! only their rows, which keeps a lookup cheap after DDL. Without such a key, or after many such lookups, it fills the
//! cache first.

use std::ops::Range;
use std::sync::{Arc, OnceLock};

use cairn_sql_binder::system_rows::listed_rows;
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::functions::Facts;
use cairn_sql_catalog::functions::size::row_count;
use cairn_sql_catalog::schema::{Oid, SystemRelation};
use cairn_sql_catalog::system::keys::SystemKey;
use cairn_sql_catalog::system::row_cache::Entry;
use cairn_sql_catalog::system::row_set::{RowSet, Search, key_values};
use cairn_sql_types::{Datum, SqlError};

use super::evaluator::{Evaluator, Expressions};
use super::register::RegisterId;
use super::{Context, Node, Operator};
use crate::api::Stop;

/// The units of work of generating some rows. They are enough to make the next step check the clock.
const GENERATION_UNITS: u64 = 64;

/// The most values for which a lookup generates rows, and the objects whose rows it generates at once.
const LOOKUP_VALUES_MAX: usize = 128;
const STEP_OBJECTS: usize = 8;

/// The plan of a [`SystemScan`].
pub(crate) struct SystemScanPlan {
    pub(crate) relation: &'static SystemRelation,
    /// The column of each key, and the positions of its operands.
    pub(crate) keys: Vec<(usize, Range<usize>)>,
    pub(crate) operands: Expressions,
    pub(crate) output: RegisterId,
    /// The columns that the finished plan reads.
    pub(crate) read: OnceLock<Box<[usize]>>,
}

/// Returns at least the rows that match its keys.
pub(crate) struct SystemScan {
    plan: Arc<SystemScanPlan>,
    operands: Evaluator,
    /// The values of the operands.
    values: Vec<Datum>,
    phase: Phase,
    /// The cache entry. Holding it protects an incomplete one from eviction.
    entry: Option<Arc<Entry>>,
    rows: Option<Arc<RowSet>>,
    search: Search,
    /// The position of `pg_class.reltuples`, if the plan reads it. It changes without DDL, so it is not cached.
    counted: Option<usize>,
}

enum Phase {
    Start,
    /// Completing the cache entry.
    Fill,
    Search,
    /// Generating the rows of these objects, the next one last, and returning those that have been generated.
    Generate(Vec<Oid>, std::vec::IntoIter<Vec<Datum>>),
}

impl SystemScanPlan {
    fn read(&self) -> &[usize] {
        self.read.get().expect("the plan is finished")
    }

    fn keys<'a>(&'a self, values: &'a [Datum]) -> impl Iterator<Item = (usize, &'a [Datum])> {
        self.keys.iter().map(|(column, operands)| (*column, &values[operands.clone()]))
    }

    fn generate(&self, catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
        listed_rows(self.relation, catalog, facts).expect("a cached relation is generated from the catalog")
    }
}

fn facts<'a>(cx: &'a Context<'_, '_>) -> Result<&'a Facts, SqlError> {
    let facts = cx.exec.eval.host.facts().and_then(|facts| facts.downcast_ref::<Facts>());
    facts.ok_or_else(|| SqlError::unsupported("reading a system relation without a session"))
}

/// Returns the position and value of `reltuples` for the relation with this OID, if that column is read.
fn count_rows(column: Option<usize>, oid: &Datum, cx: &Context<'_, '_>) -> Result<Option<(usize, Datum)>, SqlError> {
    column.map(|column| Ok((column, row_count(cx.first_catalog(), facts(cx)?, oid)))).transpose()
}

impl SystemScan {
    pub(crate) fn plan(plan: Arc<SystemScanPlan>) -> Node {
        Node::new(move || Self {
            plan: plan.clone(),
            operands: Evaluator::new(&plan.operands),
            values: Vec::new(),
            phase: Phase::Start,
            entry: None,
            rows: None,
            search: Search::default(),
            counted: plan.read().iter().copied().find(|column| plan.relation.columns[*column].0 == "reltuples"),
        })
    }

    /// Returns the cache entry for the session's present state, which a routine or a cursor's client may have changed.
    fn entry(&mut self, catalog: &Catalog, facts: &Facts) -> Arc<Entry> {
        self.entry.take_if(|entry| !entry.serves(facts));
        self.entry.get_or_insert_with(|| Entry::of(self.plan.relation, catalog, facts)).clone()
    }

    fn start(&mut self, cx: &mut Context<'_, '_>) -> Result<Phase, Stop> {
        let values = self.operands.values(cx)?;
        self.values.clear();
        self.values.append(values);
        if self.rows.is_none() {
            let entry = self.entry(cx.first_catalog(), facts(cx)?);
            self.rows = entry.rows().cloned();
            if self.rows.is_none() {
                let objects = self.objects(&entry, cx.first_catalog());
                cx.work.spend(GENERATION_UNITS);
                return Ok(objects.map_or(Phase::Fill, |objects| Phase::Generate(objects, Default::default())));
            }
        }
        Ok(self.start_search())
    }

    /// Returns the objects that a key identifies, the first one last, unless it is better to fill the cache.
    fn objects(&self, entry: &Entry, catalog: &Catalog) -> Option<Vec<Oid>> {
        let (key, operands) = (self.plan.keys(&self.values))
            .find_map(|(column, operands)| Some((SystemKey::of(self.plan.relation, column)?, operands)))?;
        let count = key_values(operands).take(LOOKUP_VALUES_MAX + 1).count();
        if count > LOOKUP_VALUES_MAX || !entry.admits_lookup(count * key.lookup_rows(catalog)) {
            return None;
        }
        let mut objects = key.objects(catalog, key_values(operands))?;
        objects.reverse();
        Some(objects)
    }

    fn fill(&mut self, cx: &mut Context<'_, '_>) -> Result<Phase, Stop> {
        let (catalog, facts) = (cx.first_catalog(), facts(cx)?);
        let entry = self.entry(catalog, facts);
        entry.advance(catalog, &|listed| self.plan.generate(listed, facts));
        cx.work.spend(GENERATION_UNITS);
        self.rows = entry.rows().cloned();
        Ok(if self.rows.is_some() { self.start_search() } else { Phase::Fill })
    }

    fn start_search(&mut self) -> Phase {
        let rows = self.rows.as_ref().expect("the rows are complete");
        rows.start(&mut self.search, self.plan.keys(&self.values));
        Phase::Search
    }
}

impl Operator for SystemScan {
    fn next(&mut self, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        loop {
            // The operands are evaluated before work is counted, so that a subquery among them advances in every slice.
            if !matches!(self.phase, Phase::Start) {
                cx.work.count(1)?;
            }
            match &mut self.phase {
                Phase::Start => self.phase = self.start(cx)?,
                Phase::Fill => self.phase = self.fill(cx)?,
                Phase::Search => {
                    let rows = self.rows.as_ref().expect("the rows are complete");
                    let Some((row, matches)) = rows.next(&mut self.search) else { return Ok(false) };
                    if matches {
                        let count = count_rows(self.counted, rows.value(row, 0), cx)?;
                        let values = cx.register(self.plan.output).columns_mut(self.plan.relation.columns.len());
                        self.plan.read().iter().for_each(|column| values[*column] = rows.value(row, *column).clone());
                        count.into_iter().for_each(|(column, count)| values[column] = count);
                        return Ok(true);
                    }
                }
                Phase::Generate(objects, rows) => {
                    if let Some(mut row) = rows.next() {
                        count_rows(self.counted, &row[0], cx)?
                            .into_iter()
                            .for_each(|(column, count)| row[column] = count);
                        *cx.register(self.plan.output).values_mut() = row;
                        return Ok(true);
                    }
                    if objects.is_empty() {
                        return Ok(false);
                    }
                    let listed = cx.first_catalog().only(objects.split_off(objects.len().saturating_sub(STEP_OBJECTS)));
                    *rows = self.plan.generate(&listed, facts(cx)?).into_iter();
                    cx.work.spend(GENERATION_UNITS);
                }
            }
        }
    }

    fn rewind(&mut self) {
        self.phase = Phase::Start;
    }
}
