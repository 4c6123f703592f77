//! Tuple routing: writes to a partitioned table.
//!
//! The Write operator computes each row in the parent's columns. The router converts it, and swaps in the writer of its
//! partition, which then works as for an ordinary table. The parent's own writer only fires statement triggers.
//!
//! An update that changes the partition becomes a deletion and an insertion, as in PostgreSQL.

use std::collections::BTreeMap;
use std::sync::Arc;

use cairn_sql_binder::tree::{BoundCheck, RelId};
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::inheritance::inheritable_check;
use cairn_sql_catalog::partition::ColumnMap;
use cairn_sql_catalog::schema::{Oid, Table};
use cairn_sql_catalog::trigger::Event;
use cairn_sql_types::error_cause::ViolationKind;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState};
use cairn_txn::{Conflict as TxnConflict, LockMode, TableLockMode, TxnError};

use super::change::{Change, Origin};
use super::messages::{self, ErrorContext};
use super::operator::{Action, Conflict, ConflictUpdate, WritePlan};
use super::remote::{self, RemoteRow, RemoteTarget};
use super::row_writer::RowWriter;
use super::triggers::{Timing, capture_rows, live_part};
use crate::api::{ExecContext, Stop, sql_error};
use crate::build::arbiters;
use crate::eval::Source;
use crate::exec::Context;
use crate::exec::register::RegisterId;
use crate::partition::{
    KeyReader, PerPartition, append_partition, attached_index, locate, lock_new_followers, lock_reached,
    locks_partitions,
};
use crate::plan::references::compile_checks;
use crate::plan::{NotShort, PlanOptions, Planner, lock_for};
use crate::text::shortened;

/// The key under which the parent's writer is parked. An inheritance parent has another writer for its own rows.
const PARENT_WRITER: Oid = Oid(0);

/// What a write needs to plan its partitions while it runs.
pub(crate) struct RoutingPlan {
    /// The catalog that the statement was planned with.
    catalog: Catalog,
    options: PlanOptions,
    /// The statement's checks, over the parent's row.
    checks: (RelId, Vec<BoundCheck>),
    /// The parent's index that ON CONFLICT names.
    arbiter: Option<Oid>,
    /// Receives the written row in the partition's format.
    register: RegisterId,
    /// The key of each partitioned table in the tree, over the parent's row.
    keys: PerPartition<KeyReader>,
    partitions: PerPartition<PartitionWrite>,
}

/// The plan of the write to one partition.
pub(super) struct PartitionWrite {
    pub(super) map: ColumnMap,
    plan: Arc<WritePlan>,
}

impl RoutingPlan {
    pub(crate) fn new(
        planner: &Planner<'_>,
        checks: (RelId, Vec<BoundCheck>),
        arbiter: Option<Oid>,
        register: RegisterId,
    ) -> Self {
        let (catalog, keys, partitions) = (planner.catalog.clone(), Default::default(), Default::default());
        Self { catalog, options: planner.options, checks, arbiter, register, keys, partitions }
    }

    /// Returns the catalog in which an execution finds the partitions of `root`.
    fn catalog_for<'a, 'e: 'a>(&'a self, root: &Table, exec: &ExecContext<'e>) -> &'a Catalog {
        if locks_partitions(exec, root) { exec.catalog } else { &self.catalog }
    }

