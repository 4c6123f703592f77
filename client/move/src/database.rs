//! One side of a link, which is PostgreSQL or Cairn.

use std::time::{Duration, Instant};

use cairn_client::{Config, Connection, Error, Result, parse_conninfo};
use cairn_subscriber::sql::{self, USER_SCHEMA};

use crate::{apply_role, fence};

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long terminated sessions may take to end.
const RELEASE_TIME: Duration = Duration::from_secs(30);

/// How to reach a database. Host, port and user are explicit, because the other server has other defaults.
#[derive(Clone)]
pub struct Endpoint {
    pub(crate) options: Vec<(String, String)>,
    pub(crate) config: Config,
}

impl Endpoint {
    /// Parses a URL or connection string whose default port is PostgreSQL's.
    pub fn postgres(text: &str) -> Result<Self> {
        Self::parse(text, 5432)
    }

    /// Parses a URL or connection string whose default port is Cairn's.
    pub fn cairn(text: &str) -> Result<Self> {
        Self::parse(text, Config::default().port)
    }

    fn parse(text: &str, port: u16) -> Result<Self> {
        let (mut options, mut config) = (parse_conninfo(text)?, Config::default());
        let defaults = [("host", "127.0.0.1".to_owned()), ("port", port.to_string()), ("user", config.user.clone())];
        let password = std::env::var("PGPASSWORD").ok().map(|password| ("password", password));
        for (key, value) in defaults.into_iter().chain(password) {
            if !options.iter().any(|(given, _)| given == key) {
                options.push((key.to_owned(), value));
            }
        }
        options.iter().try_for_each(|(key, value)| config.set(key, value))?;
        // The name tells this command's sessions from those that it ends.
        config.set("application_name", &format!("cairn link {:08x}", rand::random::<u32>()))?;
        Ok(Self { options, config })
    }
}

/// A session that can write although the database is read-only. On Cairn it is a superuser's.
pub(crate) struct Database {
    pub(crate) endpoint: Endpoint,
    pub(crate) connection: Connection,
    pub(crate) is_cairn: bool,
    pub(crate) is_superuser: bool,
    /// The quoted name of the database.
    pub(crate) name: String,
}

/// Returns a FROM item `c` with the users' rows of `pg_class`, and their quoted names as `name`.
pub(crate) fn relations() -> String {
    format!(
        "(SELECT c.*, format('%I.%I', n.nspname, c.relname) AS name FROM pg_class c
        JOIN pg_namespace n ON n.oid = c.relnamespace WHERE {USER_SCHEMA} AND n.nspname <> '{}'
        AND c.oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 1259 AND deptype = 'e')) c",
        fence::NAME
    )
}

impl Database {
    pub(crate) fn open(endpoint: &Endpoint) -> Result<Self> {
        let mut connection = Connection::connect(&sql::with_known_settings(endpoint.config.clone()))?;
        let is_cairn = sql::is_cairn(&mut connection)?;
        let name = sql::value(&mut connection, "SELECT quote_ident(current_database())", &[])?;
        let is_superuser = sql::value(&mut connection, "SHOW is_superuser", &[])? == "on";
        let mut database = Self { endpoint: endpoint.clone(), connection, is_cairn, is_superuser, name };
        if is_cairn && !is_superuser {
            return Err(Error::new(
                "42501",
                format!("user \"{}\" is not a superuser on {database}", endpoint.config.user),
            ));
        }
        cairn_dump::lift_quotas(&mut database.connection)?;
        if is_cairn {
            database.execute("SET cairn.read_only = off")?;
        }
        Ok(database)
    }

    pub(crate) fn execute(&mut self, statements: &str) -> Result<()> {
        self.connection.execute(statements).map(drop)
    }

    pub(crate) fn rows<const N: usize>(&mut self, query: &str, params: &[&str]) -> Result<Vec<[String; N]>> {
        sql::rows(&mut self.connection, query, params)
    }

