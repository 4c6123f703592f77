//! The SystemScan operator. It computes the rows of a system relation one catalog object at a time, from the catalog
//! with which the statement began.

use cairn_sql_binder::system_rows::listed_rows;
use cairn_sql_catalog::functions::Facts;
use cairn_sql_catalog::schema::{Oid, SystemRelation};
use cairn_sql_catalog::system::keys::SystemKey;
use cairn_sql_types::{Datum, SqlError};
use rustc_hash::FxHashSet;

use super::evaluator::{Evaluator, Expressions};
use super::register::RegisterId;
use super::{Context, Node, Operator};
use crate::api::Stop;

/// The units of work of a key value, an object or a row.
const STEP_UNITS: u64 = 4;

/// Returns the rows of the objects that the values of a key identify. Without a key, it returns all rows.
pub(crate) struct SystemScan {
    relation: &'static SystemRelation,
    key: Option<SystemKey>,
    operands: Evaluator,
    output: RegisterId,
    is_started: bool,
    /// The key values and the objects that remain, the next one last.
    values: Vec<Datum>,
    objects: Vec<Oid>,
    seen: FxHashSet<Oid>,
    /// The object that `rows` belong to. A join often asks for the same one again.
    computed: Option<Oid>,
    rows: Vec<Vec<Datum>>,
    next: usize,
}

impl SystemScan {
    pub(crate) fn plan(
        relation: &'static SystemRelation,
        key: Option<SystemKey>,
        operands: Expressions,
        output: RegisterId,
    ) -> Node {
        Node::new(move || Self {
            relation,
            key,
            operands: Evaluator::new(&operands),
            output,
            is_started: false,
            values: Vec::new(),
            objects: Vec::new(),
            seen: FxHashSet::default(),
            computed: None,
            rows: Vec::new(),
            next: 0,
        })
    }

    fn start(&mut self, cx: &mut Context<'_, '_>) -> Result<(), Stop> {
        for operand in self.operands.values(cx)?.drain(..).rev() {
            match operand {
                Datum::Array(array) => self.values.extend(array.elements.iter().rev().cloned()),
                value => self.values.push(value),
            }
        }
        self.objects.extend(self.key.is_none().then_some(self.relation.oid));
        self.is_started = true;
        Ok(())
    }

    fn compute(&mut self, object: Oid, cx: &Context<'_, '_>) -> Result<(), SqlError> {
        if self.computed != Some(object) {
            let restricted = self.key.map(|_| cx.first_catalog().only(vec![object]));
            let catalog = restricted.as_ref().unwrap_or(cx.first_catalog());
            let facts = cx.exec.eval.host.facts().and_then(|facts| facts.downcast_ref::<Facts>());
            let rows = facts.and_then(|facts| listed_rows(self.relation, catalog, facts));
            self.rows = rows.ok_or_else(|| SqlError::unsupported("reading a system relation without a session"))?;
        }
        (self.computed, self.next) = (Some(object), 0);
        Ok(())
    }
}

impl Operator for SystemScan {
    fn next(&mut self, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        if !self.is_started {
            self.start(cx)?;
        }
        while self.next < self.rows.len() || !self.objects.is_empty() || !self.values.is_empty() {
            cx.work.count(STEP_UNITS)?;
            if let Some(row) = self.rows.get(self.next) {
                cx.register(self.output).values_mut().extend_from_slice(row);
                self.next += 1;
                return Ok(true);
            }
            if let Some(object) = self.objects.pop() {
                self.compute(object, cx)?;
            } else if let Some((key, value)) = self.key.zip(self.values.pop()) {
                let objects = key.objects(cx.first_catalog(), &[value]).into_iter().rev();
                self.objects.extend(objects.filter(|object| self.seen.insert(*object)));
            }
        }
        Ok(false)
    }

    fn rewind(&mut self) {
        self.values.clear();
        self.objects.clear();
        self.seen.clear();
        (self.is_started, self.next) = (false, self.rows.len());
    }
}
