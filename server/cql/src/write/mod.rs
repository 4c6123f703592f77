//! `INSERT`, `UPDATE`, `DELETE` and batches. A request's statements are evaluated into mutations, which one serializable
//! transaction applies in order.

mod bind;
mod change;
mod condition;
mod mutation;

use std::hash::BuildHasher;
use std::rc::Rc;

use cairn_cql_protocol::response::Response;
use cairn_cql_protocol::value::json::{self, Dialect};
use cairn_cql_protocol::value::{self, text};
use cairn_sql_access::{Mode, Session};
use rustc_hash::FxBuildHasher;

use change::{Change, Operation};
use condition::{Check, Condition};
use mutation::{Edit, Mutation};

use crate::expr::{Scope, Term};
use crate::restrictions::{Restrictions, check_key_count};
use crate::schema::{Origin, Table, options};
use crate::sql::transact;
use crate::storage::row::null_if_empty;
use crate::{Error, Result, Type, Value, invalid};

pub(crate) struct Write {
    pub(crate) table: Rc<Table>,
    /// For an `INSERT`, its values of key columns.
    pub(crate) restrictions: Restrictions,
    is_insert: bool,
    effect: Effect,
    ttl: Option<Term>,
    condition: Option<Condition>,
}

enum Effect {
    /// Sorted by column and operation.
    Changes(Vec<Change<Term>>),
    Json {
        document: Term,
        defaults_to_unset: bool,
    },
    DeleteRows,
}

impl Write {
    /// Returns the TTL in milliseconds.
    fn ttl(&self, scope: &Scope<'_>) -> Result<Option<i64>> {
        let seconds = match self.ttl.as_ref().map(|ttl| ttl.evaluate(scope)).transpose()? {
            None | Some(Value::Unset) => self.table.default_ttl,
            Some(ttl) => options::check_ttl(ttl.as_int().unwrap_or(0))?,
        };
        match seconds {
            0 => Ok(None),
            _ if self.table.origin == Origin::Sql => Err(Error::unsupported("TTL on a table that SQL has created")),
            _ => Ok(Some(seconds * 1000)),
        }
    }
}

/// The evaluated writes of one request.
#[derive(Default)]
pub(crate) struct WriteSet<'a> {
    mutations: Vec<Mutation<'a>>,
    checks: Vec<Check<'a>>,
}

impl<'a> WriteSet<'a> {
    pub(crate) fn add(&mut self, write: &'a Write, scope: Scope<'a>) -> Result<()> {
        let (table, mut changes) = (&*write.table, Vec::new());
        let mut keys = write.restrictions.keys(table, &scope)?;
        match &write.effect {
            Effect::Changes(bound) => {
                changes.reserve(bound.len());
                for change in bound {
                    changes.extend(change.evaluate(&table.columns[change.column], &scope)?);
                }
            }
            Effect::Json { document, defaults_to_unset } => {
                (keys[0], changes) = split_json(table, &document.evaluate(&scope)?, *defaults_to_unset)?;
            }
            Effect::DeleteRows => {}
        }
        if table.partition_len == 1 && table.origin == Origin::Cql && keys.iter().any(|key| is_empty(&key[0])) {
            invalid!("Key may not be empty");
        }
        if let Some(condition) = &write.condition {
            if self.checks.first().is_some_and(|first| !std::ptr::eq(first.table, table)) {
                invalid!("The conditions of a batch cannot span multiple tables");
            }
            self.checks.push(Check { table, key: keys[0].clone(), condition, scope });
        }
        let (static_edit, row_edit) = edits(write, changes, keys.first().map_or(0, Vec::len), &scope)?;
        if let Some((store, edit)) = table.statics.as_ref().zip(static_edit.map(Rc::new)) {
            let partitions = keys.chunk_by(|a, b| a[..table.partition_len] == b[..table.partition_len]);
            let partitions = partitions.map(|keys| keys[0][..table.partition_len].to_vec());
            self.mutations.extend(partitions.map(|key| Mutation { table, store, key, edit: edit.clone() }));
        }
        if let Some(edit) = row_edit.map(Rc::new) {
            self.mutations.extend(keys.into_iter().map(|key| Mutation {
                table,
                store: &table.rows,
                key,
                edit: edit.clone(),
            }));
        }
        check_key_count(self.mutations.len())
    }

