//! CREATE, ALTER and DROP SUBSCRIPTION. The caller has checked that the user is a superuser.
//!
//! A command contacts the source before it writes anything, because the source may be another database of this
//! server, where a new slot waits for writers.

use std::collections::{BTreeMap, HashSet};

use cairn_client::Config;
use cairn_sql_binder::tree::Utility;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::Severity;
use cairn_sql_exec::schema_messages::REPLAYED_START_SETTING;
use cairn_sql_exec::subscriptions::Notices;
use cairn_sql_exec::transaction::control;
use cairn_sql_parser::subscription::{SubscriptionAction as Action, SubscriptionCommand};
use cairn_sql_parser::utility::{DatabaseCommand, RoleCommand};
use cairn_sql_types::SqlError;
use cairn_subscriber::sql::USER_SCHEMA;
use cairn_subscriber::{Definition, Logical, Lsn, parse_boolean};

use crate::drivers::{driver_of, is_logical};
use crate::{Launcher, Result, error, from_client, store};

/// The options of Kafka subscriptions that name a table.
const TABLE_OPTIONS: [&str; 2] = ["into", "dead_letter"];

pub(crate) async fn execute(
    launcher: &Launcher,
    backend: &mut Backend,
    command: &SubscriptionCommand,
    is_alone: bool,
) -> Result<Notices> {
    let SubscriptionCommand { name, action, options } = command;
    // These need the slot, or change the rows in which the worker records its copy.
    let _suspended = match action {
        Action::Drop { .. }
        | Action::Refresh
        | Action::SetPublications(_)
        | Action::AddPublications(_)
        | Action::DropPublications(_) => {
            let suspension = launcher.suspend(backend.database.oid, name);
            Some(backend.interruptible(backend.statement_deadline(), suspension).await?)
        }
        _ => None,
    };
    backend.ensure_transaction(None)?;
    backend.check_writable(command.tag())?;
    let implicit = control::enter_implicit_block(backend);
    let options = options.iter().cloned().collect();
    let mut execution = Execution { launcher, backend, options, is_alone, notices: Notices::new() };
    let done = execution.run(name, action).await;
    control::leave_implicit_block(execution.backend, implicit);
    done.map(|()| execution.notices)
}

struct Execution<'a> {
    launcher: &'a Launcher,
    backend: &'a mut Backend,
    /// The options that have not been interpreted yet.
    options: BTreeMap<String, String>,
    is_alone: bool,
    notices: Notices,
}

