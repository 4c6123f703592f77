//! The grantor's end of the links to the instances of a cluster.

use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;
use std::time::Duration;

use cairn_base::fault;
use cairn_sql_catalog::leased;
use cairn_sql_catalog::shared_placement::uses_format_2;
use cairn_sql_types::SqlError;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Notify;

use crate::core::replica_sets::PeerConnection;
use crate::core::{Core, LocalFuture};
use crate::failure::catalog_error;
use crate::lease::grantor::{self, Scope};
use crate::lease::image::{self, CatalogImage};
use crate::lease::messages::{self, Reply, Report, Update};
use crate::lease::requests;
use crate::lease::rules::Ledger;
use crate::lease::upgrade::{FindOutdatedMember, new_object_kinds};

/// A link fails after this long without a report, so that a new one can renew the lease in time.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// Leases the catalog of a cluster's catalog leader to the instances.
#[derive(Clone)]
pub struct LeaseServer(Rc<Core>);

impl LeaseServer {
    /// Must be called before the leader of this Raft term runs a statement. `instances` names all that may hold a lease
    /// of an earlier leader.
    pub fn new(core: Rc<Core>, term: u64, instances: &[String]) -> Result<Self, SqlError> {
        let is_enabled = image::read_rows(&core, leased::is_enabled).map_err(catalog_error)?;
        let holders: &[String] = if is_enabled && !fault!(ForgetCatalogLeases) { instances } else { &[] };
        core.grantor.scope.set(if is_enabled { Scope::Cluster } else { Scope::Upgrading });
        core.grantor.ledger.replace(Ledger::inherit(term, holders, core.monotonic_nanos()));
        grantor::start(&core);
        Ok(Self(core))
    }

    /// Returns the background work of the leases, which the caller polls for as long as the core leads.
    pub fn maintain(&self) -> LocalFuture<()> {
        let core = self.0.clone();
        Box::pin(async move { grantor::serve_coordinators(&core).await })
    }

    /// Returns whether every instance coordinates.
    pub fn is_enabled(&self) -> bool {
        self.0.grants_leases()
    }

    /// Records that all instances have been upgraded. The cluster id must have been stored.
    pub async fn enable(&self) -> Result<(), SqlError> {
        self.0.in_catalog_transaction(|shard, txn| leased::enable(shard, txn)).await?;
        self.0.grantor.scope.set(Scope::Cluster);
        grantor::publish(&self.0);
        Ok(())
    }

    /// Sets the function that names a member of the primary replica set with an earlier release.
    #[doc(hidden)]
    pub fn watch_outdated_members(&self, find: FindOutdatedMember) {
        self.0.grantor.outdated.find_member.get_or_init(|| find);
    }

    /// Sets the function that names a member of the primary replica set which does not read placement format 2.
    #[doc(hidden)]
    pub fn watch_placement_formats(&self, find: FindOutdatedMember) {
        self.0.grantor.outdated.find_placement_member.get_or_init(|| find);
    }

    /// Sets the function that names a member of the primary replica set which ignores the records of unused copies.
    #[doc(hidden)]
    pub fn watch_copy_records(&self, find: FindOutdatedMember) {
        self.0.grantor.outdated.find_copy_member.get_or_init(|| find);
    }

    /// Makes DDL wait for the instances' first reports, for at most the duration of a lease.
    #[doc(hidden)]
    pub fn expect_release_reports(&self) {
        self.0.grantor.outdated.report_timeout.set(super::rules::LEASE);
    }

    /// Serves an instance until the link fails, and renews its lease while `is_member` is set. An instance has one link
    /// at a time, which must not write unless the leader has its Raft lease.
    pub fn serve(
        &self,
        holder: String,
        link: Box<dyn PeerConnection>,
        is_member: Rc<Cell<bool>>,
    ) -> LocalFuture<io::Result<()>> {
        let (renews, replies, has_mail) = Default::default();
        let state = Rc::new(Link { core: self.0.clone(), holder, is_member, renews, replies, has_mail });
        Box::pin(async move {
            let (reader, writer) = tokio::io::split(link);
            let ended = tokio::select! {
                biased;
                ended = state.receive_reports(reader) => ended,
                ended = state.send_updates(writer) => ended,
            };
            state.core.grantor.outdated.holders.borrow_mut().remove(&state.holder);
            state.core.grantor.outdated.catalog_holders.borrow_mut().remove(&state.holder);
            ended
        })
    }
}

