//! The resumable state of one write: its atomic steps, and the events that it has queued for the end of the statement.

use std::sync::Arc;

use cairn_sql_catalog::cumulative::RelationCounter;
use cairn_sql_eval::CallLog;
use cairn_sql_types::Datum;
use cairn_txn::{Blocks, Timestamp};

use super::actions::Cascade;
use super::conflict::{Outcome, find_conflict};
use super::operator::WritePlan;
use super::policies::PolicyChecks;
use super::references::Event;
use super::rows::{Writer, split_checks};
use super::triggers::QueuedTriggers;
use crate::api::Stop;
use crate::exec::Context;
use crate::request::Request;
use crate::scratch::WriteBuffers;

/// The units of work of one step.
pub(super) const STEP_UNITS: u64 = 4;

/// The units of work that a step allows for finding its row, which is cheap compared with writing it.
pub(super) const CREDIT_UNITS: u64 = 16;

/// Writes rows one step at a time.
pub(crate) struct RowWriter {
    pub(super) plan: Arc<WritePlan>,
    /// The checks, referential actions and AFTER triggers, in the order in which they run.
    pub(super) events: Blocks<Event>,
    /// The number of events that have been taken from the queue, and the one in progress.
    pub(super) taken: usize,
    current: Option<Pending>,
    /// With remote writes: the position before which no referential action remains in the queue.
    pub(super) next_action: usize,
    /// The AFTER ROW event of the last written row, until its WHEN conditions have been tested.
    pub(super) untested: Option<Box<QueuedTriggers>>,
    /// The calls that the current step has made, for example in a CHECK constraint.
    log: CallLog,
    pub(super) policies: Option<Box<PolicyChecks>>,
    /// Whether a referential action is writing.
    pub(super) is_in_action: bool,
    /// The transaction's snapshot when the input began.
    pub(super) input_snapshot: Option<Timestamp>,
}

/// An event in progress.
enum Pending {
    Check(Event),
    Action(Box<Cascade>),
    Triggers(Option<Request>),
}

impl RowWriter {
    pub(super) fn new(plan: Arc<WritePlan>) -> Self {
        let (policies, log) = (plan.policies.as_ref().map(PolicyChecks::new), CallLog::default());
        Self {
            plan,
            events: Blocks::default(),
            taken: 0,
            current: None,
            next_action: 0,
            untested: None,
            log,
            policies,
            is_in_action: false,
            input_snapshot: None,
        }
    }

    /// Runs a step that sees all of the transaction's writes. If it stops, its writes and events are undone, so that it
    /// can run again.
    pub(super) fn step<T>(
        &mut self,
        cx: &mut Context<'_, '_>,
        work: impl FnOnce(&WritePlan, &mut Writer<'_>, &mut WriteBuffers) -> Result<T, Stop>,
    ) -> Result<T, Stop> {
        cx.work.count(STEP_UNITS)?;
        cx.work.allow(STEP_UNITS + CREDIT_UNITS);
        let (exec, can_resume, queued) = (&mut *cx.exec, cx.work.can_resume(), self.events.len());
        if can_resume {
            exec.shard.keep_progress(exec.txn);
        }
        let view = exec.txn.set_view(None);
        let (mut writer, buffers) = Writer::new(exec, &self.plan.schema, &mut self.events);
        writer.subs = Some(&cx.state.results);
        writer.delegated_keys = writer.delegated_keys.filter(|_| !self.is_in_action);
        let result = cx.state.results.with_log(&mut self.log, || work(&self.plan, &mut writer, buffers));
        exec.txn.set_view(view);
        match &result {
            Ok(_) => self.log.clear(),
            Err(stop) if can_resume && stop.is_suspension() => {
                self.events.truncate(queued);
                if !exec.shard.resume_statement(exec.txn)? {
                    return Err(Stop::Restart);
                }
            }
            Err(_) => {}
        }
        result
    }

    /// Inserts a row into the target table unless it conflicts. The target register receives the inserted or the
    /// conflicting row.
    pub(super) fn insert(&mut self, row: &mut [Datum], cx: &mut Context<'_, '_>) -> Result<Outcome, Stop> {
        let view = cx.state.view;
        let outcome = self.step(cx, |plan, writer, buffers| {
            let (constraints, options) = split_checks(&plan.checks);
            writer.prepare_row(row, constraints)?;
            let outcome = find_conflict(plan, view, writer, row, buffers)?;
            if outcome == Outcome::Free {
                writer.insert_proposed_row(row, options, buffers)?;
            }
            Ok(outcome)
        })?;
        let (buffers, target) = (&cx.exec.scratch.write, &mut cx.state.registers[self.plan.target]);
        match outcome {
            Outcome::Free => {
                if self.plan.is_target_read {
                    target.set_stored(&buffers.key, &buffers.new);
                }
                self.plan.schema.tables[0].shape.counters(cx.exec).table.add(RelationCounter::Inserted, 1);
                self.queue_after_insert(row, cx);
            }
            Outcome::Conflicts => target.set_stored(&buffers.key, &buffers.old),
            Outcome::Skipped => {}
        }
        Ok(outcome)
    }

    /// Processes the queued events, including those that referential actions add. Returns `false` if events remain, because
    /// another writer has triggers that must fire first.
    pub(crate) fn finish(&mut self, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        while let Some(mut pending) = self.take_event(cx)? {
            self.is_in_action = matches!(pending, Pending::Action(_));
            let done = match &mut pending {
                Pending::Check(event) => self.step(cx, |_, writer, buffers| writer.check(event, buffers)),
                Pending::Action(cascade) => cascade.run(self, cx),
                Pending::Triggers(request) => cx.ask(|| request.take().expect("it is asked once")).map(drop),
            };
            if let Err(stop) = done {
                self.current = Some(pending);
                return Err(stop);
            }
        }
        Ok(self.taken == self.events.len())
    }

    fn take_event(&mut self, cx: &mut Context<'_, '_>) -> Result<Option<Pending>, Stop> {
        while self.current.is_none() {
            if cx.state.remote.is_some() {
                self.store_before_event(cx)?;
            }
            if self.taken == self.events.len() {
                break;
            }
            if let Event::Triggers(queued) = self.events.get(self.taken)
                && queued.sequence > cx.state.statement_events.taken
            {
                break;
            }
            self.taken += 1;
            return Ok(Some(match std::mem::replace(self.events.get_mut(self.taken - 1), Event::Placeholder) {
                Event::Child(removed) => Pending::Action(Box::new(Cascade::new(removed))),
                Event::Triggers(queued) => match queued.into_request(cx) {
                    Some(request) => Pending::Triggers(Some(request)),
                    None => continue,
                },
                check => Pending::Check(check),
            }));
        }
        Ok(self.current.take())
    }
}
