//! `INSERT`, `UPDATE`, `DELETE` and batches. A request's statements are evaluated into mutations, which one serializable
//! transaction merges into the rows by their timestamps.

mod bind;
mod change;
mod condition;
mod merge;
mod mutation;

use std::collections::BTreeMap;
use std::hash::BuildHasher;
use std::rc::Rc;

use cairn_cql_protocol::ast::BatchKind;
use cairn_cql_protocol::response::Response;
use cairn_cql_protocol::value::json::{self, Dialect};
use cairn_cql_protocol::value::{self, text};
use cairn_sql_access::{Mode, Session};
use rustc_hash::FxBuildHasher;

use change::{Change, Operation};
use condition::{Check, Condition};
use mutation::{Edit, Mutation, RequestTime};

use crate::expr::{Scope, Term};
use crate::restrictions::{Restrictions, check_key_count};
use crate::schema::{Origin, Table, options};
use crate::sql::transact;
use crate::storage::distinct_keys::{check_scales, check_zeros, has_decimal_partition_key};
use crate::storage::row::{Timestamp, null_if_empty};
use crate::{Error, Result, Type, Value, invalid};

pub(crate) struct Write {
    pub(crate) table: Rc<Table>,
    /// For an `INSERT`, its values of key columns.
    pub(crate) restrictions: Restrictions,
    is_insert: bool,
    effect: Effect,
    ttl: Option<Term>,
    timestamp: Option<Term>,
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

    fn timestamp(&self, scope: &Scope<'_>) -> Result<Option<Timestamp>> {
        match self.timestamp.as_ref().map(|timestamp| timestamp.evaluate(scope)).transpose()? {
            None | Some(Value::Unset) => Ok(None),
            Some(Value::Int(Timestamp::MIN)) => invalid!("Out of bound timestamp, must be above {}", Timestamp::MIN),
            Some(Value::Int(timestamp)) => Ok(Some(timestamp)),
            Some(_) => invalid!("Invalid null value of timestamp"),
        }
    }
}

/// The evaluated writes of one request.
pub(crate) struct WriteSet<'a> {
    batch: Option<BatchKind>,
    first: Option<&'a Write>,
    mutations: Vec<Mutation<'a>>,
    checks: Vec<Check<'a>>,
}

impl<'a> WriteSet<'a> {
    pub(crate) fn new(batch: Option<BatchKind>) -> Self {
        Self { batch, first: None, mutations: Vec::new(), checks: Vec::new() }
    }

    /// Checks that a batch may contain a write.
    fn admit(&mut self, write: &'a Write) -> Result<()> {
        let (first, is_counter) = (*self.first.get_or_insert(write), write.table.has_counters);
        match self.batch {
            Some(BatchKind::Counter) if !is_counter => {
                invalid!("Cannot include non-counter statement in a counter batch")
            }
            Some(BatchKind::Logged) if is_counter => invalid!("Cannot include a counter statement in a logged batch"),
            _ if first.table.has_counters != is_counter => {
                invalid!("Counter and non-counter mutations cannot exist in the same batch")
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn add(&mut self, write: &'a Write, scope: Scope<'a>) -> Result<()> {
        self.admit(write)?;
        let timestamp = write.timestamp(&scope)?;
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
        check_zeros(table, &keys)?;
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
            self.mutations.extend(partitions.map(|key| Mutation { table, store, key, edit: edit.clone(), timestamp }));
        }
        if let Some(edit) = row_edit.map(Rc::new) {
            self.mutations.extend(keys.into_iter().map(|key| Mutation {
                table,
                store: &table.rows,
                key,
                edit: edit.clone(),
                timestamp,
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

    /// Groups the mutations by row, in the order of the statements. A range deletion follows all writes of its store,
    /// because it must remove those with the same timestamp even if it leaves no tombstone.
    fn steps(&self) -> Vec<Vec<&Mutation<'a>>> {
        let numbered = || self.mutations.iter().enumerate();
        let last_of_store: BTreeMap<&str, usize> = numbered().map(|(at, own)| (own.store.name.as_str(), at)).collect();
        let (mut first_of_row, mut steps) = (BTreeMap::new(), BTreeMap::<_, Vec<_>>::new());
        for (at, mutation) in numbered() {
            let store = mutation.store.name.as_str();
            let place = match mutation.is_range() {
                true => (last_of_store[store], Some(at)),
                false => (*first_of_row.entry((store, &mutation.key)).or_insert(at), None),
            };
            steps.entry(place).or_default().push(mutation);
        }
        steps.into_values().collect()
    }

    /// Commits the writes. `timestamp` is the client's default.
    pub(crate) async fn commit(&self, session: &mut Session, timestamp: Option<Timestamp>) -> Result<Response> {
        let is_conditional = !self.checks.is_empty();
        if is_conditional && self.mutations.iter().any(|mutation| mutation.timestamp.is_some()) {
            invalid!("Cannot provide custom timestamp for conditional BATCH");
        }
        let time = RequestTime::new(timestamp, is_conditional);
        let mut response = match &self.mutations[..] {
            [only] if only.table.tombstones.is_none() && !is_conditional && !has_decimal_partition_key(only.table) => {
                match only.apply_blindly(session, time).await? {
                    true => Response::void(),
                    false => Box::pin(self.apply(session, time, false)).await?,
                }
            }
            _ => Box::pin(self.apply(session, time, true)).await?,
        };
        if timestamp.is_some()
            && let Some(warning) = self.mutations.iter().find_map(|mutation| mutation.table.timestamp_warning())
        {
            response.warn(&warning);
        }
        Ok(response)
    }

    /// Tests the conditions and applies the mutations, in one transaction.
    async fn apply(&self, session: &mut Session, time: RequestTime, tries_blindly: bool) -> Result<Response> {
        let steps = self.steps();
        let work = async |session: &mut Session| -> Result<Response> {
            self.check_scales(session).await?;
            let (is_applied, response) = condition::test_all(session, &self.checks, self.batch.is_some()).await?;
            for step in steps.iter().filter(|_| is_applied) {
                if !(tries_blindly && step.len() == 1 && step[0].apply_blindly(session, time).await?) {
                    mutation::apply_to_old_row(session, step, time).await?;
                }
            }
            if self.mutations.len() > 1 {
                // The request's own keys may differ from each other.
                self.check_scales(session).await?;
            }
            Ok(response)
        };
        transact(session, Mode::ReadWrite, work).await
    }

    async fn check_scales(&self, session: &mut Session) -> Result<()> {
        for Mutation { table, key, .. } in self.mutations.iter().filter(|own| has_decimal_partition_key(own.table)) {
            Box::pin(check_scales(session, table, key)).await?;
        }
        Ok(())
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