struct Link {
    core: Rc<Core>,
    holder: String,
    is_member: Rc<Cell<bool>>,
    /// The holder waits for the answer to its request for a lease.
    renews: Cell<bool>,
    replies: RefCell<Vec<Reply>>,
    /// Signals a change of `renews` or `replies`.
    has_mail: Notify,
}

impl Link {
    async fn receive_reports(self: &Rc<Self>, mut reader: impl AsyncRead + Unpin) -> io::Result<()> {
        let (core, grantor) = (&self.core, &self.core.grantor);
        loop {
            let received = core.timeout(SILENCE_MAX, messages::receive::<Report>(&mut reader)).await;
            let report = received.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
            grantor.reported.notify_waiters();
            if !report.enforces_constraints {
                grantor.outdated.holders.borrow_mut().insert(self.holder.clone());
            }
            if report.reads_placement_format_2 {
                grantor.outdated.placement_readers.borrow_mut().insert(self.holder.clone());
            } else {
                grantor.outdated.placement_readers.borrow_mut().remove(&self.holder);
                grantor.outdated.catalog_holders.borrow_mut().insert(self.holder.clone());
            }
            if report.releases {
                grantor.ledger.borrow_mut().release(&self.holder);
                return Ok(());
            }
            grantor.ledger.borrow_mut().observe(report.version);
            if report.is_acknowledgement {
                grantor.proxies.update(core, Some(&self.holder), &report.users);
                grantor.ledger.borrow_mut().acknowledge(&self.holder, report.version);
            }
            if report.renews {
                self.renews.set(true);
                self.has_mail.notify_one();
            }
            for (number, request) in report.requests {
                let link = self.clone();
                tokio::task::spawn_local(async move {
                    let reply = requests::answer(&link.core, request).await;
                    link.replies.borrow_mut().push((number, reply.map_err(Into::into)));
                    link.has_mail.notify_one();
                });
            }
        }
    }

    async fn send_updates(&self, mut writer: impl AsyncWrite + Unpin) -> io::Result<()> {
        // The first report shows that the holder has left its earlier link. An update that follows it under the Raft
        // lease cannot undo one of a later leader.
        self.has_mail.notified().await;
        let mut sent = None;
        loop {
            let advanced = self.core.grantor.advanced.notified();
            if self.core.grants_leases() {
                messages::send(&mut writer, &self.next_update(&mut sent)?).await?;
            }
            tokio::select! {
                biased;
                () = self.has_mail.notified() => {}
                () = advanced => {}
            }
        }
    }

    /// Returns the current state. `sent` is the catalog that the holder has.
    fn next_update(&self, sent: &mut Option<Rc<CatalogImage>>) -> io::Result<Update> {
        let (grantor, mut catalog) = (&self.core.grantor, None);
        if grantor.outdated.holders.borrow().contains(&self.holder)
            && image::read_rows(&self.core, leased::has_coordinator_constraints).unwrap_or(true)
        {
            return Err(io::Error::new(io::ErrorKind::Unsupported, "its release cannot enforce all constraints"));
        }
        if grantor.outdated.catalog_holders.borrow().contains(&self.holder)
            && let Some(kind) =
                self.core.databases.borrow().values().find_map(|own| new_object_kinds(&own.catalog()).pop())
        {
            return Err(io::Error::new(io::ErrorKind::Unsupported, format!("its release cannot load {kind}")));
        }
        if !grantor.outdated.placement_readers.borrow().contains(&self.holder)
            && self.core.databases.borrow().values().any(|database| uses_format_2(&database.catalog()))
        {
            return Err(io::Error::new(
                io::ErrorKind::Unsupported,
                "its release cannot read the placement of all tables",
            ));
        }
        let is_revoked = grantor.is_revoked.get();
        if !is_revoked {
            let image = match grantor.image.take() {
                Some(image) => image,
                None => Rc::new(CatalogImage::of(&self.core).map_err(|error| io::Error::other(error.to_string()))?),
            };
            grantor.image.replace(Some(image.clone()));
            if sent.as_ref().is_none_or(|sent| !Rc::ptr_eq(sent, &image)) {
                catalog = Some(image.since(sent.as_deref()));
                *sent = Some(image);
            }
        }
        let grants = self.renews.take().then(|| self.is_member.get());
        if grants == Some(true) {
            grantor.ledger.borrow_mut().grant(&self.holder, self.core.monotonic_nanos());
        }
        let (version, closed) = (grantor.version(), grantor.closed_tables());
        Ok(Update { version, grants, is_revoked, closed, catalog, replies: self.replies.take(), delegates_keys: true })
    }
}
