//! Synchronous steps on the core. A step borrows the shard, the transaction and the session state that functions use,
//! and returns them before the next await.

use cairn_sql_catalog::Catalog;
use cairn_sql_short::ddl::DataContext;
use cairn_sql_short::{Deferrals, ExecContext, Limits, Scratch};
use cairn_sql_types::Datum;
use cairn_sql_types::kernel::EvalContext;
use cairn_txn::Txn;

use crate::backend::Backend;
use crate::core::Core;
use crate::execute::offload::OffloadPolicy;
use crate::functions::facts::LazyFacts;
use crate::functions::host::SessionHost;
use crate::transaction::partition_locks::locks_on_access;
use crate::transaction::state::TransactionState;

impl Backend {
    /// Runs one synchronous step of a statement on the core.
    pub fn run_on_core<T>(
        &mut self,
        work: impl FnOnce(&mut ExecContext<'_>, &EvalContext<'_>) -> T,
        params: &[Datum],
    ) -> T {
        self.run_on_core_in(None, work, params)
    }

    /// Runs one synchronous step in `transaction`, or in the backend's transaction if that is `None`.
    pub(crate) fn run_on_core_in<T>(
        &mut self,
        transaction: Option<(&mut Txn, &mut Deferrals)>,
        work: impl FnOnce(&mut ExecContext<'_>, &EvalContext<'_>) -> T,
        params: &[Datum],
    ) -> T {
        let catalog = self.catalog();
        self.statement.scratch.locks_on_access = locks_on_access(&self.core, &self.activity);
        let (limits, replica) =
            (Limits { rows_visited_max: None, ..Limits::default() }, self.settings.decoded().replica);
        self.with_step_context(&catalog, true, |core, state, scratch, eval| {
            let (txn, deferrals) = match transaction {
                Some((txn, deferrals)) => (txn, deferrals),
                None => {
                    let active = state.active().expect("a transaction is running");
                    (&mut active.txn, &mut active.deferrals)
                }
            };
            txn.see_parts(true);
            core.with_shard(|shard| {
                let row_ids = &mut core.row_ids.borrow_mut();
                let mut exec = ExecContext {
                    shard,
                    txn,
                    catalog: &catalog,
                    eval,
                    params,
                    row_ids,
                    scratch,
                    deferrals,
                    replica,
                    limits,
                };
                let done = work(&mut exec, eval);
                exec.txn.see_parts(false);
                done
            })
        })
    }

    /// Runs one synchronous step of a DDL statement against `catalog`. Expensive function calls run inline.
    pub fn run_ddl_step<T>(&mut self, catalog: &Catalog, work: impl FnOnce(DataContext<'_>) -> T) -> T {
        self.with_step_context(catalog, false, |core, state, scratch, eval| {
            let txn = &mut state.active().expect("a transaction is running").txn;
            core.with_shard(|shard| {
                let row_ids = &mut core.row_ids.borrow_mut();
                work(DataContext { shard, txn, catalog, eval, row_ids, scratch })
            })
        })
    }

    /// Builds the evaluation context of a step, and passes it to `work` with the parts of the backend that it does not
    /// borrow. `can_suspend` allows function calls to suspend the statement.
    #[inline]
    fn with_step_context<T>(
        &mut self,
        catalog: &Catalog,
        can_suspend: bool,
        work: impl FnOnce(&Core, &mut TransactionState, &mut Scratch, &EvalContext<'_>) -> T,
    ) -> T {
        let (modes, shared) = (self.transaction_modes(), self.uncommitted_shared());
        let Backend { core, state, settings, activity, side_effects, offloaded, memory, connection, statement, .. } =
            self;
        let (sequences, set_config) = (&connection.sequences, &statement.set_config);
        let facts = LazyFacts::new(core, catalog, settings, activity, modes, shared);
        let offload_policy = if can_suspend { OffloadPolicy::Offload(offloaded) } else { OffloadPolicy::Inline };
        let host = SessionHost { core, catalog, facts, sequences, set_config, side_effects, memory, offload_policy };
        work(core, state, &mut statement.scratch, &EvalContext { settings: &settings.decoded().eval, host: &host })
    }
}
