//! The `IF` clauses of a request. All are tested before anything is written.

use cairn_cql_protocol::ast::Operator;
use cairn_cql_protocol::response::Response;
use cairn_sql_access::Session;

use crate::expr::Scope;
use crate::restrictions::{Predicate, Subject};
use crate::schema::Table;
use crate::sql::Conditions;
use crate::storage::row::{Cell, null_if_empty};
use crate::{Result, Type, Value, invalid, now_millis};

pub(super) enum Condition {
    Exists(bool),
    Columns(Vec<Predicate>),
}

/// A condition on one row, or on the static cells if the key is incomplete.
pub(super) struct Check<'a> {
    pub(super) table: &'a Table,
    pub(super) key: Vec<Value>,
    pub(super) condition: &'a Condition,
    pub(super) scope: Scope<'a>,
}

impl Check<'_> {
    /// Locks what the condition reads. Returns whether it holds, and the current row if there is one.
    async fn test(&self, session: &mut Session) -> Result<(bool, Option<Vec<Cell>>)> {
        let table = self.table;
        let mut cells = vec![Cell::default(); table.columns.len()];
        let (mut exists, mut has_cells) = (false, false);
        let statics = table.statics.iter().filter(|store| match self.condition {
            Condition::Exists(_) => true,
            Condition::Columns(predicates) => predicates.iter().any(|own| store.positions.contains(&own.columns.start)),
        });
        for store in statics.chain((self.key.len() == table.key_len).then_some(&table.rows)) {
            let key = store.encode_key(0, &self.key)?;
            let row = store.lock(session, &key).await?.filter(|row| row.exists());
            exists = row.is_some();
            if let Some(row) = row {
                has_cells = true;
                cells.splice(..key.len(), self.key[..key.len()].iter().cloned().map(Cell::from));
                cells.splice(store.positions.clone(), row.cells);
            }
        }
        let predicates = match self.condition {
            Condition::Exists(wanted) => return Ok((exists == *wanted, exists.then_some(cells))),
            Condition::Columns(predicates) => predicates,
        };
        let mut holds = true;
        for predicate in predicates {
            holds &= predicate.holds(&self.operand(predicate)?, &Scope { row: &cells, ..self.scope })?;
        }
        Ok((holds, has_cells.then_some(cells)))
    }

    /// Returns the first row of the partition, with which Cassandra rejects a condition on static columns.
    async fn first_row(&self, session: &mut Session) -> Result<Option<Vec<Cell>>> {
        let (table, mut partition) = (self.table, Conditions::default());
        table.rows.restrict_prefix(&mut partition, &table.rows.encode_key(0, &self.key[..table.partition_len])?);
        let rows = table.rows.scan(session, partition, table.is_descending, 1).await?;
        let Some(datums) = rows.first() else { return Ok(None) };
        let mut cells: Vec<Cell> = table.rows.decode_key(datums)?.into_iter().map(Cell::from).collect();
        cells.resize(table.rows.positions.start, Cell::default());
        cells.extend(table.rows.decode(datums, now_millis())?.cells);
        Ok(Some(cells))
    }

    /// Completes a returned row with the static cells of its partition.
    async fn add_statics(&self, session: &mut Session, cells: &mut [Cell]) -> Result<()> {
        if let Some(store) = &self.table.statics
            && let Some(datums) = store.get(session, &store.encode_key(0, &self.key)?).await?.first()
        {
            cells[store.positions.clone()].clone_from_slice(&store.decode(datums, now_millis())?.cells);
        }
        Ok(())
    }

    fn operand(&self, predicate: &Predicate) -> Result<Value> {
        let (column, operand) = (&self.table.columns[predicate.columns.start], predicate.right.evaluate(&self.scope)?);
        let is_equality = matches!(predicate.operator, Operator::Equal | Operator::NotEqual);
        if operand.is_unset() || operand.is_null() && !is_equality {
            invalid!("Invalid null or unset value in the condition on {}", column.name);
        }
        Ok(match (predicate.subject, predicate.operator) {
            (Subject::Column, Operator::In) => {
                Value::Items(operand.into_items().into_iter().map(|own| null_if_empty(own, column)).collect())
            }
            (Subject::Column, _) if is_equality => null_if_empty(operand, column),
            _ => operand,
        })
    }
}

/// Tests the conditions, which are on one table. Returns whether all hold, and the response to the request.
pub(super) async fn test_all(session: &mut Session, checks: &[Check<'_>], is_batch: bool) -> Result<(bool, Response)> {
    let Some(table) = checks.first().map(|check| check.table) else { return Ok((true, Response::void())) };
    let (mut is_applied, mut tested) = (true, Vec::new());
    for check in checks {
        let (holds, row) = check.test(session).await?;
        is_applied &= holds;
        tested.push(row);
    }
    let found = if is_applied { Vec::new() } else { shown_rows(session, checks, tested).await? };
    let mut columns = vec![("[applied]".to_owned(), Type::Boolean)];
    if found.is_empty() {
        return Ok((is_applied, Response::rows(&table.metadata(columns), &[vec![Value::Bool(is_applied)]])));
    }
    let shown = shown_columns(table, checks, is_batch);
    columns.extend(shown.iter().map(|at| (table.columns[*at].name.clone(), table.columns[*at].ty.clone())));
    let project = |row: &Vec<Cell>| {
        [Value::Bool(false)].into_iter().chain(shown.iter().map(|at| row[*at].value.clone())).collect()
    };
    let mut rows: Vec<Vec<Value>> = found.iter().map(project).collect();
    rows.sort();
    rows.dedup();
    Ok((false, Response::rows(&table.metadata(columns), &rows)))
}

/// Returns the rows of a rejected request, given those that its conditions have found.
async fn shown_rows(
    session: &mut Session,
    checks: &[Check<'_>],
    tested: Vec<Option<Vec<Cell>>>,
) -> Result<Vec<Vec<Cell>>> {
    let (key_len, mut rows) = (checks[0].table.key_len, Vec::<Vec<Cell>>::new());
    let names_no_row = checks.iter().all(|check| check.key.len() < key_len);
    for (check, row) in checks.iter().zip(tested) {
        let first = if names_no_row { check.first_row(session).await? } else { None };
        if let Some(mut row) = first.or(row) {
            check.add_statics(session, &mut row).await?;
            rows.push(row);
        }
    }
    if rows.iter().any(|row| row[key_len - 1].value.is_present()) {
        rows.retain(|row| row[key_len - 1].value.is_present());
    }
    Ok(rows)
}

/// Returns the columns whose current values a rejected request returns.
fn shown_columns(table: &Table, checks: &[Check<'_>], is_batch: bool) -> Vec<usize> {
    let mut shown: Vec<usize> = (0..if is_batch { table.key_len } else { 0 }).collect();
    for check in checks {
        let Condition::Columns(predicates) = check.condition else { return (0..table.columns.len()).collect() };
        for predicate in predicates {
            if !shown.contains(&predicate.columns.start) {
                shown.push(predicate.columns.start);
            }
        }
    }
    shown
}