    /// Returns the leaf partition that accepts a row of `root`. `path` receives the partitioned tables between them.
    fn route<'a>(
        &self,
        (catalog, root): (&'a Catalog, &'a Arc<Table>),
        row: &[Datum],
        context: &EvalContext<'_>,
        path: &mut Vec<&'a Arc<Table>>,
    ) -> Result<&'a Arc<Table>, SqlError> {
        // An inheritance parent stores its new rows itself.
        let mut level = catalog.table(root.oid).filter(|_| !root.is_partitioned()).unwrap_or(root);
        while let Some(key) = level.partition_key() {
            let reader = self.keys.get(catalog, level.oid, || KeyReader::new(level, root, catalog))?;
            let values = reader.values(&Source::Values(row), context)?;
            let Some(partition) = catalog.partition_for(level, &values)? else {
                let texts = key.types(level).zip(&values).map(|(ty, own)| shortened(own, ty, context));
                let shown = key.columns.iter().zip(texts).map(|(part, text)| messages::key_value(level, part, text));
                let message = format!("no partition of relation \"{}\" found for row", level.name);
                let error = SqlError::new(SqlState::CHECK_VIOLATION, message)
                    .with_violation(ViolationKind::PartitionKey, shown.collect());
                return Err(messages::with_table(ErrorContext { catalog, context }, error, level, None));
            };
            path.extend(partition.is_partitioned().then_some(partition));
            level = partition;
        }
        Ok(level)
    }

    /// Derives the plan for one partition from that of the parent.
    fn plan_partition(
        &self,
        catalog: &Catalog,
        parent: &WritePlan,
        table: &Arc<Table>,
    ) -> Result<PartitionWrite, SqlError> {
        let refused = |reason: NotShort| SqlError::unsupported(reason.0);
        let (planner, root) = (Planner::new(catalog, self.options), &parent.schema.tables[0].shape.table);
        let (map, shape) = (ColumnMap::new(root, table), planner.shape(table));
        let removes = parent.actions.iter().any(|action| action.event != Event::Insert);
        let schema = planner.write_schema(table, removes).map_err(refused)?;

        let (rel, of_statement) = &self.checks;
        let mapped = |check: &BoundCheck| {
            Ok(BoundCheck { expr: check.expr.clone().over_partition(*rel, &map)?, ..check.clone() })
        };
        let applies = |name: &str| table.oid == root.oid || inheritable_check(root, name).is_some();
        let mapped = of_statement
            .iter()
            .filter(|check| {
                check.policy_event().is_none() && (check.view || check.is_of_domain() || applies(&check.name))
            })
            .map(mapped)
            .collect::<Result<Vec<_>, SqlError>>()?;
        let mut checks = planner.table_checks(table).map_err(refused)?;
        checks.retain(|own| !applies(&own.name));
        checks.extend(compile_checks(&mapped, *rel).map_err(refused)?);

        let action = |action: &Action| {
            let columns: Arc<[usize]> = map.positions(&action.columns).into();
            let lock = if action.event == Event::Update { lock_for(&shape, &columns) } else { LockMode::Update };
            Action { columns, values: action.values.clone(), lock, ..*action }
        };
        let arbiter = self.arbiter.map(|index| attached_index(catalog, table, index)).transpose()?;
        let conflict = parent.conflict.as_ref().map(|conflict| {
            let (arbiters, exclusions) = arbiters(&shape, arbiter);
            let update = conflict.update.as_ref().map(|own| ConflictUpdate { filter: own.filter.clone(), ..*own });
            Conflict { arbiters, exclusions, is_on_members: false, update }
        });
        let (actions, input, target) = (parent.actions.iter().map(action).collect(), parent.input, self.register);
        let plan = WritePlan {
            schema,
            checks,
            policies: None,
            input,
            target,
            is_target_read: true,
            scanned: None,
            is_direct: false,
            is_batched: false,
            actions,
            merge: None,
            conflict,
            routing: None,
            remote: parent.remote.as_ref().map(|own| RemoteTarget {
                is_routed: true,
                interleaved: own.interleaved,
                update_count: own.update_count,
                ..Default::default()
            }),
        };
        Ok(PartitionWrite { map, plan: Arc::new(plan) })
    }
}

/// The result of changing one row of a partitioned table.
pub(super) enum Routed {
    /// Whether the row was written.
    Done(bool),
    /// The row was deleted from its partition, and must be inserted with these values.
    Moves(Vec<Datum>),
}

/// The routing state of one execution.
pub(super) struct Router {
    parent: Arc<WritePlan>,
    routing: Arc<RoutingPlan>,
    /// The partition whose writer is in use. Without one, it is the parent's.
    current: Option<Arc<PartitionWrite>>,
    /// The partitions that this execution has locked, with the plans of their writers.
    opened: BTreeMap<Oid, Arc<PartitionWrite>>,
    /// The writers that are not in use.
    parked: BTreeMap<Oid, Box<RowWriter>>,
    /// Whether the current change is known to stay in its partition, or has become a deletion.
    is_placed: bool,
    /// The old version of a row that is moving, if a transition table needs it.
    moved_from: Option<Vec<Datum>>,
    /// Whether the current row is moving to another partition.
    pub(super) is_moving: bool,
}

impl Router {
    pub(super) fn new(parent: &Arc<WritePlan>) -> Option<Box<Self>> {
        let (routing, parent, parked) = (parent.routing.clone()?, parent.clone(), BTreeMap::new());
        Some(Box::new(Self {
            parent,
            routing,
            current: None,
            opened: BTreeMap::new(),
            parked,
            is_placed: false,
            moved_from: None,
            is_moving: false,
        }))
    }

