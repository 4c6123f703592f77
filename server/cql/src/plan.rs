//! Bound statements, and the instance's cache of prepared ones. A plan does not depend on the role, because SQL checks
//! the privileges.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use cairn_cql_protocol::ast::{BatchKind, Command, Statement};
use cairn_cql_protocol::parser::parse;
use cairn_cql_protocol::request::{Argument, Call};
use cairn_cql_protocol::response::{Metadata, Response};
use cairn_cql_protocol::value;
use rustc_hash::FxHashMap;

use crate::expr::{Binder, Inputs, Term, check_size, footprint};
use crate::schema::{Namespace, Schema};
use crate::select::Select;
use crate::write::Write;
use crate::{Error, Result, Type, Value, digest, invalid};

const PREPARED_BYTES_MAX: usize = 1 << 20;
/// The cache's limit on the text of its statements. Each also counts [`ENTRY_BYTES`].
const CACHE_BYTES_MAX: usize = 8 << 20;
const ENTRY_BYTES: usize = 256;

pub(crate) struct Plan {
    pub(crate) action: Action,
    markers: Metadata,
    /// See [`Inputs::computed`].
    pub(crate) computed: Arc<[Term]>,
    partition_markers: Vec<usize>,
    schema_version: u128,
}

pub(crate) enum Action {
    Select(Box<Select>),
    Write {
        writes: Vec<Write>,
        batch: Option<BatchKind>,
    },
    /// With the keyspace of its unqualified names.
    Command(Box<Command>, String),
}

impl Plan {
    pub(crate) fn new(text: &str, names: Namespace<'_>) -> Result<Self> {
        let parsed = parse(text)?;
        let markers = parsed.markers.into_iter().map(|name| (name, Type::Blob)).collect();
        let mut inputs = Inputs { markers, computed: Vec::new() };
        let action = match parsed.statement {
            Statement::Select(select) => {
                let (keyspace, table) = (names.keyspace_of(&select.table)?, names.table(&select.table)?);
                Action::Select(Select::bind(&mut Binder::new(keyspace, table, &mut inputs), table, &select)?.into())
            }
            Statement::Write { writes, batch } => {
                let bound = writes.iter().map(|write| {
                    let (keyspace, table) = (names.keyspace_of(&write.table)?, names.table(&write.table)?);
                    Write::bind(&mut Binder::new(keyspace, table, &mut inputs), table, write)
                });
                Action::Write { writes: bound.collect::<Result<_>>()?, batch }
            }
            Statement::Command(command) => Action::Command(command, names.current.to_owned()),
        };
        let target = match &action {
            Action::Select(select) => Some((&select.table, &select.restrictions)),
            Action::Write { writes, .. } => writes.first().map(|write| (&write.table, &write.restrictions)),
            Action::Command(..) => None,
        };
        let columns = inputs.markers.into_iter().map(|(name, ty)| (name.unwrap_or_default(), ty)).collect();
        let described =
            target.map(|(table, restrictions)| (table.metadata(columns), restrictions.partition_markers(table)));
        let (markers, partition_markers) = described.unwrap_or_default();
        Ok(Self {
            action,
            markers,
            computed: inputs.computed.into(),
            partition_markers,
            schema_version: names.schema.version,
        })
    }

    fn result(&self) -> Option<&Metadata> {
        if let Action::Select(select) = &self.action { Some(&select.result) } else { None }
    }

