//! Session endpoint: admits accepted connections to a core, and limits their number.

use std::cell::{Cell, OnceCell};
use std::rc::Rc;

use cairn_sql_session::lending::LoanSlot;
use cairn_sql_session::{AccessPolicy, CancelFlag, Core};
use cairn_sql_types::{SqlError, SqlState};
use cairn_sql_wire::{
    Admission, Auth, CatalogLink, ClientAddress, ConnectionError, ListenerContext, Login, LoginServices, Stream,
    reject_over_limit, reject_with_error, serve_accepted, serve_lending,
};

use crate::access::{self, AccessControl};
use crate::forwarded::ForwardedClient;

/// The number of sessions by which clients of the admin socket may exceed the session limit.
const ADMIN_RESERVE: usize = 3;

/// Serves the PostgreSQL protocol on the connections that it is given.
pub struct Endpoint {
    reception: ListenerContext,
    /// Decides which clients are admitted. `None`: only coordinators connect, which have admitted their clients.
    access: Option<Rc<AccessControl>>,
    services: LoginServices,
    /// Open connections, including those that have not sent a startup packet yet.
    open: Cell<usize>,
    open_max: usize,
    /// Whether only internal clients may log in.
    refuses_sessions: Cell<bool>,
    /// Set if the core is a coordinator's.
    catalog_link: OnceCell<Rc<CatalogLink>>,
}

/// How a client has reached the server.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ClientKind {
    Ordinary,
    /// Through the admin socket.
    Admin,
    /// From the server's own process.
    Internal,
}

impl Endpoint {
    /// Creates an endpoint that refuses connections while `open_max` are open.
    pub fn new(
        reception: ListenerContext,
        access: Option<Rc<AccessControl>>,
        services: LoginServices,
        open_max: usize,
    ) -> Rc<Self> {
        Rc::new(Self {
            reception,
            access,
            services,
            open: Cell::new(0),
            open_max,
            refuses_sessions: Cell::new(false),
            catalog_link: OnceCell::new(),
        })
    }

    /// Creates an endpoint on the same core for the sessions of coordinators, which have admitted their clients.
    pub(crate) fn for_participants(&self) -> Rc<Self> {
        let reception = ListenerContext { auth: Auth::Trust, keeps_readers: true, ..self.reception.clone() };
        Self::new(reception, None, LoginServices::default(), self.open_max)
    }

    /// Returns the protocol settings of its sessions.
    #[doc(hidden)]
    pub fn listener(&self) -> &ListenerContext {
        &self.reception
    }

    pub(crate) fn catalog_link(&self) -> Option<&Rc<CatalogLink>> {
        self.catalog_link.get()
    }

    pub(crate) fn set_catalog_link(&self, link: Rc<CatalogLink>) {
        self.catalog_link.get_or_init(|| link);
    }

    pub(crate) fn access(&self) -> Option<&Rc<AccessControl>> {
        self.access.as_ref()
    }

    /// Returns the core on which its sessions run.
    pub fn core(&self) -> &Core {
        &self.reception.core
    }

    /// Serves a client in a new task on the calling thread.
    pub fn serve(self: &Rc<Self>, stream: Stream) {
        let address = ClientAddress::of(&stream);
        self.serve_from(stream, address);
    }

    /// Like [`Self::serve`], for a client whose own connection is `address`.
    pub fn serve_from(self: &Rc<Self>, stream: Stream, address: ClientAddress) {
        self.serve_forwarded(stream, address, None, &[]);
    }

    /// Returns the instance's audit log and directory.
    pub fn services(&self) -> &LoginServices {
        &self.services
    }

    /// Like [`Self::serve`]. If another instance forwards the client, the session ends when that instance stops
    /// responding. `policies` are those of the instances that forward it.
    pub(crate) fn serve_forwarded(
        self: &Rc<Self>,
        stream: Stream,
        address: ClientAddress,
        forwarded: Option<Rc<ForwardedClient>>,
        policies: &[AccessPolicy],
    ) {
        let policies = self.access().map(|access| access.policies(self.core(), policies)).transpose();
        let admission = policies.map(|policies| policies.as_deref().map(access::admission));
        self.spawn(stream, address, forwarded, admission, ClientKind::Ordinary);
    }

    /// Serves a client on the given conditions instead of those of the access rule.
    pub fn serve_with(self: &Rc<Self>, stream: Stream, admission: Admission) {
        let address = ClientAddress::of(&stream);
        self.serve_admitted(stream, address, admission);
    }

    pub(crate) fn serve_admitted(self: &Rc<Self>, stream: Stream, address: ClientAddress, admission: Admission) {
        self.spawn(stream, address, None, Ok(Some(admission)), ClientKind::Ordinary);
    }

