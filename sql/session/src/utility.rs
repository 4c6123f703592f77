//! Dispatch of utility statements, and execution of SET, SHOW, PREPARE, DISCARD, VACUUM and LOCK.

use std::rc::Rc;
use std::time::Instant;

use cairn_sql_binder::tree::{Expr, OutputColumn, Statement as Bound};
use cairn_sql_binder::utility::{Discard, TableLock, TransactionModes, Utility};
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::Table;
use cairn_sql_short::RowView;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};
use cairn_txn::{Decision, Lock, LockMode, Wait};

use crate::block::isolation_name;
use crate::client::Client;
use crate::failure::{Failure, txn_error};
use crate::far::ALL_ROWS;
use crate::notify::Change;
use crate::portal::{Statement, in_domain};
use crate::prepared::Prepared;
use crate::run::{Completed, Wish};
use crate::session::Session;

impl Session {
    pub(crate) async fn run_utility(
        &mut self,
        prepared: Rc<Prepared>,
        params: &[Datum],
        wish: Wish<'_>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        let Some(Bound::Utility(utility)) = prepared.statement() else {
            return Err(SqlError::internal("not a utility statement").into());
        };
        if wants_block(utility) && wish.is_one_of_several() && !self.in_block() {
            self.ensure_transaction(None)?;
            let implicit = self.open_block();
            let done = Box::pin(self.run_utility(prepared, params, wish, client)).await;
            self.close_block(implicit);
            return done;
        }
        let deadline = self.deadline();
        let tag = match &**utility {
            Utility::Begin { modes, start } => {
                self.begin_block(modes, client)?;
                if *start { "START TRANSACTION" } else { "BEGIN" }
            }
            Utility::Commit { chain } => self.commit_block(*chain, client).await?,
            Utility::Rollback { chain } => self.rollback_block(*chain, client)?,
            Utility::Do(block) => return Box::pin(self.run_anonymous(block, client)).await,
            Utility::PrepareTransaction(gid) => self.prepare_transaction(gid, client).await?,
            Utility::CommitPrepared(gid) => self.decide_prepared(gid, Decision::Commit, wish.alone).await?,
            Utility::RollbackPrepared(gid) => self.decide_prepared(gid, Decision::Abort, wish.alone).await?,
            Utility::Savepoint(name) => {
                self.savepoint(name.clone())?;
                "SAVEPOINT"
            }
            Utility::RollbackTo(name) => {
                self.rollback_to(name, client)?;
                self.roll_back_participants().await?;
                "ROLLBACK"
            }
            Utility::Release(name) => {
                self.release(name)?;
                "RELEASE"
            }
            Utility::SetTransaction(modes) => {
                self.set_transaction(modes, client)?;
                "SET"
            }
            Utility::SetConstraints { constraints, deferred } => {
                if !wish.is_one_of_several() && !self.in_block() {
                    let warning = "SET CONSTRAINTS can only be used in transaction blocks";
                    let warning = SqlError::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, warning);
                    client.notice(crate::client::Severity::Warning, &warning);
                }
                self.ensure_transaction(None)?;
                self.set_constraints(constraints.as_deref(), *deferred, deadline).await?;
                self.constrain_branches(constraints.as_deref(), *deferred).await?;
                "SET CONSTRAINTS"
            }
            Utility::ImportSnapshot(name) => {
                self.import_snapshot(name)?;
                "SET"
            }
            Utility::SetSessionCharacteristics(modes) => {
                self.set_characteristics(modes, client)?;
                "SET"
            }
            Utility::Set { local, name, value } => {
                if *local && !self.in_block() {
                    let warning = "SET LOCAL can only be used in transaction blocks";
                    let warning = SqlError::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, warning);
                    client.notice(crate::client::Severity::Warning, &warning);
                }
                self.ensure_transaction(None)?;
                self.set_words(name, value.as_deref(), *local, client)?;
                "SET"
            }
            Utility::Reset(Some(name)) => {
                self.ensure_transaction(None)?;
                self.set_words(name, None, false, client)?;
                "RESET"
            }
            Utility::Reset(None) => {
                self.ensure_transaction(None)?;
                self.reset_all(client)?;
                "RESET"
            }
            Utility::Show(name) => return self.show(name.as_deref(), &prepared, wish, client),
            Utility::Prepare { name, types, text, offset } => {
                let prepared = self.prepare_named(name, types, text, self.source_of(&prepared));
                Box::pin(prepared).await.map_err(|error| moved(error, *offset))?;
                "PREPARE"
            }
            Utility::Execute { name, args, positions } => {
                let values = self.execute_arguments(name, args, positions, params)?;
                let statement = self.statement(name)?;
                let prepared = self.revalidated(&statement);
                return Box::pin(self.run(prepared, &values, wish, client)).await;
            }
            Utility::Deallocate(name) => return self.deallocate(name.as_deref()),
            Utility::Discard(what) => return self.discard(*what, wish, deadline, client).await,
            Utility::Copy(_) => return self.run_copy(&prepared, params, deadline, client).await,
            Utility::Explain { .. } => return self.run_explain(&prepared, params, wish, deadline, client).await,
            Utility::Vacuum { vacuum, .. } => return self.vacuum(*vacuum, wish, deadline).await,
            Utility::Checkpoint => {
                let checkpoint = self.core.services.checkpoint();
                let done = self.interruptible(deadline, checkpoint).await?;
                done.map_err(|reason| SqlError::new(SqlState::IO_ERROR, reason))?;
                "CHECKPOINT"
            }
            Utility::LockTable { mode, nowait, .. } => {
                self.lock_tables(prepared.clone(), *mode, *nowait, deadline).await?;
                "LOCK TABLE"
            }
            Utility::Declare { .. } => {
                self.declare(&prepared, params, deadline).await?;
                "DECLARE CURSOR"
            }
            Utility::DeclareChanges { name, .. } => {
                Box::pin(self.declare_changes(name, prepared.clone(), deadline)).await?;
                "DECLARE CURSOR"
            }
            Utility::Fetch { name, direction, is_move } => {
                return self.fetch(name, *direction, *is_move, wish, client).await;
            }
            Utility::Close(name) => return self.close_cursor(name.as_deref()),
            Utility::Database(command) => self.run_database(command, wish, deadline, client).await?,
            Utility::Role(command) => self.run_role(command, deadline, client).await?,
            Utility::SetDefaults { database, role, change } => {
                self.change_defaults(database.as_deref(), role.as_deref(), change, deadline).await?
            }
            Utility::Listen(_) if self.core.is_copy => {
                let message = "cannot execute LISTEN during recovery";
                return Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message).into());
            }
            Utility::Listen(channel) => {
                self.change_channels(Change::Listen(channel.clone()))?;
                "LISTEN"
            }
            Utility::Unlisten(channel) => {
                self.change_channels(channel.clone().map_or(Change::UnlistenAll, Change::Unlisten))?;
                "UNLISTEN"
            }
            Utility::Notify { channel, payload } => {
                self.notify(channel, payload)?;
                "NOTIFY"
            }
        };
        Ok(Completed::tag(tag))
    }

    fn set_transaction(&mut self, modes: &TransactionModes, client: &mut impl Client) -> Result<(), SqlError> {
        if !self.in_block() {
            let warning = "SET TRANSACTION can only be used in transaction blocks";
            let warning = SqlError::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, warning);
            client.notice(crate::client::Severity::Warning, &warning);
            return Ok(());
        }
        self.set_modes(modes)
    }

    fn set_characteristics(&mut self, modes: &TransactionModes, client: &mut impl Client) -> Result<(), SqlError> {
        self.ensure_transaction(None)?;
        if let Some(level) = modes.isolation {
            self.set("default_transaction_isolation", Some(isolation_name(level)), false, client)?;
        }
        let on = |yes| if yes { "on" } else { "off" };
        if let Some(read_only) = modes.read_only {
            self.set("default_transaction_read_only", Some(on(read_only)), false, client)?;
        }
        if let Some(deferrable) = modes.deferrable {
            self.set("default_transaction_deferrable", Some(on(deferrable)), false, client)?;
        }
        Ok(())
    }

    /// Executes SET with a list of values. `transaction_isolation` and `transaction_read_only` change the transaction's
    /// modes.
    fn set_words(
        &mut self,
        name: &str,
        value: Option<&[String]>,
        local: bool,
        client: &mut impl Client,
    ) -> Result<(), SqlError> {
        let joined = value.map(|words| joined(name, words)).transpose()?;
        match (name, joined.as_deref()) {
            ("role" | "session_authorization", wanted) => self.become_role(name, wanted, local, client),
            ("transaction_isolation", Some(level)) => {
                let isolation = crate::settings::parse_isolation(level)?;
                self.set_modes(&TransactionModes { isolation: Some(isolation), ..TransactionModes::default() })
            }
            ("transaction_read_only", Some(value)) => {
                let read_only = crate::settings::parse_boolean("transaction_read_only", value)?;
                self.set_modes(&TransactionModes { read_only: Some(read_only), ..TransactionModes::default() })
            }
            (_, joined) => self.set(name, joined, local, client),
        }
    }

    fn reset_all(&mut self, client: &mut impl Client) -> Result<(), SqlError> {
        for (name, value) in self.settings.reset_all()? {
            self.tell(name, &value, client);
        }
        Ok(())
    }

    fn show(
        &mut self,
        name: Option<&str>,
        prepared: &Prepared,
        wish: Wish<'_>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        let rows: Vec<Vec<Datum>> = match name {
            Some(name) => vec![vec![Datum::text(self.show_one(name)?)]],
            None => {
                let row = |(definition, value): (&crate::settings::Definition, String)| {
                    vec![Datum::text(definition.name), Datum::text(value), Datum::text(definition.description)]
                };
                self.settings.all().into_iter().map(row).collect()
            }
        };
        self.answer(prepared.columns().unwrap_or(&[]), &rows, wish, client)?;
        Ok(Completed::tag("SHOW"))
    }

    fn show_one(&mut self, name: &str) -> Result<String, SqlError> {
        let catalog = self.catalog();
        let lower = name.to_lowercase();
        match lower.as_str() {
            "transaction_isolation" | "transaction_read_only" | "transaction_deferrable" | "is_superuser" => {
                Ok(self.facts(&catalog).get().settings.get(&lower).cloned().unwrap_or_default())
            }
            _ => self.settings.get(name),
        }
    }

    /// Sends rows that the session has built itself.
    pub(crate) fn answer(
        &mut self,
        columns: &[OutputColumn],
        rows: &[Vec<Datum>],
        wish: Wish<'_>,
        client: &mut impl Client,
    ) -> Result<(), SqlError> {
        if wish.describe {
            client.row_description(columns, wish.formats);
        }
        self.with_eval(|context| {
            rows.iter().try_for_each(|row| client.row(context, columns, wish.formats, &RowView::values(row)))
        })
    }

    async fn prepare_named(&mut self, name: &str, types: &[Type], text: &str, whole: Rc<str>) -> Result<(), SqlError> {
        if self.statements.has(name) {
            let message = format!("prepared statement \"{name}\" already exists");
            return Err(SqlError::new(SqlState::DUPLICATE_PREPARED_STATEMENT, message));
        }
        let types: Vec<TypeId> = types.iter().map(|ty| ty.id).collect();
        let prepared = self.prepare_wherever(text, &types).await?;
        let statement = Statement { from_sql: Some(whole), ..self.statement_of(prepared)? };
        self.statements.insert(name, Rc::new(statement));
        Ok(())
    }

    /// Returns the whole query text that contained this statement.
    pub(crate) fn source_of(&self, prepared: &Prepared) -> Rc<str> {
        self.presence.whole_query().map_or_else(|| prepared.text.clone(), Into::into)
    }

    /// Evaluates the arguments of EXECUTE.
    fn execute_arguments(
        &mut self,
        name: &str,
        args: &[Expr],
        positions: &[u32],
        params: &[Datum],
    ) -> Result<Vec<Datum>, SqlError> {
        let statement = self.statement(name)?;
        if statement.params.is_empty() {
            // PostgreSQL ignores the arguments in this case.
            return Ok(Vec::new());
        }
        if args.len() != statement.params.len() {
            let message = format!("wrong number of parameters for prepared statement \"{name}\"");
            let detail = format!("Expected {} parameters but got {}.", statement.params.len(), args.len());
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).detail(detail));
        }
        let wanted = statement.params.clone();
        self.with_eval(|context| {
            let value = |((expr, ty), position): ((&Expr, &Type), &u32)| {
                let value = cairn_sql_short::eval_constant(expr, *ty, params, context);
                // PostgreSQL parses only literals at bind time, so only their errors have a position.
                let value =
                    value.map_err(|error| if matches!(expr, Expr::Const(..)) { error.at(*position) } else { error })?;
                in_domain(context, *ty, value)
            };
            args.iter().zip(wanted.iter()).zip(positions).map(value).collect()
        })
    }

    fn deallocate(&mut self, name: Option<&str>) -> Result<Completed, Failure> {
        match name {
            Some(name) => {
                self.statement(name)?;
                self.statements.remove(name);
                Ok(Completed::tag("DEALLOCATE"))
            }
            None => {
                self.statements.clear();
                Ok(Completed::tag("DEALLOCATE ALL"))
            }
        }
    }

    async fn discard(
        &mut self,
        what: Discard,
        wish: Wish<'_>,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        match what {
            Discard::All => {
                self.check_outside_block("DISCARD ALL", wish)?;
                // A later failure must not undo the reset of the settings.
                self.ensure_transaction(None)?;
                self.statements.clear();
                self.portals.clear();
                self.cursors.clear();
                self.sequences.borrow_mut().clear();
                self.core.advisory.unlock_all(self.process, false);
                self.change_channels(Change::UnlistenAll)?;
                self.drop_own_objects()?;
                self.reset_all(client)?;
                self.become_role("session_authorization", None, false, client)?;
                Ok(Completed::tag("DISCARD ALL"))
            }
            Discard::Plans => {
                self.core.plans.borrow_mut().clear();
                Ok(Completed::tag("DISCARD PLANS"))
            }
            Discard::Sequences => {
                self.sequences.borrow_mut().clear();
                Ok(Completed::tag("DISCARD SEQUENCES"))
            }
            Discard::Temp => {
                self.discard_temporary(deadline, client).await?;
                Ok(Completed::tag("DISCARD TEMP"))
            }
        }
    }

    /// Executes VACUUM, which removes dead row versions. ANALYZE does nothing, because the engines maintain their own
    /// counts.
    async fn vacuum(&mut self, vacuum: bool, wish: Wish<'_>, deadline: Option<Instant>) -> Result<Completed, Failure> {
        if !vacuum {
            return Ok(Completed::tag("ANALYZE"));
        }
        self.check_outside_block("VACUUM", wish)?;
        let collect = self.core.services.collect();
        let done = self.interruptible(deadline, collect).await?;
        done.map_err(|reason| SqlError::new(SqlState::IO_ERROR, reason))?;
        Ok(Completed::tag("VACUUM"))
    }

    async fn lock_tables(
        &mut self,
        mut prepared: Rc<Prepared>,
        mode: TableLock,
        nowait: bool,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        if !self.in_block() {
            let message = "LOCK TABLE can only be used in transaction blocks";
            return Err(SqlError::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, message).into());
        }
        self.begin_statement()?;
        let wait = if nowait { Wait::NoWait } else { Wait::Wait };
        let mode = match mode {
            TableLock::Shared => LockMode::KeyShare,
            TableLock::OneAtATime => LockMode::NoKeyUpdate,
            TableLock::Exclusive => LockMode::Update,
        };
        // Rebind after a wait, because a name may then mean another table.
        loop {
            prepared = self.current(prepared).await?;
            let Some(Bound::Utility(utility)) = prepared.statement() else { unreachable!("called for LOCK TABLE") };
            let Utility::LockTable { tables, .. } = &**utility else { unreachable!("called for LOCK TABLE") };
            for table in tables {
                self.lock_table_as(table.oid, mode, wait, deadline, Self::restart_statement).await?;
            }
            if self.is_current(&prepared) {
                if mode == LockMode::Update {
                    Box::pin(self.wait_out_commits(tables, deadline)).await?;
                }
                if self.settings.custom().contains(&(ALL_ROWS, "on")) {
                    tables.iter().try_for_each(|table| self.see_all_rows(table.oid))?;
                }
                self.leave_snapshot_open();
                return Ok(());
            }
        }
    }

    /// Takes a table's exclusive lock.
    pub(crate) async fn lock_table(
        &mut self,
        table: &Table,
        wait: Wait,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        self.lock_table_as(table.oid, LockMode::Update, wait, deadline, Self::restart_statement).await
    }

    /// Locks a table in `mode`. After a wait, `begin_again` lets the statement see the commits made in the meantime.
    pub(crate) async fn lock_table_as(
        &mut self,
        table: Oid,
        mode: LockMode,
        wait: Wait,
        deadline: Option<Instant>,
        begin_again: impl Fn(&mut Self) -> Result<(), SqlError>,
    ) -> Result<(), Failure> {
        loop {
            match self.request_table_lock(table, mode, wait).map_err(txn_error)? {
                Lock::Granted if mode == LockMode::Update => return Ok(self.shut_out_errands(table, deadline).await?),
                Lock::Granted | Lock::Skipped => return Ok(()),
                Lock::Queued(ticket) => {
                    self.wait_for_lock(ticket, deadline).await?;
                    begin_again(self)?;
                }
            }
        }
    }
}

