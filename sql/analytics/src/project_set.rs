//! Set-returning functions as an operator: every input row with the rows that they give for it.
//!
//! Rows are made when somebody asks for them: `SELECT generate_series(now(), 'infinity', '1 day') LIMIT 3` ends at once.

use std::sync::Arc;

use cairn_sql_types::kernel::{Body, Function};
use cairn_sql_types::{Datum, SqlError, TypeId};

use crate::context::Run;
use crate::leaf::BATCH;
use crate::series::Series;
use crate::transform::{RowTransform, Work};

/// One call: its arguments' places in the row, its number of columns.
#[derive(Clone, Debug)]
pub(crate) struct SetCall {
    pub(crate) function: &'static Function,
    pub(crate) args: Vec<usize>,
    /// Columns in the output.
    pub(crate) width: usize,
    /// The function's columns become one, a record.
    pub(crate) record: bool,
}

/// What stands beside a row.
#[derive(Clone, Debug)]
pub(crate) enum Member {
    /// A set.
    Set(SetCall),
    /// One value of the row, beside the first row only.
    Value(usize),
}

/// Puts the rows of set-returning calls beside every input row, all calls in step; the shorter ones are filled with NULL.
#[derive(Clone, Debug)]
pub(crate) struct ProjectSet {
    pub(crate) members: Vec<Member>,
    /// A last column counts the rows from 1.
    pub(crate) ordinality: bool,
    /// Rows for which no call gives anything stay, filled with NULL.
    pub(crate) keep: bool,
    pub(crate) run: Arc<Run>,
}

impl RowTransform for ProjectSet {
    fn name(&self) -> &'static str {
        "ProjectSet"
    }

    fn in_run(&self, run: &Arc<Run>) -> Arc<dyn RowTransform> {
        Arc::new(Self { run: run.clone(), ..self.clone() })
    }

    fn begin(self: Arc<Self>) -> Work {
        Work::Batches(Box::new(move |rows| {
            let mut expansion = Expansion { operator: self.clone(), rows: rows.into_iter(), current: None };
            Box::new(std::iter::from_fn(move || expansion.chunk().transpose()))
        }))
    }
}

/// The rows of one member beside the present row.
enum Set {
    Ready(std::vec::IntoIter<Vec<Datum>>),
    Series(Series),
}

impl Set {
    fn next(&mut self, run: &Run) -> Result<Option<Vec<Datum>>, SqlError> {
        match self {
            Set::Ready(rows) => Ok(rows.next()),
            Set::Series(series) => Ok(series.next(&run.eval())?.map(|value| vec![value])),
        }
    }
}

struct Current {
    row: Vec<Datum>,
    sets: Vec<Set>,
    number: i64,
}

/// Input rows on their way to output rows.
struct Expansion {
    operator: Arc<ProjectSet>,
    rows: std::vec::IntoIter<Vec<Datum>>,
    current: Option<Current>,
}

impl Expansion {
    fn chunk(&mut self) -> Result<Option<Vec<Vec<Datum>>>, SqlError> {
        self.operator.run.check_cancel()?;
        let mut out = Vec::new();
        while out.len() < BATCH {
            match self.row()? {
                Some(row) => out.push(row),
                None => break,
            }
        }
        Ok((!out.is_empty()).then_some(out))
    }

    fn row(&mut self) -> Result<Option<Vec<Datum>>, SqlError> {
        let operator = self.operator.clone();
        loop {
            if self.current.is_none() {
                let Some(row) = self.rows.next() else { return Ok(None) };
                let sets = operator.members.iter().map(|member| operator.set(member, &row));
                self.current = Some(Current { sets: sets.collect::<Result<_, _>>()?, row, number: 0 });
            }
            let Some(current) = &mut self.current else { return Ok(None) };
            let (mut wide, mut found) = (current.row.clone(), false);
            for (member, set) in operator.members.iter().zip(&mut current.sets) {
                match set.next(&operator.run)? {
                    Some(values) => {
                        found = true;
                        wide.extend(values);
                    }
                    None => wide.extend(std::iter::repeat_n(Datum::Null, member.width())),
                }
            }
            current.number += 1;
            let number = current.number;
            if !found {
                self.current = None;
                if !(operator.keep && number == 1) {
                    continue;
                }
            }
            if operator.ordinality {
                wide.push(if found { Datum::Int8(number) } else { Datum::Null });
            }
            return Ok(Some(wide));
        }
    }
}

impl Member {
    fn width(&self) -> usize {
        match self {
            Member::Set(call) => call.width,
            Member::Value(_) => 1,
        }
    }
}

impl ProjectSet {
    fn set(&self, member: &Member, row: &[Datum]) -> Result<Set, SqlError> {
        let call = match member {
            Member::Value(place) => return Ok(Set::Ready(vec![vec![row[*place].clone()]].into_iter())),
            Member::Set(call) => call,
        };
        let Body::Set(kernel, columns) = call.function.body else {
            return Err(SqlError::internal("a function that returns no set"));
        };
        let args: Vec<Datum> = call.args.iter().map(|arg| row[*arg].clone()).collect();
        if call.function.strict && args.iter().any(Datum::is_null) {
            return Ok(Set::Ready(Vec::new().into_iter()));
        }
        if let Some(series) = Series::of(call.function, &args) {
            return Ok(Set::Series(series));
        }
        let mut rows = kernel(&self.run.eval(), &args)?;
        if call.record {
            let types: Arc<[TypeId]> = columns.iter().map(|(_, ty)| *ty).collect();
            for row in &mut rows {
                *row = vec![Datum::record(types.clone(), std::mem::take(row))];
            }
        }
        Ok(Set::Ready(rows.into_iter()))
    }
}