    /// Serves a client of the admin socket. It needs no password, and may use the reserved sessions.
    pub fn serve_admin(self: &Rc<Self>, stream: Stream) {
        let address = ClientAddress::of(&stream);
        self.serve_forwarded_admin(stream, address, None);
    }

    /// Like [`Self::serve_admin`], for a client in this process, to which [`Self::refuse_new_sessions`] does not apply.
    pub fn serve_internal(self: &Rc<Self>, stream: Stream) {
        let address = ClientAddress::of(&stream);
        self.spawn(stream, address, None, self.admin_admission(), ClientKind::Internal);
    }

    /// Like [`Self::serve_internal`], but the caller polls the connection, and can borrow its session from `slot`.
    #[doc(hidden)]
    pub fn internal_connection(self: &Rc<Self>, stream: Stream, slot: LoanSlot) -> cairn_sql_session::LocalFuture<()> {
        let address = ClientAddress::of(&stream);
        Box::pin(self.connection(stream, address, None, self.admin_admission(), ClientKind::Internal, Some(slot)))
    }

    /// Refuses the clients that have not logged in yet, even if they are already connected, or admits them again.
    pub fn refuse_new_sessions(&self, refuses: bool) {
        self.refuses_sessions.set(refuses);
    }

    pub(crate) fn serve_forwarded_admin(
        self: &Rc<Self>,
        stream: Stream,
        address: ClientAddress,
        forwarded: Option<Rc<ForwardedClient>>,
    ) {
        self.spawn(stream, address, forwarded, self.admin_admission(), ClientKind::Admin);
    }

    fn admin_admission(&self) -> Result<Option<Admission>, SqlError> {
        let policies = self.access().map(|access| access.policies(self.core(), &[])).transpose();
        policies.map(|policies| {
            let files = access::admission(&policies.unwrap_or_default()).files;
            Some(Admission { auth: Auth::Trust, first_role_names: Vec::new(), files })
        })
    }

    fn spawn(
        self: &Rc<Self>,
        stream: Stream,
        address: ClientAddress,
        forwarded: Option<Rc<ForwardedClient>>,
        admission: Result<Option<Admission>, SqlError>,
        kind: ClientKind,
    ) {
        tokio::task::spawn_local(self.connection(stream, address, forwarded, admission, kind, None));
    }

    fn connection(
        self: &Rc<Self>,
        stream: Stream,
        address: ClientAddress,
        forwarded: Option<Rc<ForwardedClient>>,
        admission: Result<Option<Admission>, SqlError>,
        kind: ClientKind,
        loan: Option<LoanSlot>,
    ) -> impl Future<Output = ()> + use<> {
        let is_admin = kind != ClientKind::Ordinary;
        let reserve = if is_admin { ADMIN_RESERVE } else { 0 };
        let slot = Slot::acquire(self, reserve);
        async move {
            let Some(Slot(endpoint)) = &slot else { return reject_over_limit(stream).await };
            let admission = match admission {
                Ok(admission) => admission,
                Err(error) => return reject_with_error(stream, error).await,
            };
            let report = |flag: &CancelFlag| {
                forwarded.iter().for_each(|client| client.set_session(flag));
                if endpoint.refuses_sessions.get() && kind != ClientKind::Internal {
                    flag.end_session();
                }
            };
            let login =
                Login { admission: admission.as_ref(), address, services: &endpoint.services, is_admin, reserve };
            let served = match endpoint.catalog_link() {
                Some(link) => serve_accepted(stream, &endpoint.reception, login, link).await,
                None => serve_lending(stream, &endpoint.reception, login, &report, loan).await,
            };
            match served {
                Ok(()) => {}
                Err(ConnectionError::Io(error)) => tracing::debug!(%error, "connection lost"),
                // A coordinator reports what matters of its remote sessions. It connects in order to learn whether a
                // database exists.
                Err(ConnectionError::Fatal(error))
                    if endpoint.access.is_none()
                        && matches!(error.state(), SqlState::ADMIN_SHUTDOWN | SqlState::INVALID_CATALOG_NAME) =>
                {
                    tracing::debug!(%error, "remote session ended");
                }
                Err(ConnectionError::Fatal(error)) if error.state() == SqlState::ADMIN_SHUTDOWN => {
                    tracing::info!(%error, "connection ended");
                }
                Err(error) => tracing::warn!(%error, "connection ended"),
            }
        }
    }
}

/// Counts one connection against the endpoint's limit until it is dropped.
struct Slot(Rc<Endpoint>);

impl Slot {
    /// Returns `None` if the limit is reached.
    fn acquire(endpoint: &Rc<Endpoint>, reserve: usize) -> Option<Self> {
        if endpoint.open.get() >= endpoint.open_max.saturating_add(reserve) {
            return None;
        }
        endpoint.open.set(endpoint.open.get() + 1);
        Some(Self(endpoint.clone()))
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.open.set(self.0.open.get() - 1);
    }
}
