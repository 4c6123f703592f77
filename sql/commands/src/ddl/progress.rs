//! Progress reports for `pg_stat_progress_create_index`.

use std::rc::Rc;

use cairn_sql_binder::ddl::Ddl;
use cairn_sql_catalog::system::index_progress::IndexProgress;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::core::activity::SessionActivity;
use cairn_sql_short::ddl::Task;

/// Keeps a session in the view until it is dropped.
pub(super) struct Report(Rc<SessionActivity>);

impl Report {
    /// Starts the report of a statement that builds indexes.
    pub(super) fn begin(session: &Rc<SessionActivity>, ddl: &Ddl, is_concurrent: bool) -> Option<Self> {
        let (table, commands) = match ddl {
            Ddl::CreateIndex { table, .. } => (table.oid, ["CREATE INDEX", "CREATE INDEX CONCURRENTLY"]),
            Ddl::Reindex { tables, .. } => (tables.first()?.table.oid, ["REINDEX", "REINDEX CONCURRENTLY"]),
            _ => return None,
        };
        let command = commands[usize::from(is_concurrent)];
        session.index_progress.set(Some(IndexProgress { command, table, phase: "initializing", ..Default::default() }));
        Some(Self(session.clone()))
    }
}

impl Drop for Report {
    fn drop(&mut self) {
        self.0.index_progress.set(None);
    }
}

/// Returns whether the session is building an index beside writers.
pub(super) fn is_concurrent(session: &SessionActivity) -> bool {
    session.index_progress.get().is_some_and(|progress| progress.command.ends_with("CONCURRENTLY"))
}

/// Changes the session's report, if it has one.
pub(super) fn update(session: &SessionActivity, change: impl FnOnce(&mut IndexProgress)) {
    if let Some(mut progress) = session.index_progress.get() {
        change(&mut progress);
        session.index_progress.set(Some(progress));
    }
}

/// Reports the start of a task.
pub(super) fn begin_task(core: &Core, session: &SessionActivity, task: &Task) {
    let Task::FillIndex { table, index } = task else { return };
    update(session, |progress| {
        let rows = core.engines.get(table.space.engine()).map_or(0, |engine| engine.estimate_rows(table.space));
        (progress.table, progress.index, progress.phase) = (table.oid, index.oid, "building index");
        (progress.rows_total, progress.rows_done) = (rows as i64, 0);
    });
}