    fn root(&self) -> &Arc<Table> {
        &self.parent.schema.tables[0].shape.table
    }

    fn partition(&self) -> Result<Arc<PartitionWrite>, SqlError> {
        self.current.clone().ok_or_else(|| SqlError::internal("row has not been routed"))
    }

    /// Locks a partition and returns the plan of its write.
    fn open(&mut self, table: &Arc<Table>, exec: &mut ExecContext<'_>) -> Result<Arc<PartitionWrite>, Stop> {
        if let Some(opened) = self.opened.get(&table.oid) {
            return Ok(opened.clone());
        }
        let (routing, root) = (&*self.routing, &**self.root());
        if locks_partitions(exec, root) {
            lock_reached(exec, table, TableLockMode::RowExclusive, None)?;
            if self.parent.actions.iter().any(|action| action.event != Event::Insert) {
                lock_new_followers(exec, (&routing.catalog, root), table)?;
            }
        }
        let catalog = routing.catalog_for(root, exec);
        let plan =
            routing.partitions.get(catalog, table.oid, || routing.plan_partition(catalog, &self.parent, table))?;
        self.opened.insert(table.oid, plan.clone());
        Ok(plan)
    }

    /// Replaces `writer` with that of a partition.
    fn switch(
        &mut self,
        table: &Arc<Table>,
        writer: &mut Box<RowWriter>,
        cx: &mut Context<'_, '_>,
    ) -> Result<Arc<PartitionWrite>, Stop> {
        let active = self.current.as_ref().map_or(PARENT_WRITER, |own| own.map.partition.oid);
        if active != table.oid {
            let next = self.open(table, cx.exec)?;
            let mut own = self.parked.remove(&table.oid).unwrap_or_else(|| Box::new(RowWriter::new(next.plan.clone())));
            // The parent's policies apply, whichever partition is written.
            own.policies = writer.policies.take();
            own.policies.iter_mut().for_each(|checks| checks.partition = Some(next.clone()));
            self.parked.insert(active, std::mem::replace(writer, own));
            cx.register(self.routing.register).set_layout(&table.layout);
            if !next.plan.schema.tables[0].observers.is_empty() {
                remote::observe_rows(cx);
            }
            self.current = Some(next);
        }
        Ok(self.partition()?)
    }

    /// Routes a new row of the parent, and returns it in the columns of its partition.
    pub(super) fn route_insert(
        &mut self,
        row: &mut Vec<Datum>,
        writer: &mut Box<RowWriter>,
        cx: &mut Context<'_, '_>,
    ) -> Result<Vec<Datum>, Stop> {
        writer.test_conditions(cx)?;
        let (root, mut path) = (self.root(), Vec::new());
        let routed = self.routing.route((self.routing.catalog_for(root, cx.exec), root), row, cx.exec.eval, &mut path);
        if locks_partitions(cx.exec, root) {
            path.iter().try_for_each(|level| lock_reached(cx.exec, level, TableLockMode::RowExclusive, None))?;
        }
        let table = routed?.clone();
        let own = self.switch(&table, writer, cx)?;
        let update_count = row.split_off(own.map.parent.columns.len().min(row.len()));
        let mut routed = own.map.to_partition(std::mem::take(row));
        routed.extend(update_count);
        Ok(routed)
    }

    /// Makes the change of a parent's row that of a row in its partition.
    pub(super) fn route_change(
        &mut self,
        change: &mut Change,
        writer: &mut Box<RowWriter>,
        cx: &mut Context<'_, '_>,
    ) -> Result<(), SqlError> {
        let (table, key) = locate(self.routing.catalog_for(self.root(), cx.exec), &change.key)?;
        let (table, length) = (table.clone(), key.len());
        // The scan that found the row has taken the locks, and this step could not be resumed after a wait.
        let own = self.switch(&table, writer, cx).map_err(|stop| match stop {
            Stop::Error(error) => error,
            _ => sql_error(&TxnError::Serialization(TxnConflict::ConcurrentUpdate)),
        })?;
        change.key.truncate(length);
        match &mut change.remote {
            Some(old) if change.origin == Origin::Conflict => {
                **old = RemoteRow::new(cx.state.registers[self.routing.register].values().to_vec(), cx);
            }
            Some(old) => old.convert_to_partition(&own.map, &change.key)?,
            None => {}
        }
        if let Some(values) = &mut change.values {
            values.iter_mut().for_each(|(column, _)| *column = own.map.position(*column));
            change.assigned = own.map.positions(&change.assigned).into();
            change.lock = lock_for(&own.plan.schema.tables[0].shape, &change.assigned);
        }
        self.is_placed = change.values.is_none();
        Ok(())
    }

