//! A session on this core. Between operations it is in a slot from which a task removes it when the server terminates
//! it, so a shutdown, DROP DATABASE or a leader change never waits for an idle client.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use cairn_base::LogIndex;
use cairn_sql_session::CancelFlag;
use cairn_sql_session::direct::{DirectSession, Prepared, Waits};
use cairn_sql_wire::{GrantedSession, LeaderLease, Registration};
use tokio::task::JoinHandle;

use crate::statement::StatementCache;
use crate::{
    BatchSink, Confirmation, Datum, Description, Mode, Notification, Result, Rows, SqlError, Statement, TypeId,
};

pub(crate) struct Direct {
    slot: Rc<Cell<Option<Box<OpenSession>>>>,
    closer: JoinHandle<()>,
    /// The task that `closer` wakes.
    owner: Rc<RefCell<Waker>>,
    /// Whether the session is shown as idle, and only its termination can end that.
    is_idle: bool,
    cancel: CancelFlag,
    waits: Waits,
    lease: Option<Rc<dyn LeaderLease>>,
    /// The newest commit on which results depend. It can still be confirmed after the session has closed.
    last_commit: LogIndex,
    /// Whether the session has read nothing since its last commit with writes.
    is_leadership_proven: bool,
}

pub(crate) struct OpenSession {
    pub(crate) inner: DirectSession,
    statements: StatementCache<Rc<Prepared>>,
    notifications: VecDeque<Notification>,
    _registration: Registration,
}

/// The session during an operation. Dropping this returns it to its slot, or closes it if it is terminated.
pub(crate) struct SessionGuard<'a> {
    owner: &'a mut Direct,
    open: Option<Box<OpenSession>>,
}

impl Direct {
    pub(crate) fn new(GrantedSession { session, registration, lease }: GrantedSession) -> Self {
        let (inner, cancel) = (DirectSession::new(session), registration.flag.clone());
        let (waits, statements, notifications) = (inner.waits(), StatementCache::new(), VecDeque::new());
        let open = OpenSession { inner, statements, notifications, _registration: registration };
        let slot = Rc::new(Cell::new(Some(Box::new(open))));
        let owner = Rc::new(RefCell::new(Waker::noop().clone()));
        let (watched, flag, woken) = (slot.clone(), cancel.clone(), owner.clone());
        let closer = tokio::task::spawn_local(async move {
            flag.terminated().await;
            watched.take();
            woken.borrow().wake_by_ref();
        });
        let last_commit = LogIndex::ZERO;
        Self { slot, closer, owner, is_idle: false, cancel, waits, lease, last_commit, is_leadership_proven: false }
    }

    /// Takes the session for one operation.
    pub(crate) fn enter(&mut self) -> Result<SessionGuard<'_>> {
        self.is_idle = false;
        match self.slot.take().filter(|_| !self.cancel.is_terminated()) {
            None => Err(self.cancel.error()),
            open => Ok(SessionGuard { owner: self, open }),
        }
    }

    /// Returns whether the owner can wait with [`Self::poll_closed`] alone.
    #[inline]
    pub(crate) fn try_report_idle(&mut self) -> bool {
        self.is_idle = self.is_idle || self.inspect(DirectSession::try_report_idle) == Some(true);
        self.is_idle
    }

    #[inline]
    pub(crate) fn poll_closed(&self, context: &Context<'_>) -> Poll<SqlError> {
        self.owner.borrow_mut().clone_from(context.waker());
        if self.is_closed() { Poll::Ready(self.cancel.error()) } else { Poll::Pending }
    }

    #[inline]
    pub(crate) fn is_closed(&self) -> bool {
        self.cancel.is_terminated()
    }

    pub(crate) fn close(&self) {
        self.cancel.end_session();
    }

    /// Reads from the session, unless it is closed.
    pub(crate) fn inspect<T>(&self, read: impl FnOnce(&DirectSession) -> T) -> Option<T> {
        let open = self.slot.take()?;
        let value = read(&open.inner);
        self.slot.set(Some(open));
        Some(value)
    }

    pub(crate) fn confirmation(&self) -> Confirmation {
        Confirmation {
            commit: (self.last_commit > self.waits.durable_index()).then(|| (self.waits.clone(), self.last_commit)),
            lease: self.lease.as_ref().filter(|_| !self.is_leadership_proven).cloned(),
        }
    }
}