    pub(crate) fn column(&mut self, query: &str, params: &[&str]) -> Result<Vec<String>> {
        sql::column(&mut self.connection, query, params)
    }

    pub(crate) fn value(&mut self, query: &str, params: &[&str]) -> Result<String> {
        sql::value(&mut self.connection, query, params)
    }

    /// Returns the quoted names of the users' relations `c` that meet a condition, oldest first.
    pub(crate) fn relations_where(&mut self, condition: &str) -> Result<Vec<String>> {
        self.column(&format!("SELECT c.name FROM {} WHERE {condition} ORDER BY c.oid", relations()), &[])
    }

    /// Returns the tables that store rows.
    pub(crate) fn tables(&mut self) -> Result<Vec<String>> {
        self.relations_where("c.relkind = 'r'")
    }

    /// Repeats a query until it returns no row. `what` names those rows in the error.
    pub(crate) fn wait_until_none(&mut self, what: &str, query: &str, params: &[&str]) -> Result<()> {
        let start = Instant::now();
        while !self.column(query, params)?.is_empty() {
            if start.elapsed() > RELEASE_TIME {
                return Err(Error::new("55006", format!("{self} still has {what}")));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Returns the subscription of this name.
    pub(crate) fn subscription(&mut self, name: &str) -> Result<Option<Subscription>> {
        let query = "SELECT s.oid, subslotname, subenabled FROM pg_subscription s JOIN pg_database d ON d.oid = subdbid
            WHERE subname = $1 AND datname = current_database()";
        Ok(self.rows(query, &[name])?.pop().map(|[oid, slot, enabled]| Subscription {
            oid,
            slot,
            is_enabled: enabled == "t",
        }))
    }

    /// Drops a subscription atomically, and leaves its slot.
    pub(crate) fn drop_subscription(&mut self, name: &str) -> Result<()> {
        if self.subscription(name)?.is_none() {
            return Ok(());
        }
        let (alter, role) = (format!("ALTER SUBSCRIPTION {name}"), apply_role::removal(self)?);
        self.execute(&format!("{alter} DISABLE; {alter} SET (slot_name = NONE); DROP SUBSCRIPTION {name}; {role}"))
    }

    pub(crate) fn drop_slot(&mut self, slot: &str) -> Result<()> {
        let from = "FROM pg_replication_slots WHERE slot_name = $1";
        let terminate = format!("SELECT pg_terminate_backend(active_pid) {from} AND active");
        let start = Instant::now();
        loop {
            self.wait_until_none("a reader of the replication slot", &terminate, &[slot])?;
            match self.column(&format!("SELECT pg_drop_replication_slot(slot_name) {from}"), &[slot]) {
                // A worker that has not yet noticed its end has connected again.
                Err(error) if error.code() == "55006" && start.elapsed() < RELEASE_TIME => {
                    std::thread::sleep(POLL_INTERVAL)
                }
                dropped => return dropped.map(drop),
            }
        }
    }

    /// Creates a slot at the current position, in place of one that an interrupted command has left.
    pub(crate) fn recreate_slot(&mut self, slot: &str) -> Result<()> {
        self.drop_slot(slot)?;
        self.column("SELECT lsn FROM pg_create_logical_replication_slot($1, 'pgoutput')", &[slot]).map(drop)
    }

    /// Makes a slot skip all that has been committed by now.
    pub(crate) fn advance_slot(&mut self, slot: &str) -> Result<()> {
        self.column("SELECT end_lsn FROM pg_replication_slot_advance($1, pg_current_wal_lsn())", &[slot]).map(drop)
    }
}

pub(crate) struct Subscription {
    pub(crate) oid: String,
    pub(crate) slot: String,
    pub(crate) is_enabled: bool,
}

impl std::fmt::Display for Database {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}/{}", self.endpoint.config.address(), self.name)
    }
}