/// Returns whether the statement needs a transaction block. Several statements in one Query message count as one.
fn wants_block(utility: &Utility) -> bool {
    matches!(
        utility,
        Utility::SetTransaction(_)
            | Utility::ImportSnapshot(_)
            | Utility::Set { local: true, .. }
            | Utility::LockTable { .. }
            | Utility::Declare { .. }
    )
}

/// Joins the values of SET into one string.
pub(crate) fn joined(name: &str, words: &[String]) -> Result<String, SqlError> {
    const LISTS: &[&str] = &["search_path", "datestyle", "temp_tablespaces", "wal_consistency_checking"];
    let is_list = || LISTS.contains(&name.to_lowercase().as_str()) || name.ends_with("preload_libraries");
    if words.len() > 1 && !is_list() {
        let message = format!("SET {name} takes only one argument");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    Ok(match name {
        // Quote the schema names, so that the list can be parsed again.
        "search_path" => words.iter().map(|word| quote_ident(word)).collect::<Vec<_>>().join(", "),
        _ => words.join(", "),
    })
}

/// Adjusts the position of an error in a fragment that starts `offset` characters into the text.
fn moved(mut error: SqlError, offset: u32) -> SqlError {
    let fields = error.fields_mut();
    fields.position = fields.position.map(|position| position + offset);
    error
}