    /// Starts the next input row.
    pub(super) fn next_row(&mut self) {
        (self.is_moving, self.moved_from) = (false, None);
    }

    /// Raises 0A000 if inherited BEFORE triggers have changed a routed row so that it belongs to another partition.
    pub(super) fn check_triggers_kept(&self, row: &[Datum], cx: &Context<'_, '_>) -> Result<(), SqlError> {
        let own = self.partition()?;
        let target = &own.plan.schema.tables[0];
        let Some(constraint) = &target.partition else { return Ok(()) };
        let (table, timing) = (&own.map.partition, Timing::before_row(Event::Insert, &[]));
        let mut inherited = table.triggers.iter().filter(|trigger| table.parent_object(trigger.oid()).is_some());
        if !inherited.any(|trigger| timing.matches(table, trigger, cx.exec.replica))
            || constraint.holds(&Source::Values(row), self.routing.catalog_for(self.root(), cx.exec), cx.exec.eval)?
        {
            return Ok(());
        }
        let message = "moving row to another partition during a BEFORE FOR EACH ROW trigger is not supported";
        let detail =
            format!("Before executing the triggers, the row was to be in partition \"{}\".", own.map.partition.name);
        Err(SqlError::unsupported_message(message).detail(detail))
    }

    /// Applies a routed change.
    pub(super) fn change(
        &mut self,
        change: &mut Change,
        writer: &mut RowWriter,
        cx: &mut Context<'_, '_>,
    ) -> Result<Routed, Stop> {
        if !self.is_placed {
            if !writer.fire_before_change(change, cx)? {
                return Ok(Routed::Done(false));
            }
            if let Some(row) = leaving_row(change, writer, cx)? {
                if change.origin == Origin::Conflict {
                    let detail = "The result tuple would appear in a different partition than the original tuple.";
                    return Err(SqlError::unsupported_message("invalid ON UPDATE specification").detail(detail).into());
                }
                if change.remote.is_some() {
                    remote::keys::check_row_can_move(&self.routing.catalog, &self.partition()?.map.partition)?;
                }
                change.become_move(row);
            }
            self.is_placed = true;
        }
        let event = if change.values.is_some() || change.moved_to.is_some() { Event::Update } else { Event::Delete };
        change.is_observed = self.captures(event, cx);
        if !writer.change(change, cx)? {
            return Ok(Routed::Done(false));
        }
        let own = self.partition()?;
        let old = match &change.remote {
            _ if !change.is_observed => None,
            Some(old) => Some(own.map.to_parent(old.values.clone())),
            None => Some(own.map.decode(&cx.exec.scratch.write.old)?),
        };
        if let Some(row) = change.moved_to.take() {
            (self.is_moving, self.moved_from) = (true, old);
            return Ok(Routed::Moves(own.map.to_parent(row)));
        }
        self.publish(cx)?;
        self.capture(event, old, cx)?;
        Ok(Routed::Done(true))
    }

    /// Completes the insertion of a routed row.
    pub(super) fn inserted(&mut self, cx: &mut Context<'_, '_>) -> Result<(), SqlError> {
        self.publish(cx)?;
        let old = self.moved_from.take();
        self.capture(if self.is_moving { Event::Update } else { Event::Insert }, old, cx)
    }

    /// Publishes the row with which a routed one conflicts, and converts the proposed row to the parent's columns.
    pub(super) fn conflicted(&self, proposed: &mut Vec<Datum>, cx: &mut Context<'_, '_>) -> Result<(), SqlError> {
        *proposed = self.partition()?.map.to_parent(std::mem::take(proposed));
        self.publish(cx)
    }

