//! What the binder must know about the session and the instance, and what it hands back besides the tree.

use std::sync::Arc;

use cairn_sql_catalog::functions::OWNER;
use cairn_sql_catalog::role::Identity;
use cairn_sql_catalog::schema::Oid;
use cairn_sql_catalog::shared::Shared;
use cairn_sql_parser::Notice;
use cairn_sql_parser::files::Files;
use cairn_sql_types::Type;

use crate::tree::{OutputColumn, Statement};

// Only `bind/` uses these paths.
pub(crate) use self::RemoteTier as FarTier;
pub(crate) use cairn_sql_parser::Parameter;

/// A tier of this one's tables that other clusters keep.
#[derive(Clone, Debug)]
pub struct RemoteTier {
    /// Its name.
    pub name: String,
    /// The clusters by name, and how much of the rows each is to have in comparison. None: its instances have still to come.
    pub clusters: Vec<(Arc<str>, u32)>,
    /// May new tables be there? Otherwise its instances only take clients.
    pub keeps_rows: bool,
}

impl RemoteTier {
    /// One that keeps rows, when it has clusters.
    pub fn named(name: &str) -> Self {
        Self { name: name.to_owned(), clusters: Vec::new(), keeps_rows: true }
    }

    /// The tier of a name, which is added where there is none.
    pub fn find_or_insert<'t>(tiers: &'t mut Vec<Self>, name: &str) -> &'t mut Self {
        let at = tiers.iter().position(|tier| tier.name == name).unwrap_or_else(|| {
            tiers.push(Self::named(name));
            tiers.len() - 1
        });
        &mut tiers[at]
    }

    /// What a cluster is to have.
    pub fn weight(&self, cluster: &str) -> u32 {
        self.clusters.iter().find(|(name, _)| **name == *cluster).map_or(0, |(_, weight)| *weight)
    }
}

/// What binding depends on besides the catalog.
#[derive(Clone, Debug)]
pub struct BindSettings {
    /// `search_path`, as its list of names; `"$user"` stands for the user's own schema.
    pub search_path: Vec<String>,
    /// The database that qualified names may name.
    pub database: String,
    /// `current_user`
    pub user: String,
    /// The first user, another name of the first role.
    pub owner: String,
    /// Who asks.
    pub identity: Identity,
    /// `session_user`
    pub login: Oid,
    /// Roles and databases.
    pub shared: Arc<Shared>,
    /// `default_table_access_method`
    pub default_engine: String,
    /// Engines that USING may name.
    pub engines: Vec<String>,
    /// The engine that `heap`, PostgreSQL's own, stands for.
    pub heap_engine: String,
    /// The tier of this cluster's own tables.
    pub tier: String,
    /// Others that IN TIER may name.
    pub far_tiers: Arc<[RemoteTier]>,
    /// The schema of the session's temporary objects, whether it exists or not: `pg_temp`.
    pub temporary: Oid,
    /// `check_function_bodies`
    pub check_bodies: bool,
    /// Who looks into files. `None`: on this thread nobody does.
    pub files: Option<Arc<dyn Files>>,
}

impl Default for BindSettings {
    fn default() -> Self {
        Self {
            search_path: vec!["$user".to_owned(), "public".to_owned()],
            database: "cairn".to_owned(),
            user: "cairn".to_owned(),
            owner: "cairn".to_owned(),
            identity: Identity::default(),
            login: OWNER,
            shared: Arc::default(),
            default_engine: "memtx".to_owned(),
            engines: vec!["memtx".to_owned(), "vinyl".to_owned()],
            heap_engine: "memtx".to_owned(),
            tier: "default".to_owned(),
            far_tiers: Arc::default(),
            temporary: Oid::temporary_schema(1),
            check_bodies: true,
            files: None,
        }
    }
}

/// A bound statement.
#[derive(Clone, Debug)]
pub struct Bound {
    /// What to do.
    pub statement: Statement,
    /// Types of all parameters, `$1` first.
    pub params: Vec<Type>,
    /// What it returns; `None` for statements that return no rows. (EXECUTE and FETCH return what their statement or cursor
    /// does, which the session knows.)
    pub columns: Option<Vec<OutputColumn>>,
    /// Tables it reads or writes, each once.
    pub tables: Vec<TableUse>,
    /// Properties that decide where it may run.
    pub flags: Flags,
    /// Notices to send.
    pub notices: Vec<Notice>,
}

/// A table in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TableUse {
    /// Which.
    pub table: Oid,
    /// Written (true) or only read.
    pub write: bool,
    /// Its rows are locked: FOR UPDATE and its kin.
    pub locked: bool,
}

/// Properties of a statement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flags {
    /// Changes nothing: allowed in a READ ONLY transaction.
    pub read_only: bool,
    /// Has FOR UPDATE or its kin, or a WITH item that writes.
    pub locking: bool,
    /// Changes a table by the name of a view.
    pub through_view: bool,
    /// Asks for the number of a table (`tableoid`), which no other catalog knows.
    pub numbers_tables: bool,
    /// Some of its WITH items have to be carried out first: see [`crate::stages`].
    pub staged: bool,
    /// Calls a volatile function (`random()`, `nextval()`): neither repeatable nor foldable.
    pub volatile: bool,
    /// Calls a built-in function that does more than give a value (`set_config()`, `pg_sleep()`).
    pub acts: bool,
    /// Calls a stable function (`now()`): the plan may be cached, its result not.
    pub stable: bool,
    /// Calls this function, which moves a sequence.
    pub moves_sequence: Option<&'static str>,
    /// Calls functions that nobody but the core can carry out: those of sequences and of large objects.
    pub on_core: bool,
    /// Calls functions that run statements of their own.
    pub procedures: bool,
    /// Calls functions of large objects.
    pub large_objects: bool,
    /// Reads pg_catalog or information_schema.
    pub system: bool,
    /// Reads where sequences stand.
    pub sequences: bool,
    /// Shows what other sessions do, or what this one has open.
    pub sessions: bool,
    /// The role whose privileges decide which sessions `pg_stat_activity` shows in full, if not the current user.
    pub activity_reader: Option<Oid>,
    /// Shows how much tables have.
    pub sizes: bool,
    /// Shows how the database's clusters are.
    pub clusters: bool,
    /// Shows what sessions have locked.
    pub locks: bool,
    /// Shows which locks sessions wait for.
    pub waits: bool,
    /// Reads `cairn_share`.
    pub shares: bool,
    /// Holds constants that were read under this session's settings, or now: `timestamptz '2020-01-01'`, `date 'today'`. The
    /// plan must not be shared with other sessions, nor outlive a SET.
    pub session: bool,
}