impl Drop for Direct {
    fn drop(&mut self) {
        self.slot.take();
        self.closer.abort();
    }
}

impl SessionGuard<'_> {
    pub(crate) fn get(&mut self) -> &mut OpenSession {
        self.open.as_mut().expect("only `drop` takes the session")
    }
}

impl Drop for SessionGuard<'_> {
    fn drop(&mut self) {
        let Some(open) = self.open.take() else { return };
        self.owner.last_commit = open.inner.last_commit();
        self.owner.is_leadership_proven = open.inner.session.proof().fresh;
        if !self.owner.is_closed() {
            self.owner.slot.set(Some(open));
        }
    }
}

impl OpenSession {
    /// Runs a statement, after starting a block if there is a `begin`.
    pub(crate) async fn run(
        &mut self,
        begin: Option<Mode>,
        statement: &Statement,
        params: &[Datum],
        command: &str,
    ) -> Result<Rows> {
        if self.inner.take_slice_end() {
            tokio::task::yield_now().await;
        }
        self.begin(begin)?;
        let prepared = self.prepare(statement).await?;
        self.inner.run(&prepared, params, command).await
    }

    /// Runs nothing if the statement must be prepared first.
    pub(crate) async fn run_batch(
        &mut self,
        begin: Option<Mode>,
        statement: &Statement,
        params: &[Datum],
        sink: &mut BatchSink<'_>,
    ) -> Result<usize> {
        if self.inner.take_slice_end() {
            tokio::task::yield_now().await;
        }
        self.begin(begin)?;
        match self.statements.get(statement) {
            Some(prepared) if self.inner.is_current(prepared) => self.inner.run_batch(prepared, params, sink).await,
            _ => Ok(0),
        }
    }

    pub(crate) async fn script(&mut self, begin: Option<Mode>, sql: &str) -> Result<()> {
        self.begin(begin)?;
        self.inner.script(sql).await
    }

    pub(crate) async fn describe(&mut self, statement: &Statement) -> Result<Description> {
        let prepared = self.prepare(statement).await?;
        let columns = prepared.columns().unwrap_or(&[]).iter().map(|column| (column.name.to_string(), column.ty.id));
        Ok(Description { parameters: parameter_types(&prepared), columns: columns.collect() })
    }

    pub(crate) async fn notification(&mut self) -> Result<Notification> {
        let session = &mut self.inner.session;
        loop {
            self.notifications.extend(session.take_notifications());
            if let Some(notification) = self.notifications.pop_front() {
                return Ok(notification);
            }
            tokio::select! {
                biased;
                error = session.idle() => return Err(error),
                () = session.wait_for_notifications() => {}
            }
        }
    }

    fn begin(&mut self, begin: Option<Mode>) -> Result<()> {
        begin.map_or(Ok(()), |mode| self.inner.begin(mode == Mode::ReadOnly))
    }

    /// Returns the statement as bound to the current catalog. Inferred parameter types never change.
    async fn prepare(&mut self, statement: &Statement) -> Result<Rc<Prepared>> {
        loop {
            let types = match self.statements.get(statement) {
                Some(prepared) if self.inner.is_current(prepared) => return Ok(prepared.clone()),
                Some(outdated) => parameter_types(outdated),
                None => statement.parameter_types().to_vec(),
            };
            let prepared = self.inner.prepare(statement.text(), &types).await?;
            self.statements.insert(statement, prepared);
        }
    }
}

fn parameter_types(prepared: &Prepared) -> Vec<TypeId> {
    prepared.params().iter().map(|ty| ty.id).collect()
}
