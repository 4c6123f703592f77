//! SELECT execution. A query runs on the core if the short executor accepts it, and on the analytics pool otherwise.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use cairn_base::{LogIndex, SpaceId};
use cairn_sql_analytics::{Input, Rows};
use cairn_sql_binder::tree::{OutputColumn, Query};
use cairn_sql_short::{Deferrals, Done, ExecContext, Limits, RowSink, RowView, ShortPlan, Stop};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError};
use cairn_txn::{ReadLog, Txn};

use crate::aside::Patience;
use crate::client::Client;
use crate::command::command_name;
use crate::facts::LazyFacts;
use crate::failure::{Failure, txn_error};
use crate::guest::not_here;
use crate::host::{PoolHost, SessionHost};
use crate::prepared::Prepared;
use crate::rest::Held;
use crate::result::{ClientSink, CollectSink};
use crate::run::{Completed, Wish};
use crate::session::Session;
use crate::set_config::SetConfig;
use crate::settings::Executor;

/// The number of block fetches after which a query moves to the analytics pool. A join needs one for each table.
const FETCH_ROUNDS_MAX: u32 = 4;

/// The time after which a query moves from the core to the analytics pool.
pub(crate) const CORE_TIME_MAX: Duration = Duration::from_millis(5);

/// The time limit on the core when `cairn.executor` is `short`.
const FORCED_TIME_MAX: Duration = Duration::from_millis(300);

/// The time limit of a query that can run only on the core.
const ALONE_TIME_MAX: Duration = Duration::from_secs(2);

/// The number of rows encoded for the client before the session yields the core.
pub(crate) const ROWS_AT_ONCE: usize = 128;

/// The executor chosen for a query.
pub(crate) enum Route {
    Short(Rc<ShortPlan>),
    Analytics,
}

/// How a query on the core ended.
enum Outcome {
    Completed(Completed),
    /// It read too many rows.
    TooLarge,
    /// It was too slow, or read too much data that is not in memory.
    Cold,
}

impl Session {
    pub(crate) async fn run_query(
        &mut self,
        mut prepared: Rc<Prepared>,
        params: &[Datum],
        wish: Wish<'_>,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        self.check_reads_only(&prepared)?;
        if wish.describe {
            client.row_description(prepared.columns().unwrap_or(&[]), wish.formats);
        }
        if let Route::Short(plan) = self.route(&prepared)? {
            let columns: &[OutputColumn] = prepared.columns().unwrap_or(&[]);
            // Row locks and functions like nextval need the core, but the analytics executor can still find the rows.
            let needs_core = needs_core(&prepared, &plan);
            if !(needs_core && prepared.escalated.is_noted()) {
                match self.run_short_query(&plan, true, params, columns, wish, deadline, client).await? {
                    Outcome::Completed(completed) => return Ok(completed),
                    Outcome::TooLarge => prepared.escalated.note(),
                    // No backoff, because the data may be in memory next time.
                    Outcome::Cold => {}
                }
            }
            if needs_core {
                if let Some(held) = self.answer_found(&prepared, params, deadline).await? {
                    return self.send_found(held, columns, wish, deadline, client).await;
                }
                return match self.run_short_query(&plan, false, params, columns, wish, deadline, client).await? {
                    Outcome::Completed(completed) => Ok(completed),
                    _ => Err(too_long_alone().into()),
                };
            }
        }
        if self.core.is_host() {
            return Err(not_here().into());
        }
        self.reads_in_a_row = 0;
        prepared = self.claim(prepared, deadline).await?;
        let columns = prepared.columns().unwrap_or(&[]);
        if prepared.calls_on_core()
            && let Some(held) = Box::pin(self.answer_with_calls(&prepared, params, deadline)).await?
        {
            return self.send_found(held, columns, wish, deadline, client).await;
        }
        let rows = self.start_analytics(&prepared, params, deadline).await?;
        self.stream(rows, columns, wish, deadline, client).await
    }

    /// Sends a query's buffered rows, up to the portal's row limit.
    async fn send_found(
        &mut self,
        mut held: Held,
        columns: &[OutputColumn],
        wish: Wish<'_>,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        let (found, most) = (held.rows.len() as u64, wish.rows_max.unwrap_or(u64::MAX));
        self.send_held(&mut held, columns, wish.formats, most, deadline, client).await?;
        Ok(if held.rows.is_empty() { Completed::rows("SELECT", found) } else { Completed::Suspended(held) })
    }