impl Execution<'_> {
    async fn run(&mut self, name: &str, action: &Action) -> Result<()> {
        let all = store::read_all(self.backend).await?;
        let find = |name: &str| all.iter().find(|definition| definition.name == name).cloned();
        let exists = |name: &str| error(b"42710", format!("subscription \"{name}\" already exists"));
        match (action, find(name)) {
            (Action::Create { .. }, Some(_)) => Err(exists(name)),
            (Action::Create { connection, publications }, None) => {
                let (name, connection, publications) = (name.to_owned(), connection.clone(), publications.clone());
                let owner = self.backend.resolve_role("current_user")?.0;
                self.create(Definition { name, owner, connection, publications, ..Definition::default() }).await
            }
            (Action::Drop { if_exists: true }, None) => {
                self.notice(format!("subscription \"{name}\" does not exist, skipping"));
                Ok(())
            }
            (_, None) => Err(error(b"42704", format!("subscription \"{name}\" does not exist"))),
            (Action::Drop { .. }, Some(definition)) => self.remove(&definition).await,
            (Action::Rename(to), _) if find(to).is_some() => Err(exists(to)),
            (Action::Replay { sql, role }, _) => {
                let settings: Vec<_> =
                    self.options.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
                let role = self.backend.resolve_role(role)?;
                let context = || format!("replaying {}", cairn_sql_parser::redact_passwords(sql));
                let own_start = self.backend.settings.decoded().eval.transaction_start;
                let sent_start = self.options.get(REPLAYED_START_SETTING).and_then(|start| start.parse().ok());
                self.backend.settings.eval_mut().transaction_start = sent_start.unwrap_or(own_start);
                let done = store::run_as(self.backend, role, &settings, sql).await;
                self.backend.settings.eval_mut().transaction_start = own_start;
                done.map_err(|error| error.within(context))
            }
            (_, Some(definition)) => self.alter(definition, action).await,
        }
    }

    async fn create(&mut self, mut definition: Definition) -> Result<()> {
        let connects = self.take_flag("connect")?.unwrap_or(true);
        definition.is_enabled = self.take_connected_flag("enabled", connects)?;
        let (mut creates, mut copies) = (connects, false);
        if is_logical(&definition) {
            creates = self.take_connected_flag("create_slot", connects)?;
            copies = self.take_connected_flag("copy_data", connects)?;
            let slot = self.options.entry("slot_name".to_owned()).or_insert_with(|| definition.name.clone());
            if slot == "none" && (definition.is_enabled || creates) {
                let other = if definition.is_enabled { "enabled" } else { "create_slot" };
                return Err(error(
                    b"42601",
                    format!("subscription with slot_name = NONE must also set {other} = false"),
                ));
            }
        } else if !definition.publications.is_empty() {
            self.options.entry("slot_name".to_owned()).or_insert_with(|| definition.name.clone());
        }
        self.take_stored_options(&mut definition).await?;
        validate(&definition)?;
        if creates && has_slot(&definition) {
            self.require_alone("CREATE SUBSCRIPTION ... WITH (create_slot = true)")?;
        }
        let tables =
            if connects && is_logical(&definition) { self.fetch_tables(&definition).await? } else { Vec::new() };
        if creates {
            self.off_core(&definition, |definition, local| driver_of(definition).create(definition, local)).await?;
            self.slot_notice("created", &definition);
        } else if !connects && is_logical(&definition) {
            let warning = "tables were not subscribed, you will have to run ALTER SUBSCRIPTION ... REFRESH PUBLICATION \
                           to subscribe the tables";
            self.notices.push((Severity::Warning, error(b"01000", warning)));
        }
        store::insert(self.backend, &mut definition).await?;
        store::set_tables(self.backend, definition.oid, &tables, copies).await
    }

    async fn alter(&mut self, mut definition: Definition, action: &Action) -> Result<()> {
        let was_logical = is_logical(&definition);
        match action {
            Action::Connection(connection) => definition.connection.clone_from(connection),
            Action::Enable(is_enabled) => definition.is_enabled = *is_enabled,
            Action::Rename(name) => definition.name.clone_from(name),
            Action::Set if definition.is_enabled && self.options.get("slot_name").is_some_and(|it| it == "none") => {
                return Err(error(b"55000", "cannot set slot_name = NONE for enabled subscription"));
            }
            Action::Set => self.take_stored_options(&mut definition).await?,
            Action::Skip | Action::Refresh if !was_logical => {
                return Err(SqlError::unsupported("SKIP or REFRESH PUBLICATION for a Kafka subscription"));
            }
            Action::Skip => definition.skip = self.take_skip_position(&definition).await?,
            Action::Owner(role) => {
                let owner = self.backend.resolve_role(role)?;
                if !self.backend.shared_catalog().is_superuser(owner) {
                    let message = format!("permission denied to change owner of subscription \"{}\"", definition.name);
                    return Err(error(b"42501", message).hint("The owner of a subscription must be a superuser."));
                }
                definition.owner = owner.0;
            }
            _ => {
                change_publications(&mut definition, action)?;
                if was_logical {
                    self.refresh(&definition, action).await?;
                }
            }
        }
        if was_logical != is_logical(&definition) {
            return Err(SqlError::unsupported("changing a subscription between a database and Kafka"));
        }
        self.check_no_options()?;
        validate(&definition)?;
        store::update(self.backend, &definition).await
    }

    async fn refresh(&mut self, definition: &Definition, action: &Action) -> Result<()> {
        let (command, refreshes) = match action {
            Action::Refresh => ("ALTER SUBSCRIPTION ... REFRESH", true),
            _ => ("ALTER SUBSCRIPTION with refresh", self.take_flag("refresh")?.unwrap_or(true)),
        };
        let copies = self.take_flag("copy_data")?.unwrap_or(true);
        self.check_no_options()?;
        validate(definition)?;
        // A subscription that replays DDL takes up new tables by itself.
        if !refreshes || replays_ddl(definition) {
            return Ok(());
        } else if !definition.is_enabled {
            return Err(error(b"55000", format!("{command} is not allowed for disabled subscriptions")));
        }
        self.require_alone(command)?;
        let tables = self.fetch_tables(definition).await?;
        store::set_tables(self.backend, definition.oid, &tables, copies).await
    }

    async fn remove(&mut self, definition: &Definition) -> Result<()> {
        if has_slot(definition) {
            self.require_alone("DROP SUBSCRIPTION")?;
            self.off_core(definition, |definition, local| driver_of(definition).remove(definition, local)).await?;
            self.slot_notice("dropped", definition);
        }
        let delete = "DELETE FROM pg_subscriber.subscription WHERE id = $1::text::oid";
        store::query::<0>(self.backend, delete, &[&definition.oid.to_string()]).await.map(drop)
    }

    /// Returns the OIDs of the local tables that correspond to the published ones.
    async fn fetch_tables(&mut self, definition: &Definition) -> Result<Vec<String>> {
        let names = serde_json::json!(self.off_core(definition, Logical::tables).await?).to_string();
        if replays_ddl(definition) {
            // The local schema is that of the slot's position, and the source's may be newer.
            let from = "pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace";
            let sql = format!("SELECT c.oid::text FROM {from} WHERE c.relkind = 'r' AND {USER_SCHEMA}");
            return Ok(store::query::<1>(self.backend, &sql, &[]).await?.into_flattened());
        }
        let sql = "SELECT c.oid::text, c.relkind::text, t FROM pg_catalog.json_array_elements_text($1::text::json) t \
                   JOIN pg_catalog.pg_class c ON c.oid = t::regclass::oid";
        let table = |[oid, kind, name]: [String; 3]| match kind.as_str() {
            "r" | "p" => Ok(oid),
            _ => Err(error(b"42809", format!("cannot use relation {name} as logical replication target"))),
        };
        store::query(self.backend, sql, &[&names]).await?.into_iter().map(table).collect()
    }

    /// Runs a driver's work on a thread of its own, which a cancelled statement leaves behind.
    async fn off_core<T: Send + 'static>(
        &self,
        definition: &Definition,
        work: fn(&Definition, &Config) -> cairn_client::Result<T>,
    ) -> Result<T> {
        let (backend, definition) = (&*self.backend, definition.clone());
        let local = self.launcher.environment.local_config(&backend.core, backend.database.oid, &definition);
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let thread = std::thread::Builder::new().spawn(move || sender.send(work(&definition, &local)).is_ok());
        thread.map_err(|cause| error(b"53000", format!("cannot start a thread: {cause}")))?;
        let done = backend.interruptible(backend.statement_deadline(), receiver).await?;
        done.map_err(|_| SqlError::internal("the subscription's driver has panicked"))?.map_err(from_client)
    }

    fn take_flag(&mut self, name: &str) -> Result<Option<bool>> {
        self.options.remove(name).map(|value| parse_boolean(name, &value)).transpose().map_err(from_client)
    }

    /// Takes an option that can be true only with `connect = true`.
    fn take_connected_flag(&mut self, name: &str, connects: bool) -> Result<bool> {
        match self.take_flag(name)? {
            Some(true) if !connects => {
                Err(error(b"42601", format!("connect = false and {name} = true are mutually exclusive options")))
            }
            value => Ok(value.unwrap_or(connects)),
        }
    }

    async fn take_stored_options(&mut self, definition: &mut Definition) -> Result<()> {
        definition.disables_on_error = self.take_flag("disable_on_error")?.unwrap_or(definition.disables_on_error);
        // The worker has no search path.
        let qualify = "SELECT pg_catalog.quote_ident(coalesce((SELECT n.nspname::text FROM pg_catalog.pg_class c \
            JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace \
            WHERE c.oid = pg_catalog.to_regclass($1::text)::oid), \
            p[pg_catalog.cardinality(p) - 1], current_schema::text, 'public')), \
            pg_catalog.quote_ident(p[pg_catalog.cardinality(p)]) \
            FROM (SELECT pg_catalog.parse_ident($1::text) AS p) parts";
        for (name, mut value) in std::mem::take(&mut self.options) {
            if TABLE_OPTIONS.contains(&name.as_str()) && !value.is_empty() {
                value = store::query::<2>(self.backend, qualify, &[&value]).await?.concat().join(".");
            }
            definition.options.insert(name, value);
        }
        Ok(())
    }

    async fn take_skip_position(&mut self, definition: &Definition) -> Result<Lsn> {
        let Some(text) = self.options.remove("lsn").filter(|text| text != "none") else { return Ok(Lsn(0)) };
        let (lsn, id): (Lsn, _) = (text.parse().map_err(from_client)?, definition.oid.to_string());
        // In the user's transaction, this read would conflict with the worker.
        let sql = "SELECT position FROM pg_subscriber.progress WHERE id = $1::text::oid";
        let read = async |admin: &mut Backend| store::query::<1>(admin, sql, &[&id]).await;
        let rows = store::in_transaction(&self.backend.core, self.backend.database.oid, read).await?;
        match rows.first().and_then(|[position]| position.parse::<Lsn>().ok()) {
            _ if lsn == Lsn(0) => Err(error(b"22023", format!("invalid WAL location (LSN): {text}"))),
            Some(position) if lsn < position => Err(error(
                b"22023",
                format!("skip WAL location (LSN {lsn}) must be greater than origin LSN {position}"),
            )),
            _ => Ok(lsn),
        }
    }

    fn check_no_options(&self) -> Result<()> {
        let unknown = |name| Err(error(b"42601", format!("unrecognized subscription parameter: \"{name}\"")));
        self.options.keys().next().map_or(Ok(()), unknown)
    }

    fn require_alone(&self, command: &str) -> Result<()> {
        if self.is_alone {
            Ok(())
        } else {
            Err(error(b"25001", format!("{command} cannot run inside a transaction block")))
        }
    }

    fn notice(&mut self, message: String) {
        self.notices.push((Severity::Notice, error(b"00000", message)));
    }

    fn slot_notice(&mut self, verb: &str, definition: &Definition) {
        if let Some(slot) = definition.options.get("slot_name") {
            self.notice(format!("{verb} replication slot \"{slot}\" on publisher"));
        }
    }
}

