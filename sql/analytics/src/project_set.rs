//! The ProjectSet operator: joins each input row with the rows that set-returning functions return for it.
//!
//! Rows are produced on demand, so `SELECT generate_series(now(), 'infinity', '1 day') LIMIT 3` terminates.

use std::sync::Arc;

use cairn_sql_eval::Series;
use cairn_sql_types::kernel::{Body, Function};
use cairn_sql_types::{Datum, SqlError, guard};

use crate::context::Run;
use crate::leaf::BATCH;
use crate::transform::{RowTransform, Work};

/// One set-returning call, with the positions of its arguments in the input row.
#[derive(Clone, Debug)]
pub(crate) struct SetCall {
    pub(crate) function: &'static Function,
    pub(crate) args: Vec<usize>,
    /// The number of output columns.
    pub(crate) width: usize,
    /// Whether the function's columns are combined into one record.
    pub(crate) record: bool,
}

/// One item that the operator appends to an input row.
#[derive(Clone, Debug)]
pub(crate) enum Member {
    /// A set-returning call.
    Set(SetCall),
    /// A value of the input row, treated as a set of one row.
    Value(usize),
}

/// Runs all calls in lockstep for each input row, padding shorter sets with NULL.
#[derive(Clone, Debug)]
pub(crate) struct ProjectSet {
    pub(crate) members: Vec<Member>,
    /// Whether to append a column that numbers the rows from 1.
    pub(crate) ordinality: bool,
    /// Whether an input row with only empty sets is kept and null-extended.
    pub(crate) keep: bool,
    pub(crate) run: Arc<Run>,
}

impl RowTransform for ProjectSet {
    fn name(&self) -> &'static str {
        "ProjectSet"
    }

    fn is_row_by_row(&self) -> bool {
        true
    }

    fn limits(&self) -> guard::Limits {
        self.run.host.limits()
    }

    fn for_run(&self, run: &Arc<Run>) -> Arc<dyn RowTransform> {
        Arc::new(Self { run: run.clone(), ..self.clone() })
    }

    fn begin(self: Arc<Self>) -> Work {
        Work::Batches(Box::new(move |rows| {
            self.run.note_row_wise(self.name());
            let mut expansion = Expansion { operator: self.clone(), rows: rows.into_iter(), current: None };
            Box::new(std::iter::from_fn(move || expansion.chunk().transpose()))
        }))
    }
}

/// The remaining rows of one member for the current input row.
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

/// The state of expanding a batch of input rows.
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
            return Err(SqlError::internal("function does not return a set"));
        };
        let args: Vec<Datum> = call.args.iter().map(|arg| row[*arg].clone()).collect();
        if call.function.strict && args.iter().any(Datum::is_null) {
            return Ok(Set::Ready(Vec::new().into_iter()));
        }
        if let Some(series) = Series::of(call.function, &args) {
            return Ok(Set::Series(series));
        }
        let mut rows = self.run.guarded(|| kernel(&self.run.eval(), &args))?;
        if call.record {
            cairn_sql_types::functions::record::pack_rows(&mut rows, columns);
        }
        Ok(Set::Ready(rows.into_iter()))
    }
}