    /// Rejects row locks and nested writes in a READ ONLY transaction.
    pub(crate) fn check_reads_only(&self, prepared: &Prepared) -> Result<(), SqlError> {
        match &prepared.bound {
            Some(bound) if bound.flags.locking => self.check_writes(command_name(&bound.statement), &bound.tables),
            _ => Ok(()),
        }
    }

    /// Chooses the executor for a statement's reads.
    pub(crate) fn route(&mut self, prepared: &Prepared) -> Result<Route, SqlError> {
        let executor = self.settings.decoded().executor;
        let locking = prepared.query().is_some_and(|query| !query.locking.is_empty());
        if executor == Executor::Analytics && prepared.query().is_some() && !locking {
            return Ok(Route::Analytics);
        }
        // The remainder of a staged statement reads the stages' rows, which only the analytics executor can do.
        let forced = executor == Executor::Short && !prepared.is_part || locking;
        if !forced && prepared.escalated.counts() {
            return Ok(Route::Analytics);
        }
        match self.short_plan(prepared, forced) {
            Ok(plan) => Ok(Route::Short(plan)),
            Err(reason) if forced => {
                let what = if locking { "FOR UPDATE/SHARE in this query" } else { "this query on the short executor" };
                Err(SqlError::unsupported(what)
                    .detail(format!("The short executor cannot run the query: {}.", reason.0)))
            }
            Err(_) => Ok(Route::Analytics),
        }
    }

    /// Runs a query on the core.
    #[expect(clippy::too_many_arguments, reason = "one call site")]
    async fn run_short_query(
        &mut self,
        plan: &ShortPlan,
        can_leave: bool,
        params: &[Datum],
        columns: &[OutputColumn],
        wish: Wish<'_>,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<Outcome, Failure> {
        let mark = client.mark();
        let mut rounds = 0;
        loop {
            let (done, sent, held) =
                self.on_core(|exec, context| answer(plan, exec, context, can_leave, columns, wish, client), params);
            let stop = match done {
                Ok(_) if held.rows.is_empty() => {
                    self.relieve(deadline, client).await?;
                    return Ok(Outcome::Completed(Completed::rows("SELECT", sent)));
                }
                Ok(_) => return Ok(Outcome::Completed(Completed::Suspended(held))),
                Err(stop) => stop,
            };
            client.rewind(mark);
            rounds += u32::from(matches!(stop, Stop::Fetch(_)));
            let outcome = match stop {
                Stop::Escalate => Outcome::TooLarge,
                // No backoff, because it may be fast next time.
                Stop::Slow => Outcome::Cold,
                Stop::Aside if can_leave => Outcome::Cold,
                _ if rounds > FETCH_ROUNDS_MAX && can_leave => Outcome::Cold,
                stop => {
                    self.pause(stop, deadline).await?;
                    continue;
                }
            };
            self.restart_statement()?;
            return Ok(outcome);
        }
    }

