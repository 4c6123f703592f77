//! Executes the commands of a replication connection.

use cairn_sql_binder::tree::OutputColumn;
use cairn_sql_binder::utility::{IsolationLevel, TransactionModes};
use cairn_sql_catalog::functions::OWNER;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, Formats, NullClient};
use cairn_sql_exec::client_ref::ClientRef;
use cairn_sql_exec::core::activity::SessionActivity;
use cairn_sql_exec::core::{Core, activity, slots};
use cairn_sql_exec::execute::sinks::send_utility_rows;
use cairn_sql_exec::execute::statements::ResultOptions;
use cairn_sql_exec::failure::{Failure, serialization_failure};
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_exec::plan::pool_bind::prepare_async;
use cairn_sql_exec::tag::Tag;
use cairn_sql_exec::transaction::control::begin_block;
use cairn_sql_exec::transaction::state::in_failed_transaction_error;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};
use cairn_txn::Timestamp;

use crate::command::{self, Command, CreateSlot, SnapshotAction};
use crate::output::show_lsn;
use crate::sender::Sender;
use crate::slot::{self, NewSlot};

/// Overrides the defaults of the database.
const EXPORTER_SETTINGS: [(&str, &str); 3] =
    [("cairn.read_only", "off"), ("statement_timeout", "0"), ("transaction_timeout", "0")];

/// The state of a replication connection besides its session.
pub struct ReplicationConnection {
    /// An internal session that holds the exported snapshot until the next replication command.
    exporter: Option<Backend>,
}

impl ReplicationConnection {
    /// Fails with 42501 unless the session's login role may replicate.
    pub fn new(backend: &Backend) -> Result<Self, SqlError> {
        check_login_role(backend).map(|()| Self { exporter: None })
    }

    /// Runs a command. For START_REPLICATION, the caller must stream with the sender that it returns.
    #[inline(never)]
    pub fn run<'a>(
        &'a mut self,
        backend: &'a mut Backend,
        text: &'a str,
        mut client: ClientRef<'a>,
    ) -> BoxFuture<'a, Result<Option<Sender>, Failure>> {
        Box::pin(async move {
            self.exporter = None;
            backend.begin_message()?;
            backend.end_pipeline();
            backend.record_statement_time();
            activity::report_active(backend, text);
            check_login_role(backend)?;
            slot::check_leader(&backend.core)?;
            let tag = match command::parse(text)? {
                _ if backend.is_failed() => return Err(in_failed_transaction_error().into()),
                Command::IdentifySystem => {
                    let row = identify_system(&backend.core, &backend.activity).await?;
                    send_row(backend, row, &mut client)?;
                    "IDENTIFY_SYSTEM"
                }
                Command::CreateSlot(command) => {
                    let row = self.create_slot(backend, command).await?;
                    send_row(backend, row, &mut client)?;
                    "CREATE_REPLICATION_SLOT"
                }
                Command::DropSlot { name, waits } => {
                    backend
                        .interruptible(None, slot::drop_slot(&backend.core, backend.process, &name, waits))
                        .await??;
                    "DROP_REPLICATION_SLOT"
                }
                Command::Start { .. } if backend.state.active_ref().is_some() => {
                    let message = "START_REPLICATION cannot run inside a transaction block";
                    return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message).into());
                }
                Command::Start { slot, from, options } => {
                    return Ok(Some(Sender::new(backend, &slot, from, &options)?));
                }
            };
            client.command_complete(&Tag::words(tag));
            Ok(None)
        })
    }

    async fn create_slot(&mut self, backend: &mut Backend, command: CreateSlot) -> Result<Row, Failure> {
        check_snapshot_action(backend, command.snapshot)?;
        let new = backend.interruptible(None, NewSlot::begin(backend, &command.name, &command.plugin)).await??;
        let (snapshot, name) = match command.snapshot {
            SnapshotAction::Nothing => (None, None),
            SnapshotAction::Use => (Some(take_snapshot(backend).await?), None),
            SnapshotAction::Export => {
                let exporter = self.exporter.insert(Backend::open_internal(
                    &backend.core,
                    backend.database.oid,
                    OWNER,
                    &EXPORTER_SETTINGS,
                )?);
                // Only the snapshot of a read-write transaction can be imported by all others.
                let (isolation, read_only) = (Some(IsolationLevel::RepeatableRead), Some(false));
                begin_block(
                    exporter,
                    &TransactionModes { isolation, read_only, ..Default::default() },
                    &mut NullClient,
                )?;
                let (at, catalog) = (take_snapshot(exporter).await?, exporter.catalog());
                let name = exporter.session_facts(&catalog).snapshot();
                (Some(at), name)
            }
        };
        let start = backend.interruptible(None, new.finish(snapshot, command.is_temporary)).await??;
        Ok([
            ("slot_name", Datum::text(command.name)),
            ("consistent_point", Datum::text(show_lsn(start))),
            ("snapshot_name", name.map_or(Datum::Null, Datum::text)),
            ("output_plugin", Datum::text(command.plugin)),
        ])
    }
}

