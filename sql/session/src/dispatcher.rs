//! The implementation of [`Dispatcher`], through which the lower layers run nested statements and reach cursors.

use std::rc::Rc;
use std::time::Instant;

use cairn_sql_binder::utility::FetchDirection;
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::system::activity::{self, CursorNow};
use cairn_sql_commands::{large_object, temp_tables};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::Formats;
use cairn_sql_exec::client_ref::ClientRef;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::core::activity::ActivitySnapshot;
use cairn_sql_exec::dispatcher::{Dispatcher, StoredCursor};
use cairn_sql_exec::execute::statements::{Completed, ResultOptions};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::layers::{BoxFuture, RoutineSlot, SessionSlot, Slot};
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_parser::plpgsql::Block;
use cairn_sql_plpgsql::{call, interpreter, remote_writes, triggers};
use cairn_sql_short::TriggerEvent;
use cairn_sql_types::functions::row_address::CURSOR_PLACES;
use cairn_sql_types::{Datum, SqlError, TypeId};

use crate::cursor::{self, Cursor};
use crate::dispatch;
use crate::state::{NamedObjects, SessionStateExt};

pub(crate) struct SessionDispatcher;

impl Dispatcher for SessionDispatcher {
    fn new_session_state(&self) -> Slot<SessionSlot> {
        Slot::new(NamedObjects::default())
    }

    fn new_routine_cache(&self) -> Slot<RoutineSlot> {
        cairn_sql_plpgsql::cache::new_cache()
    }

    fn release_cursors(&self, backend: &mut Backend, position: usize) {
        for cursor in backend.session_state.get_mut().cursors.values_mut() {
            cursor.depth = cursor.depth.min(position);
        }
    }

    fn roll_back_cursors(&self, backend: &mut Backend, position: usize) {
        backend.session_state.get_mut().cursors.retain(|_, cursor| !cursor.fresh || cursor.depth <= position);
    }

    fn has_cursor(&self, backend: &Backend, name: &str) -> bool {
        cursor::has_cursor(backend.session_state.get(), name)
    }

    fn has_cursors(&self, backend: &Backend) -> bool {
        !backend.session_state.get().cursors.is_empty()
    }

    fn assert_needs_no_dispatch(
        &self,
        backend: &Backend,
        prepared: &Prepared,
        options: ResultOptions<'_>,
        locks: bool,
    ) {
        dispatch::assert_needs_no_dispatch(backend, prepared, options, locks)
    }

    fn store_cursor(&self, backend: &mut Backend, name: &str, cursor: StoredCursor<'_>) -> Result<(), Failure> {
        cursor::store_cursor(backend, name, cursor)
    }