    /// Runs a query for internal use and returns its rows.
    pub(crate) async fn collect_query(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Held, Failure> {
        if let Route::Short(plan) = self.route(prepared)? {
            if let Some(held) = self.collect_short(&plan, true, params, deadline).await? {
                return Ok(held);
            }
            if needs_core(prepared, &plan) {
                return match Box::pin(self.answer_found(prepared, params, deadline)).await? {
                    Some(held) => Ok(held),
                    None => {
                        self.collect_short(&plan, false, params, deadline).await?.ok_or_else(|| too_long_alone().into())
                    }
                };
            }
        }
        if prepared.calls_on_core()
            && let Some(held) = Box::pin(self.answer_with_calls(prepared, params, deadline)).await?
        {
            return Ok(held);
        }
        let rows = self.start_analytics(prepared, params, deadline).await?;
        self.collect(rows, deadline).await
    }

    /// Collects a query's rows on the core. Returns `None` if it takes too long.
    async fn collect_short(
        &mut self,
        plan: &ShortPlan,
        can_leave: bool,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Option<Held>, Failure> {
        loop {
            let (done, sink) = self.on_core(
                |exec, _| {
                    leave_core(&mut exec.limits, can_leave);
                    let mut sink = CollectSink::default();
                    (plan.execute(exec, &mut sink), sink)
                },
                params,
            );
            match done {
                Ok(_) => return Ok(Some(sink.held)),
                Err(Stop::Escalate | Stop::Slow) => break,
                Err(stop) => self.pause(stop, deadline).await?,
            }
        }
        self.restart_statement()?;
        Ok(None)
    }

    /// Runs one synchronous step of a statement on the core.
    pub(crate) fn on_core<T>(
        &mut self,
        work: impl FnOnce(&mut ExecContext<'_>, &EvalContext<'_>) -> T,
        params: &[Datum],
    ) -> T {
        self.on_core_in(None, work, params)
    }

    /// Runs one synchronous step in the transaction `own`, or in the session's if that is `None`.
    pub(crate) fn on_core_in<T>(
        &mut self,
        own: Option<(&mut Txn, &mut Deferrals)>,
        work: impl FnOnce(&mut ExecContext<'_>, &EvalContext<'_>) -> T,
        params: &[Datum],
    ) -> T {
        let catalog = self.catalog();
        let (limits, modes, replica) = (self.limits(), self.modes(), self.settings.decoded().replica);
        let shared = self.own_shared();
        let Session { core, state, settings, presence, sequences, set_config, asked, scratch, aside, .. } = self;
        let facts = LazyFacts::new(core, &catalog, settings, presence, modes, shared);
        let patience = Patience::Hands(aside);
        let host = SessionHost { core, catalog: &catalog, facts, memory: sequences, set_config, asked, patience };
        let context = EvalContext { settings: &settings.decoded().eval, host: &host };
        let (txn, deferrals) = own.unwrap_or_else(|| {
            let active = state.active().expect("a transaction is running");
            (&mut active.txn, &mut active.deferrals)
        });
        core.with_shard(|shard| {
            let mut exec = ExecContext {
                shard,
                txn,
                catalog: &catalog,
                eval: &context,
                params,
                row_ids: &mut core.row_ids.borrow_mut(),
                scratch,
                deferrals,
                replica,
                limits,
            };
            work(&mut exec, &context)
        })
    }

    fn limits(&self) -> Limits {
        match self.settings.decoded().executor {
            Executor::Short => Limits { rows_visited_max: None, time_max: Some(FORCED_TIME_MAX), ..Limits::default() },
            Executor::Auto | Executor::Analytics => Limits::default(),
        }
    }

    /// Starts a query on the analytics pool, after planning it and waiting for the engines to apply its snapshot.
    pub(crate) async fn start_analytics(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Running, Failure> {
        let query = prepared.query().ok_or_else(|| SqlError::internal("no query to analyze"))?;
        self.start_query(query, prepared, params, deadline).await
    }

    /// Starts `query`, which may be nested in the statement `prepared`, on the analytics pool.
    pub(crate) async fn start_query(
        &mut self,
        query: &Query,
        prepared: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Running, Failure> {
        if prepared.bound.as_ref().is_some_and(|bound| bound.flags.clusters) {
            Box::pin(self.ask_clusters(deadline)).await?;
        }
        self.look_around(prepared);
        let core = self.core.clone();
        let cached = prepared.analytics.borrow().clone();
        let planned = match cached {
            Some(planned) => planned,
            None => {
                let planning = core.analytics.prepare(Arc::new(query.clone()), prepared.params().to_vec());
                let planned = self.interruptible(deadline, planning).await??;
                *prepared.analytics.borrow_mut() = Some(planned.clone());
                planned
            }
        };
        let catalog = self.catalog();
        let mut facts = self.facts(&catalog).get().clone();
        if prepared.bound.as_ref().is_some_and(|bound| bound.flags.sequences) {
            Arc::make_mut(&mut facts).positions = core.sequences.borrow().counts();
        }
        let spaces: Vec<SpaceId> = prepared
            .tables()
            .iter()
            .filter_map(|used| catalog.table(used.table))
            .flat_map(|table| table.spaces())
            .collect();
        let active = self.state.active().expect("a transaction is running");
        let frozen = core.with_shard(|shard| shard.frozen(&active.txn, &spaces)).map_err(txn_error)?;
        if frozen.ready != LogIndex::ZERO && !core.with_shard(|shard| shard.is_applied(frozen.ready)) {
            self.wait_applied(frozen.ready, &spaces, deadline).await?;
        }
        let view = match &self.before_stages {
            Some(before) => frozen.view.with_own_writes_of(before),
            None => frozen.view,
        };
        let reads = view.read_log().clone();
        let cancel = Arc::new(AtomicBool::new(false));
        let set_config = Arc::default();
        let host = PoolHost {
            catalog: catalog.clone(),
            facts: facts.clone(),
            positions: facts.positions.clone(),
            asked: self.asked.clone(),
            channels: self.channels(),
            prepared: self.core.prepared.clone(),
            clock: core.now(),
            seed: core.next_random().into(),
            set_config: Arc::clone(&set_config),
            domains: core.domains.clone(),
        };
        let input = Input {
            view,
            catalog,
            params: params.to_vec(),
            settings: self.settings.decoded().eval.clone(),
            host: Arc::new(host),
            facts,
            parallel: self.settings.decoded().parallel(),
            measured: prepared.measured.clone(),
            cancel,
        };
        Ok(Running { rows: core.analytics.run(&planned, input), reads, set_config })
    }

    /// Sends a running query's rows to the client.
    async fn stream(
        &mut self,
        mut running: Running,
        columns: &[OutputColumn],
        wish: Wish<'_>,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        let mut sent = 0;
        let rows_max = wish.rows_max.unwrap_or(u64::MAX);
        while let Some(batch) = self.interruptible(deadline, running.rows.next()).await? {
            let batch = batch?;
            let left = rows_max - sent;
            let (now, later) = batch.split_at(batch.len().min(usize::try_from(left).unwrap_or(usize::MAX)));
            for rows in now.chunks(ROWS_AT_ONCE) {
                self.with_eval(|context| {
                    let mut send = |row: &Vec<Datum>| client.row(context, columns, wish.formats, &RowView::values(row));
                    rows.iter().try_for_each(&mut send)
                })?;
                self.relieve(deadline, client).await?;
                self.breathe(deadline).await?;
            }
            sent += now.len() as u64;
            if sent == rows_max {
                let more = Some(self.keep_running(running));
                return Ok(Completed::Suspended(Held { rows: later.iter().cloned().collect(), more }));
            }
        }
        self.finish(&running);
        Ok(Completed::rows("SELECT", sent))
    }

    /// Collects all rows of a running query.
    pub(crate) async fn collect(&mut self, mut running: Running, deadline: Option<Instant>) -> Result<Held, Failure> {
        let mut sink = CollectSink::default();
        while let Some(batch) = self.interruptible(deadline, running.rows.next()).await? {
            for row in batch? {
                sink.row(&RowView::values(&row))?;
            }
        }
        self.finish(&running);
        Ok(sink.held)
    }

    /// Adds a finished analytical query's reads and `set_config` calls to the transaction.
    pub(crate) fn finish(&mut self, running: &Running) {
        self.absorb(&running.reads);
        if let Ok(mut asked) = running.set_config.lock() {
            self.set_config.borrow_mut().add(asked.drain(..));
        }
    }

    /// Adds reads made on the pool to the transaction's read set.
    pub(crate) fn absorb(&mut self, reads: &ReadLog) {
        let core = self.core.clone();
        if let Some(active) = self.state.active() {
            core.with_shard(|shard| shard.absorb(&mut active.txn, reads));
        }
    }
}

/// Returns whether the query locks rows or calls functions that only the core can evaluate.
pub(crate) fn needs_core(prepared: &Prepared, plan: &ShortPlan) -> bool {
    !plan.can_escalate() || prepared.calls_on_core()
}

fn too_long_alone() -> SqlError {
    SqlError::unsupported("using a sequence, large object or row lock in a subquery that reads this many rows")
        .hint("Select the rows first, then process them in a separate statement.")
}

/// Makes one attempt at a query and sends its rows. Returns the outcome, the number of rows sent, and the rows beyond
/// the limit.
pub(crate) fn answer(
    plan: &ShortPlan,
    exec: &mut ExecContext<'_>,
    context: &EvalContext<'_>,
    can_leave: bool,
    columns: &[OutputColumn],
    wish: Wish<'_>,
    client: &mut impl Client,
) -> (Result<Done, Stop>, u64, Held) {
    leave_core(&mut exec.limits, can_leave);
    let mut sink = ClientSink::new(client, context, columns, wish.formats, wish.rows_max, can_leave);
    let done = plan.execute(exec, &mut sink);
    (done, sink.sent, sink.held)
}

/// Sets a query's limits on the core. They are tight if `can_leave` allows it to move to the analytics pool.
fn leave_core(limits: &mut Limits, can_leave: bool) {
    let most = if can_leave { CORE_TIME_MAX } else { ALONE_TIME_MAX };
    limits.time_max = Some(limits.time_max.unwrap_or(most));
    limits.parts_escalate = true;
    limits.rows_visited_max = limits.rows_visited_max.filter(|_| can_leave);
}

/// A query that is running on the analytics pool, with its read log.
#[derive(Debug)]
pub(crate) struct Running {
    pub(crate) rows: Rows,
    pub(crate) reads: Arc<ReadLog>,
    pub(crate) set_config: SetConfig,
}