/// The names and values of a command's result.
type Row = [(&'static str, Datum); 4];

fn send_row(backend: &mut Backend, row: Row, client: &mut impl Client) -> Result<(), SqlError> {
    let columns = row.each_ref().map(|(name, value)| {
        let ty = if matches!(value, Datum::Int4(_)) { TypeId::INT4 } else { TypeId::TEXT };
        OutputColumn { name: (*name).into(), ty: Type::plain(ty), source: None }
    });
    let options = ResultOptions { formats: &Formats::default(), rows_max: None, describe: true, alone: true };
    send_utility_rows(backend, &columns, &[row.map(|(_, value)| value).to_vec()], options, client)
}

fn check_login_role(backend: &Backend) -> Result<(), SqlError> {
    let shared = backend.core.shared.borrow();
    slots::check_privilege(
        &shared,
        &shared.identity(backend.activity.role.get(), backend.database.oid),
        "start walsender",
    )
}

/// There is one timeline, because a new leader continues the positions of the old one.
async fn identify_system(core: &Core, activity: &SessionActivity) -> Result<Row, SqlError> {
    core.wait_until_durable(slots::save(core)?).await?;
    Ok([
        ("systemid", Datum::text(slots::system_identifier(core).to_string())),
        ("timeline", Datum::Int4(1)),
        ("xlogpos", Datum::text(show_lsn(slots::current_lsn(core)))),
        ("dbname", Datum::text(activity.database_name.as_str())),
    ])
}

fn check_snapshot_action(backend: &Backend, action: SnapshotAction) -> Result<(), SqlError> {
    let rule = match (action, backend.state.active_ref().filter(|_| backend.in_block())) {
        (SnapshotAction::Export, Some(_)) => "'export') must not be called inside a transaction",
        (SnapshotAction::Use, None) => "'use') must be called inside a transaction",
        (SnapshotAction::Use, Some(active)) if active.isolation != IsolationLevel::RepeatableRead => {
            "'use') must be called in REPEATABLE READ isolation mode transaction"
        }
        (SnapshotAction::Use, Some(active)) if active.txn.exported().is_some() || backend.is_in_past() => {
            "'use') must be called before any query"
        }
        _ => return Ok(()),
    };
    Err(SqlError::new(SqlState::of(b"25000"), format!("CREATE_REPLICATION_SLOT ... (SNAPSHOT {rule}")))
}

/// Fixes the snapshot of a REPEATABLE READ transaction by running its first query, and returns its timestamp.
async fn take_snapshot(backend: &mut Backend) -> Result<Timestamp, Failure> {
    let prepared = prepare_async(backend, "SELECT pg_catalog.pg_export_snapshot()", &[]).await?;
    let options = ResultOptions { formats: &Formats::default(), rows_max: None, describe: false, alone: false };
    backend.dispatcher.run_statement(backend, prepared, &[], options, ClientRef::new(&mut NullClient)).await?;
    if backend.core.slots().sources.exist() && !backend.remote.has_exported_snapshot(&backend.core, backend.process) {
        return Err(serialization_failure("could not take the slot's snapshot on all shards").into());
    }
    backend.state.active().expect("a transaction is running").has_shared_snapshot = true;
    Ok(backend.with_txn(|_, txn| {
        txn.keep_snapshot();
        txn.snapshot()
    }))
}