    /// Returns a bit for the hash of each written partition.
    pub(crate) fn partition_mask(&self) -> u128 {
        let (mut mask, mut bytes) = (0u128, Vec::new());
        for Mutation { table, key, .. } in &self.mutations {
            bytes.clear();
            key[..table.partition_len]
                .iter()
                .zip(&table.columns)
                .for_each(|(own, column)| value::encode(own, &column.ty, &mut bytes));
            mask |= 1u128 << (FxBuildHasher.hash_one(&bytes) % u64::from(u128::BITS));
        }
        mask
    }

    pub(crate) async fn commit(&self, session: &mut Session, is_batch: bool) -> Result<Response> {
        let is_single = self.mutations.len() == 1 && self.checks.is_empty();
        if is_single && self.mutations[0].apply_blindly(session).await? {
            return Ok(Response::void());
        }
        let work = async |session: &mut Session| -> Result<Response> {
            let (is_applied, response) = condition::test_all(session, &self.checks, is_batch).await?;
            for mutation in self.mutations.iter().filter(|_| is_applied) {
                if is_single || !mutation.apply_blindly(session).await? {
                    mutation.apply_to_old_row(session).await?;
                }
            }
            Ok(response)
        };
        Box::pin(transact(session, Mode::ReadWrite, work)).await
    }
}

/// Divides a statement into its edits of the static cells and of the rows. Its keys have `key_len` columns.
fn edits(
    write: &Write,
    mut changes: Vec<Change<Value>>,
    key_len: usize,
    scope: &Scope<'_>,
) -> Result<(Option<Edit>, Option<Edit>)> {
    let table = &write.table;
    if matches!(write.effect, Effect::DeleteRows) {
        let bounds = write.restrictions.bounds(table, scope)?;
        let is_partition = key_len == table.partition_len && bounds.is_empty();
        return Ok((is_partition.then(|| Edit::Delete(Vec::new())), Some(Edit::Delete(bounds))));
    }
    let ttl = write.ttl(scope)?;
    let edit = |changes: Vec<Change<Value>>, has_marker: bool| {
        (has_marker || !changes.is_empty()).then_some(Edit::Cells { changes, has_marker, ttl })
    };
    let statics = changes.partition_point(|change| change.column < table.rows.positions.start);
    Ok((edit(changes.drain(..statics).collect(), false), edit(changes, write.is_insert && key_len == table.key_len)))
}

fn is_empty(value: &Value) -> bool {
    matches!(value, Value::Text(text) if text.is_empty()) || matches!(value, Value::Bytes(bytes) if bytes.is_empty())
}

/// Returns the key and the assignments of `INSERT JSON`.
fn split_json(table: &Table, document: &Value, defaults_to_unset: bool) -> Result<(Vec<Value>, Vec<Change<Value>>)> {
    let serde_json::Value::Object(members) = json::parse_document(&text::print(document, &Type::Text))? else {
        invalid!("Could not decode JSON string as a map")
    };
    let mut values = vec![if defaults_to_unset { Value::Unset } else { Value::Null }; table.columns.len()];
    for (key, member) in &members {
        let at = table.position(&json::key_to_name(key))?;
        values[at] = null_if_empty(json::convert(member, &table.columns[at].ty, Dialect::Client)?, &table.columns[at]);
    }
    let assigned = (table.key_len..).zip(values.split_off(table.key_len)).filter(|(_, value)| !value.is_unset());
    if let Some(at) = values.iter().position(|value| !value.is_present()) {
        invalid!("Invalid null value in condition for column {}", table.columns[at].name);
    }
    Ok((
        values,
        assigned.map(|(column, value)| Change { column, operation: Operation::Set, key: Value::Null, value }).collect(),
    ))
}
