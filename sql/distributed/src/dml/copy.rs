//! COPY pushdown. A COPY whose tables are all on one remote replica set is forwarded to it unchanged.

use std::time::Instant;

use cairn_sql_binder::tree::Statement;
use cairn_sql_binder::utility::{Copy, CopySource};
use cairn_sql_catalog::schema::Column;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, CopyInput, Format};
use cairn_sql_exec::execute::locality;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::tag::Tag;
use cairn_sql_router::placement::{StatementLocation, TableLocation};
use cairn_sql_types::{SqlError, SqlState};

use crate::participant::{pool, session_context};
use crate::query::routing;
use crate::transaction::{deadlock, follower_reads};

/// Returns whether a COPY has the same meaning on the replica set. Binary format may not, because it contains the
/// OIDs of user-defined types.
fn can_push_down_copy(backend: &Backend, copy: &Copy, prepared: &Prepared) -> bool {
    let has_own_types = backend.catalog().user_types().next().is_some();
    match &copy.source {
        _ if copy.filter.is_some() || has_own_types && copy.format.binary => false,
        CopySource::Table(table, _) => {
            !(table.columns.iter().any(|column| column.ty.id.is_oid_alias())
                || backend.catalog().row_security(table.oid).is_some_and(|security| security.enabled)
                || table.is_partitioned()
                || table.has_coordinator_checks()
                || session_context::may_be_shadowed(backend, std::slice::from_ref(table), &prepared.text))
        }
        CopySource::Query(query) => routing::can_push_down(backend, prepared, &mut Statement::Query(query.clone())),
    }
}

/// Forwards a COPY that involves a single remote replica set. Returns `None` if the coordinator must run it.
pub(crate) async fn push_down_copy(
    backend: &mut Backend,
    copy: &Copy,
    prepared: &Prepared,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Option<Tag>, Failure> {
    let StatementLocation::Remote(TableLocation { sets, .. }) = locality::locate_statement(backend, prepared) else {
        return Ok(None);
    };
    let [set] = sets.as_slice() else { return Ok(None) };
    // A local session has no COPY protocol.
    if backend.core.is_coordinator() {
        return Ok(None);
    }
    session_context::check_role_for_writes(backend, prepared)?;
    prepared
        .tables()
        .iter()
        .filter(|used| used.write)
        .for_each(|used| backend.activity.record_remote_write(used.table));
    let catalog = backend.catalog();
    let mut tables = prepared.tables().iter().filter_map(|used| catalog.table(used.table).filter(|_| used.write));
    let has_defaults = |column: &Column| column.default.is_some() || column.identity.is_some();
    // The coordinator evaluates defaults and fires triggers.
    let needs_coordinator = tables.any(|table| table.columns.iter().any(has_defaults) || !table.triggers.is_empty());
    if needs_coordinator || !backend.encoding().is_plain() || !can_push_down_copy(backend, copy, prepared) {
        return Ok(None);
    }
    pool::with_participant(backend, set, false, deadline, async |backend, participant| {
        let (there, remote) = ([participant.remote_id()], &mut participant.remote);
        let started = deadlock::await_remote(backend, &there, deadline, remote.start_copy(&prepared.text)).await?;
        let (from, columns, binary) = started.map_err(|error| follower_reads::translate_error(&backend.core, error))?;
        let format = if binary { Format::Binary } else { Format::Text };
        if from {
            client.copy_out(columns, format);
            while let Some(data) =
                deadlock::await_remote(backend, &there, deadline, remote.receive_copy_data()).await??
            {
                client.copy_out_data(&data);
                backend.flush_if_full(deadline, client).await?;
            }
            client.copy_out_done();
        } else {
            client.copy_in(columns, format);
            loop {
                match backend.interruptible(deadline, client.copy_input()).await?? {
                    CopyInput::Data(data) => {
                        deadlock::await_remote(backend, &there, deadline, remote.send_copy_data(&data)).await??
                    }
                    CopyInput::Done => break,
                    CopyInput::Fail(reason) => return Err(SqlError::new(SqlState::QUERY_CANCELED, reason).into()),
                }
            }
        }
        let tag = deadlock::await_remote(backend, &there, deadline, remote.finish_copy(from)).await??;
        Ok(Some(Tag::from(tag)))
    })
    .await
}