fn replays_ddl(definition: &Definition) -> bool {
    definition.options.get("ddl").is_some_and(|value| parse_boolean("ddl", value).unwrap_or(false))
}

fn has_slot(definition: &Definition) -> bool {
    !definition.publications.is_empty() && definition.options.get("slot_name").is_none_or(|slot| slot != "none")
}

fn validate(definition: &Definition) -> Result<()> {
    let mut seen = HashSet::new();
    match definition.publications.iter().find(|name| !seen.insert(*name)) {
        Some(name) => Err(error(b"42710", format!("publication name \"{name}\" used more than once"))),
        None => driver_of(definition).validate(definition).map_err(from_client),
    }
}

fn change_publications(definition: &mut Definition, action: &Action) -> Result<()> {
    let Definition { name: own, publications, .. } = definition;
    if publications.is_empty() {
        return Err(error(b"42809", format!("subscription \"{own}\" reads a Kafka topic and has no publications")));
    }
    let present: HashSet<String> = publications.iter().cloned().collect();
    match action {
        Action::SetPublications(names) => publications.clone_from(names),
        Action::AddPublications(names) => {
            if let Some(name) = names.iter().find(|name| present.contains(*name)) {
                return Err(error(b"42710", format!("publication \"{name}\" is already in subscription \"{own}\"")));
            }
            publications.extend_from_slice(names);
        }
        Action::DropPublications(names) => {
            if let Some(name) = names.iter().find(|name| !present.contains(*name)) {
                return Err(error(b"42P17", format!("publication \"{name}\" is not in subscription \"{own}\"")));
            }
            let dropped: HashSet<&String> = names.iter().collect();
            publications.retain(|name| !dropped.contains(name));
        }
        _ => {}
    }
    match publications.is_empty() {
        true => Err(error(b"42P17", "cannot drop all the publications from a subscription")),
        false => Ok(()),
    }
}

/// Fails if `utility` drops the database or the owner of a subscription.
pub(crate) async fn check_dependents(backend: &Backend, utility: &Utility) -> Result<()> {
    let (dropped, roles) = match utility {
        Utility::Database(DatabaseCommand::Drop { name, .. }) => (Some(name), &[][..]),
        Utility::Role(RoleCommand::Drop { names, .. }) => (None, &names[..]),
        _ => return Ok(()),
    };
    for oid in store::databases(&backend.core) {
        let database = backend.core.database_name(oid);
        for Definition { name, owner, .. } in store::in_transaction(&backend.core, oid, store::read_all).await? {
            if dropped == Some(&database) {
                let message = format!("database \"{database}\" is being used by logical replication subscription");
                return Err(error(b"55006", message).hint(format!("Drop subscription \"{name}\" first.")));
            }
            if let Some(role) = roles.iter().find(|role| backend.resolve_role(role).is_ok_and(|oid| oid.0 == owner)) {
                let message = format!("role \"{role}\" cannot be dropped because some objects depend on it");
                return Err(error(b"2BP01", message).detail(format!("owner of subscription {name}")));
            }
        }
    }
    Ok(())
}
