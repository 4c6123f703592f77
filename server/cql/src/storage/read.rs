//! Key ranges, and the statements that read them.

use std::ops::RangeInclusive;

use cairn_sql_access::{Rows, Session};
use cairn_sql_types::{Datum, TypeId};

use super::{Field, Store, field_list};
use crate::sql::{Conditions, Parameters, comma_list};
use crate::{Result, Value};

/// One end of a slice of the clustering columns that follow a fixed prefix. It compares values, not positions.
#[derive(Clone)]
pub(crate) struct Bound {
    pub(crate) values: Vec<Value>,
    pub(crate) is_lower: bool,
    pub(crate) is_inclusive: bool,
}

impl Store {
    pub(crate) fn restrict_prefix(&self, conditions: &mut Conditions, prefix: &[Datum]) {
        for (field, datum) in self.fields.iter().zip(prefix) {
            conditions.compare(&field.name, "=", field.ty, datum.clone());
        }
    }

    /// Returns whether a bound on the key columns from `first` excludes the start of the stored order.
    pub(crate) fn is_stored_lower(&self, first: usize, bound: &Bound) -> bool {
        bound.is_lower != self.key[first].is_inverted
    }

    /// Returns the condition of a bound on the key columns from `first`.
    pub(crate) fn bound_condition(&self, parameters: &mut Parameters, first: usize, bound: &Bound) -> Result<String> {
        let datums = self.encode_key(first, &bound.values)?;
        let (mut end, mut condition) = (first + datums.len(), String::new());
        // A row comparison covers only columns with the same direction.
        for run in self.key[first..end].chunk_by(|a, b| a.is_inverted == b.is_inverted).rev() {
            let start = end - run.len();
            let (left, right) = self.row_operands(parameters, start, &datums[start - first..end - first]);
            let operator = if self.is_stored_lower(start, bound) { '>' } else { '<' };
            condition = match condition.is_empty() {
                true => format!("{left} {operator}{} {right}", if bound.is_inclusive { "=" } else { "" }),
                false => format!("{left} {operator}= {right} AND ({left} {operator} {right} OR {condition})"),
            };
            end = start;
        }
        Ok(condition)
    }

    fn row_operands(&self, parameters: &mut Parameters, first: usize, datums: &[Datum]) -> (String, String) {
        let fields = &self.fields[first..first + datums.len()];
        let placeholders = fields.iter().zip(datums).map(|(field, datum)| parameters.add(field.ty, datum.clone()));
        (format!("({})", field_list(fields)), format!("({})", comma_list(placeholders)))
    }

    /// Restricts a scan, whose first `fixed` key columns are constant, to the rows that follow `key`.
    pub(crate) fn restrict_after(&self, conditions: &mut Conditions, fixed: usize, key: &[Datum], is_backward: bool) {
        let (left, right) = self.row_operands(&mut conditions.parameters, fixed, &key[fixed..]);
        conditions.terms.push(format!("{left} {} {right}", if is_backward { '<' } else { '>' }));
    }

    pub(crate) async fn get(&self, session: &mut Session, key: &[Datum]) -> Result<Rows> {
        Ok(session.run(&self.by_key().get, key).await?)
    }

    /// Reads the first rows that satisfy `conditions`, in key order.
    pub(crate) async fn scan(
        &self,
        session: &mut Session,
        mut conditions: Conditions,
        is_backward: bool,
        limit: usize,
    ) -> Result<Rows> {
        let direction = if is_backward { " DESC" } else { "" };
        let order = comma_list(self.key_fields().iter().map(|field| format!("{}{direction}", field.name)));
        let limit = conditions.parameters.add(TypeId::INT8, Datum::Int8(limit as i64));
        let sql = format!("{}{} ORDER BY {order} LIMIT {limit}", self.select, conditions.clause());
        self.run(session, sql, &conditions.parameters).await
    }

    /// Reads some fields of the first rows in the order of the token index. With a partition key in `after`, which has
    /// the first token, it starts after that partition.
    pub(crate) async fn scan_tokens(
        &self,
        session: &mut Session,
        fields: &[Field],
        mut conditions: Conditions,
        mut tokens: RangeInclusive<i64>,
        mut after: &[Datum],
        limit: usize,
    ) -> Result<Rows> {
        let (token, key) = self.token_order().expect("the table has a token index");
        if (1..self.key.len()).contains(&after.len()) && *tokens.start() < i64::MAX {
            // The row comparison would read the rest of the partition. Only a collision of tokens needs it.
            let mut passed = Conditions::default();
            passed.compare(&token, "<=", TypeId::INT8, Datum::Int8(*tokens.start()));
            let order = comma_list(self.fields[..after.len()].iter().map(|field| format!("{} DESC", field.name)));
            let sql =
                format!("SELECT {key} FROM {}{} ORDER BY {token} DESC, {order} LIMIT 1", self.name, passed.clause());
            let last = self.run(session, sql, &passed.parameters).await?;
            if last.first().is_none_or(|last| self.compare_keys(last, after).is_eq()) {
                tokens = *tokens.start() + 1..=*tokens.end();
                after = &[];
            }
        }
        let parameters = &mut conditions.parameters;
        let [first, last, limit] =
            [*tokens.start(), *tokens.end(), limit as i64].map(|own| parameters.add(TypeId::INT8, Datum::Int8(own)));
        let after = comma_list(self.fields.iter().zip(after).map(|(field, own)| parameters.add(field.ty, own.clone())));
        let start = if after.is_empty() {
            format!("{token} >= {first}")
        } else {
            format!("({token}, {key}) > ({first}, {after})")
        };
        conditions.terms.extend([start, format!("{token} <= {last}")]);
        let fields = field_list(fields);
        let sql =
            format!("SELECT {fields} FROM {}{} ORDER BY {token}, {key} LIMIT {limit}", self.name, conditions.clause());
        self.run(session, sql, &conditions.parameters).await
    }

    /// Like an ascending [`Self::scan`], but returns only what [`Self::decode_key`] needs.
    pub(crate) async fn scan_keys(&self, session: &mut Session, conditions: &Conditions, limit: usize) -> Result<Rows> {
        let (fields, order) = (field_list(self.identifying_fields()), field_list(self.key_fields()));
        let sql = format!("SELECT {fields} FROM {}{} ORDER BY {order} LIMIT {limit}", self.name, conditions.clause());
        self.run(session, sql, &conditions.parameters).await
    }
}