    fn fetch_cursor<'a>(
        &self,
        backend: &'a mut Backend,
        name: &'a str,
        direction: FetchDirection,
        is_move: bool,
        mut client: ClientRef<'a>,
    ) -> BoxFuture<'a, Result<Completed, Failure>> {
        Box::pin(async move {
            let formats = Formats::default();
            let options = ResultOptions { formats: &formats, rows_max: None, describe: true, alone: false };
            cursor::run_fetch(backend, name, direction, is_move, options, &mut client).await
        })
    }

    fn close_cursor(&self, backend: &mut Backend, name: &str) -> Result<(), Failure> {
        cursor::close_cursor(backend.session_state.get_mut(), Some(name)).map(drop)
    }

    fn has_new_holdable_cursor(&self, backend: &Backend) -> bool {
        backend.session_state.get().cursors.values().any(|cursor| cursor.hold && cursor.fresh)
    }

    fn add_session_rows(&self, backend: &Backend, snapshot: &mut ActivitySnapshot) {
        let cursor = |(name, it): (&String, &Cursor)| {
            let (hold, binary, scroll, declared) = (it.hold, it.binary, it.scroll, it.declared);
            CursorNow { name, statement: &it.text, hold, binary, scroll, declared }.row()
        };
        snapshot.insert(activity::CURSORS, backend.session_state.get().cursors.iter().map(cursor).collect());
        let places =
            backend.session_state.get().cursors.iter().map(|(name, it)| it.current_of(backend, name)).collect();
        snapshot.insert(CURSOR_PLACES, places);
        let prepared = backend.session_state.get().statements.with_names().map(|(name, it)| {
            let types: Vec<TypeId> = it.params.iter().map(|ty| ty.id).collect();
            let text = it.from_sql.clone().unwrap_or_else(|| it.prepared.borrow().text.clone());
            activity::statement(name, &text, it.prepared_at, &types, it.from_sql.is_some())
        });
        snapshot.insert(activity::STATEMENTS, prepared.collect());
        snapshot.insert(cairn_sql_catalog::system::health::VIEW, crate::health::rows(&backend.core));
    }

    fn call_large_object_function<'a>(
        &self,
        backend: &'a mut Backend,
        name: &'a str,
        args: &'a [Datum],
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<Datum, Failure>> {
        Box::pin(large_object::call_large_object_function(backend, name, args, deadline))
    }

    fn call_replication_function<'a>(
        &self,
        backend: &'a mut Backend,
        name: &'a str,
        args: &'a [Datum],
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<Datum, Failure>> {
        cairn_publisher::call_function(backend, name, args, deadline)
    }

    fn serve_changes<'a>(&self, core: &'a Core, request: &'a str) -> BoxFuture<'a, Result<String, SqlError>> {
        cairn_publisher::serve_changes(core, request)
    }

    fn run_on_commit_actions<'a>(
        &self,
        backend: &'a mut Backend,
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(temp_tables::run_on_commit_actions(backend, deadline))
    }

    fn call_procedure<'a>(
        &self,
        backend: &'a mut Backend,
        args: &'a [Datum],
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<Datum, Failure>> {
        Box::pin(call::call_procedure(backend, args, deadline))
    }

    fn run_do_block<'a>(
        &self,
        backend: &'a mut Backend,
        block: &'a Block,
        mut client: ClientRef<'a>,
    ) -> BoxFuture<'a, Result<Completed, Failure>> {
        Box::pin(async move { interpreter::run_do_block(backend, block, false, &mut client).await })
    }

    fn fire_triggers<'a>(
        &self,
        backend: &'a mut Backend,
        event: TriggerEvent,
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<Option<Vec<Datum>>, Failure>> {
        Box::pin(triggers::fire_triggers(backend, event, deadline))
    }

    fn select_triggers<'a>(
        &self,
        backend: &'a mut Backend,
        event: TriggerEvent,
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<Vec<u32>, Failure>> {
        Box::pin(triggers::select_triggers(backend, event, deadline))
    }

    fn stage_with_triggers<'a>(
        &self,
        backend: &'a mut Backend,
        prepared: &'a Prepared,
        params: &'a [Datum],
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<Vec<Vec<Datum>>, Failure>> {
        Box::pin(remote_writes::stage_with_triggers(backend, prepared, params, deadline))
    }

    fn insert_with_triggers<'a>(
        &self,
        backend: &'a mut Backend,
        table: &'a Table,
        columns: &'a [usize],
        rows: &'a [Vec<Datum>],
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<usize, Failure>> {
        Box::pin(remote_writes::insert_with_triggers(backend, table, columns, rows, deadline))
    }

    fn persist_cursor<'a>(
        &self,
        backend: &'a mut Backend,
        client: ClientRef<'a>,
    ) -> BoxFuture<'a, Result<bool, Failure>> {
        Box::pin(cursor::persist_cursor(backend, client))
    }

    fn close_transaction_cursors(&self, backend: &mut Backend, committed: bool) {
        cursor::close_transaction_cursors(backend.session_state.get_mut(), committed)
    }

    fn run_statement<'a>(
        &self,
        backend: &'a mut Backend,
        prepared: Rc<Prepared>,
        params: &'a [Datum],
        options: ResultOptions<'a>,
        client: ClientRef<'a>,
    ) -> BoxFuture<'a, Result<Completed, Failure>> {
        dispatch::start(backend, prepared, params, options, client)
    }

    fn close_transaction_portals(&self, backend: &mut Backend) {
        backend.session_state.get_mut().portals.clear();
    }
}