    /// Decodes the values of the bind markers, and adds their size to `bytes`.
    pub(crate) fn arguments(&self, call: &Call<'_>, bytes: &mut usize) -> Result<Vec<Value>> {
        let (markers, given) = (&self.markers.columns, call.arguments.len());
        if call.names.is_empty() && given != markers.len() {
            invalid!("Invalid amount of bind variables: expected {}, but got {given}", markers.len());
        }
        let positions: std::collections::BTreeMap<&str, usize> = call.names.iter().copied().zip(0..).collect();
        let mut values = Vec::with_capacity(markers.len());
        for (at, (name, ty)) in markers.iter().enumerate() {
            let at = if positions.is_empty() { Some(at) } else { positions.get(name.as_str()).copied() };
            let value = match at.map(|at| call.arguments[at]) {
                Some(Argument::Bytes(encoded)) => value::decode(encoded, ty)?,
                Some(Argument::Null) => Value::Null,
                Some(Argument::Unset) => Value::Unset,
                None => invalid!("No value was given for the bind marker {name}"),
            };
            *bytes += footprint(&value);
            check_size(*bytes)?;
            values.push(value);
        }
        Ok(values)
    }
}

struct Prepared {
    text: String,
    keyspace: String,
    plan: Rc<Plan>,
    last_use: u64,
}

#[derive(Default)]
pub(crate) struct PreparedCache {
    statements: RefCell<FxHashMap<u128, Prepared>>,
    /// An upper bound of the size.
    bytes: Cell<usize>,
    uses: Cell<u64>,
}

impl PreparedCache {
    /// Prepares a statement. Its ID is the same on every instance, and includes the keyspace only if it is needed.
    pub(crate) fn prepare(&self, text: &str, names: Namespace<'_>) -> Result<Response> {
        if text.len() > PREPARED_BYTES_MAX {
            invalid!("A prepared statement has at most {PREPARED_BYTES_MAX} bytes");
        }
        let (plan, keyspace) = match Plan::new(text, Namespace { current: "", ..names }) {
            Ok(plan) if !matches!(plan.action, Action::Command(..)) => (plan, ""),
            _ => (Plan::new(text, names)?, names.current),
        };
        let id = digest(&[keyspace.as_bytes(), text.as_bytes()]);
        let response = Response::prepared(&id.to_be_bytes(), &plan.markers, &plan.partition_markers, plan.result());
        if self.bytes.get() > CACHE_BYTES_MAX {
            self.evict();
        }
        self.bytes.set(self.bytes.get() + text.len() + ENTRY_BYTES);
        let prepared = Prepared {
            text: text.to_owned(),
            keyspace: keyspace.to_owned(),
            plan: plan.into(),
            last_use: self.next_use(),
        };
        self.statements.borrow_mut().insert(id, prepared);
        Ok(response)
    }

    fn next_use(&self) -> u64 {
        self.uses.replace(self.uses.get() + 1)
    }

    /// Keeps the most recently used statements that fill half of the cache.
    fn evict(&self) {
        let mut entries: Vec<_> = self.statements.take().into_iter().collect();
        entries.sort_by_key(|(_, prepared)| std::cmp::Reverse(prepared.last_use));
        self.bytes.set(0);
        self.statements.borrow_mut().extend(entries.into_iter().take_while(|(_, prepared)| {
            self.bytes.replace(self.bytes.get() + prepared.text.len() + ENTRY_BYTES) < CACHE_BYTES_MAX / 2
        }));
    }

    /// Returns the plan of a prepared statement. The client must prepare it again if DDL has changed its metadata.
    pub(crate) fn get(&self, id: &[u8], schema: &Schema) -> Result<Rc<Plan>> {
        let (mut statements, unprepared) = (self.statements.borrow_mut(), || Error::Unprepared(id.to_vec()));
        let key = u128::from_be_bytes(id.try_into().map_err(|_| unprepared())?);
        let prepared = statements.get_mut(&key).ok_or_else(unprepared)?;
        if prepared.plan.schema_version != schema.version {
            let plan = Plan::new(&prepared.text, Namespace { schema, current: &prepared.keyspace })?;
            if plan.markers != prepared.plan.markers || plan.result() != prepared.plan.result() {
                return Err(unprepared());
            }
            prepared.plan = plan.into();
        }
        prepared.last_use = self.next_use();
        Ok(prepared.plan.clone())
    }
}