    /// Copies the partition's row to the parent's target register.
    fn publish(&self, cx: &mut Context<'_, '_>) -> Result<(), SqlError> {
        let (own, mut converted) = (self.partition()?, Vec::new());
        let mut key = match cx.state.registers[self.routing.register].source() {
            Source::Row { key, row, .. } => {
                crate::long_values::convert(&own.map, (key, row), &mut converted).map(|()| key.to_vec())?
            }
            // The row is remote.
            Source::Values(values) => {
                let row = own.map.to_parent(values[..own.map.partition.columns.len()].to_vec());
                own.map.parent.layout.encode(&row, &mut converted).map(|()| Vec::new())?
            }
            _ => return Err(SqlError::internal("routed row was not stored")),
        };
        append_partition(&mut key, own.map.partition.oid);
        cx.register(self.parent.target).set_stored(&key, &converted);
        Ok(())
    }

    /// Returns whether a statement trigger of the parent has a transition table for this event.
    fn captures(&self, event: Event, cx: &Context<'_, '_>) -> bool {
        let mut triggers = self.root().triggers.iter();
        self.parent.schema.tables[0].fires_triggers
            && self.current.as_ref().is_none_or(|own| own.map.partition.oid != self.root().oid)
            && triggers.any(|trigger| trigger.has_transition_tables() && trigger.fires(event, cx.exec.replica))
    }

    /// Adds the published row and its old version to the parent's transition tables.
    fn capture(&self, event: Event, old: Option<Vec<Datum>>, cx: &mut Context<'_, '_>) -> Result<(), SqlError> {
        if !self.captures(event, cx) {
            return Ok(());
        }
        let (root, row) = (self.root(), cx.state.registers[self.parent.target].source());
        let new = root.live_columns().map(|(at, _)| row.column(at)).collect::<Result<Vec<_>, _>>()?;
        let rows = [old.map(|old| live_part(root, &old)), (event != Event::Delete).then_some(new)];
        capture_rows(root, event, &rows, cx);
        Ok(())
    }

    /// Hands the partitions' writers to the execution, and puts the parent's writer back.
    pub(super) fn finish(&mut self, writer: &mut Box<RowWriter>, cx: &mut Context<'_, '_>) {
        self.current = None;
        if let Some(own) = self.parked.remove(&PARENT_WRITER) {
            let last = std::mem::replace(writer, own);
            self.parked.insert(last.plan.schema.tables[0].shape.table.oid, last);
        }
        cx.state.unfinished_writes.extend(std::mem::take(&mut self.parked).into_values());
    }
}

/// Adds the row that a referential action has just changed in a partition to the transition tables of its ancestor.
pub(super) fn capture_for_parent(map: &ColumnMap, event: Event, cx: &mut Context<'_, '_>) -> Result<(), SqlError> {
    let (parent, buffers) = (&map.parent, &cx.exec.scratch.write);
    if parent.triggers.iter().any(|trigger| trigger.has_transition_tables() && trigger.fires(event, cx.exec.replica)) {
        let decode = |row: &[u8]| map.decode(row).map(|row| live_part(parent, &row));
        let rows = [Some(decode(&buffers.old)?), (event == Event::Update).then(|| decode(&buffers.new)).transpose()?];
        capture_rows(parent, event, &rows, cx);
    }
    Ok(())
}

/// Locks the row of an update, and returns its new version if that violates the partition constraint.
pub(super) fn leaving_row(
    change: &Change,
    writer: &mut RowWriter,
    cx: &mut Context<'_, '_>,
) -> Result<Option<Vec<Datum>>, Stop> {
    let values = change.values.as_deref().unwrap_or_default();
    let constraint = writer.plan.schema.tables[change.table].partition.as_ref();
    if !constraint.is_some_and(|constraint| values.iter().any(|(column, _)| constraint.may_read(*column))) {
        return Ok(None);
    }
    writer.step(cx, |plan, writer, buffers| {
        let target = &plan.schema.tables[change.table];
        let (Some(row), Some(constraint)) = (change.new_row(writer, buffers)?, &target.partition) else {
            return Ok(None);
        };
        Ok((!constraint.holds(&Source::Values(&row), writer.catalog, writer.context)?).then_some(row))
    })
}

/// Returns the leaf partition of `root` that accepts a row, for a write that has no routing plan.
pub(super) fn find_partition(root: &Arc<Table>, row: &[Datum], cx: &Context<'_, '_>) -> Result<Arc<Table>, SqlError> {
    let plan =
        RoutingPlan::new(&Planner::new(cx.exec.catalog, PlanOptions::default()), (RelId(0), Vec::new()), None, 0);
    plan.route((cx.exec.catalog, root), row, cx.exec.eval, &mut Vec::new()).cloned()
}
