//! Former names of public items. The public modules are former module paths. Each private module is re-exported by the
//! module of the same name.

use cairn_txn::Shard;

use crate::acl::ObjectAcl;
use crate::restore::RestoredCluster;
use crate::schema::Column;
use crate::{Catalog, CatalogError, Edit, Oid};

/// Former name of [`crate::restore`].
pub mod copied {
    pub use crate::restore::RestoredCluster as Copied;
    pub use crate::restore::*;
}

/// Former name of [`crate::decision_log`].
pub mod decided {
    pub use crate::decision_log::*;
}

/// Former name of [`crate::remote_ddl`].
pub mod outline {
    pub use crate::remote_ddl::InitialValue as FirstValue;
    pub use crate::remote_ddl::RemoteSchema as Outline;
    pub use crate::remote_ddl::*;
}

/// Former name of [`crate::acl`].
pub mod rights {
    pub use crate::acl::DefaultAclScope as OnNew;
    pub use crate::acl::DependentPrivileges as PassedOn;
    pub use crate::acl::ObjectAcl as Rights;
    pub use crate::acl::*;
}

/// Former name of [`crate::sharding`].
pub mod spread {
    pub use crate::sharding::BucketMap as Shares;
    pub use crate::sharding::BucketMove as Moving;
    pub use crate::sharding::BucketPlacement as Spread;
    pub use crate::sharding::GLOBAL_INDEX_SCHEMA as LISTS;
    pub use crate::sharding::can_shard_by as can_spread_by;
    pub use crate::sharding::is_cross_shard as is_apart;
    pub use crate::sharding::is_enforceable_when_sharded as holds_apart;
    pub use crate::sharding::*;
}

pub(crate) mod cluster {
    pub use crate::system::cluster::InstanceOverview as InstanceNow;
    pub use crate::system::cluster::ReplicaSetContents as Holdings;
    pub use crate::system::cluster::ReplicaSetOverview as ClusterNow;
}

pub(crate) mod replica_sets {
    pub use crate::replica_sets::JoiningInstance as Applicant;
    pub use crate::replica_sets::SetAssignment as Place;
}

pub(crate) mod shared {
    pub use crate::shared::CatalogLocation as Home;
    pub use crate::shared::TemplateCopy as Copied;
}

pub(crate) mod system {
    pub use crate::system::DatabaseActivity as DatabaseNow;
}

impl Catalog {
    /// Former name of [`Self::acl`].
    #[deprecated(note = "renamed to `acl`")]
    pub fn rights(&self, class: Oid, object: Oid) -> ObjectAcl {
        self.acl(class, object)
    }

    /// Former name of [`Self::all_acls`].
    #[deprecated(note = "renamed to `all_acls`")]
    pub fn all_rights(&self) -> impl Iterator<Item = &ObjectAcl> {
        self.all_acls()
    }

    /// Former name of [`Self::commit_labels`].
    #[deprecated(note = "renamed to `commit_labels`")]
    pub fn settle_labels(&mut self) {
        self.commit_labels();
    }
}

impl Edit<'_> {
    /// Former name of [`Self::put_acl`].
    #[deprecated(note = "renamed to `put_acl`")]
    pub fn put_rights(&mut self, entry: ObjectAcl) -> Result<(), CatalogError> {
        self.put_acl(entry)
    }
}

impl Column {
    /// Former name of [`Self::has_coordinator_default`].
    #[deprecated(note = "renamed to `has_coordinator_default`")]
    pub fn draws(&self) -> bool {
        self.has_coordinator_default()
    }
}

impl RestoredCluster {
    /// Former name of [`Self::from_primary`].
    #[deprecated(note = "renamed to `from_primary`")]
    pub fn of_home(shard: &mut Shard, name: String) -> Result<Self, CatalogError> {
        Self::from_primary(shard, name)
    }
}
