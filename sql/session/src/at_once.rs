//! Point-read fast path. A short autocommit read begins, runs and commits without yielding the core.

use std::rc::Rc;

use cairn_sql_short::{Deferrals, ShortPlan};
use cairn_sql_types::Datum;
use cairn_txn::{Access, Txn};

use crate::block::{State, isolation_of};
use crate::client::Client;
use crate::prepared::Prepared;
use crate::query::{answer, needs_core};
use crate::run::{Completed, Wish, is_plain_read};
use crate::session::Session;
use crate::settings::Executor;

impl Session {
    /// Runs a plain autocommit read, including its transaction. This path never waits or reports an error: it returns
    /// `None` with no effects, and the caller runs the statement on the general path.
    #[inline]
    pub(crate) fn read_at_once(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
        wish: Wish<'_>,
        client: &mut impl Client,
    ) -> Option<Completed> {
        // Checked first, because statements in a transaction block never take this path.
        let is_lone = wish.alone && wish.rows_max.is_none() && matches!(self.state, State::Idle);
        if is_lone { self.read_lone(prepared, params, wish, client) } else { None }
    }

    fn read_lone(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
        wish: Wish<'_>,
        client: &mut impl Client,
    ) -> Option<Completed> {
        let plan = self.plan_at_once(prepared)?;
        let mut txn = self.begin_at_once()?;
        self.scratch.begin_again();
        self.aside.forget();
        self.proof.fresh = false;
        let (mark, columns) = (client.mark(), prepared.columns().unwrap_or(&[]));
        if wish.describe {
            client.row_description(columns, wish.formats);
        }
        let own = (&mut txn, &mut Deferrals::default());
        let (done, sent, _) = self.on_core_in(
            Some(own),
            |exec, context| answer(&plan, exec, context, true, columns, wish, client),
            params,
        );
        let ended = match done.is_ok() && self.asked.is_silent() {
            true => self.core.with_shard(|shard| shard.commit(txn)).is_ok_and(|commit| commit.wait.is_none()),
            false => {
                self.asked.forget();
                self.core.with_shard(|shard| shard.abort(txn));
                false
            }
        };
        if !ended {
            client.rewind(mark);
            prepared.takes_longer.note();
            return None;
        }
        self.close_transaction_portals();
        self.database.count(true);
        self.reads_in_a_row += 1;
        Some(Completed::rows("SELECT", sent))
    }

    /// Returns the plan if the statement qualifies for the fast path.
    fn plan_at_once(&self, prepared: &Prepared) -> Option<Rc<ShortPlan>> {
        if !is_plain_read(prepared) {
            return None;
        }
        let may_be_quick = !(prepared.escalated.is_noted() || prepared.takes_longer.counts());
        let has_nothing_to_say = !prepared.bound.as_ref()?.flags.sessions && prepared.notices().is_empty();
        let is_here = !self.core.has_far_tiers()
            && !self.has_doubts()
            && self.core.undertakings.decided.get() <= self.core.waits.durable_now()
            && self.settings.decoded().executor == Executor::Auto
            && (!self.core.is_host() || self.check_guest(prepared).is_ok());
        match may_be_quick && has_nothing_to_say && is_here && prepared.catalog_version == self.catalog_version() {
            true => self.short_plan(prepared, false).ok().filter(|plan| !needs_core(prepared, plan)),
            false => None,
        }
    }

    fn begin_at_once(&self) -> Option<Txn> {
        let (level, after) = (isolation_of(self.settings.decoded().isolation), self.newest_answer());
        self.core.with_shard(|shard| {
            let mut txn = shard.begin_after(level, Access::ReadOnly, after).ok()?;
            match shard.begin_statement(&mut txn) {
                Ok(()) => Some(txn),
                Err(_) => {
                    shard.abort(txn);
                    None
                }
            }
        })
    }
}
