//! The start of `cairn copy`.
//!
//! The copy begins with the schema at the slot's position. Its worker replays later DDL, and then copies the tables.

use cairn_client::scanner::tokens;
use cairn_client::{Error, Result};
use cairn_dump::{Contents, Dump, Scope};
use cairn_subscriber::sql::USER_SCHEMA;

use crate::database::Database;
use crate::roles::Globals;
use crate::{Link, refused, script, sequences};

/// How often the slot is created again, because the schema has changed around it.
const ATTEMPTS: usize = 20;

/// Recreates what a new database has.
const PUBLIC_SCHEMA: &str = "CREATE SCHEMA public AUTHORIZATION pg_database_owner;
    GRANT USAGE ON SCHEMA public TO PUBLIC; COMMENT ON SCHEMA public IS 'standard public schema'";

/// Returns the statements of a Cairn database's schema. Publications and subscriptions belong to one side.
pub(crate) fn dump_schema(database: &Database) -> Result<Vec<String>> {
    let (config, mut text) = (&database.endpoint.config, Vec::<u8>::new());
    Dump { config, contents: Contents::SchemaOnly, scope: Scope::Database, as_of: None, progress: &|_, _| Ok(()) }
        .to_writer(&mut text)?;
    let is_local = |sql: &str| tokens(sql).take(3).any(|(_, _, word)| matches!(word, "PUBLICATION" | "SUBSCRIPTION"));
    Ok(script::statements(text)?.into_iter().filter(|statement| !is_local(statement)).collect())
}

impl Link {
    /// Starts or continues the copy, and waits until it has caught up.
    pub fn start_copy(&mut self) -> Result<()> {
        let is_new = self.subscription()?.is_none();
        if is_new {
            if let Some(name) = self.target.relations_where("true")?.first() {
                let hint = "A copy starts as an empty database. After a switch, exchange --from and --to.";
                return Err(refused(format!("{} already has relation {name}", self.target), hint));
            }
            self.create_copy(false)?;
        }
        self.follow(is_new)
    }

    /// With `replaces`, the same transaction first drops the present copy.
    pub(crate) fn create_copy(&mut self, replaces: bool) -> Result<()> {
        self.check_replicable()?;
        self.establish(None, |link, slot| {
            let (globals, schema) = link.read_at_new_slot(slot)?;
            link.target.execute("BEGIN")?;
            if replaces {
                link.target.drop_subscription(link.kind.name())?;
                let drops = format!(
                    "SELECT format('DROP SCHEMA %I CASCADE;', nspname) FROM pg_namespace n WHERE {USER_SCHEMA}"
                );
                let drops = link.target.column(&drops, &[])?.join(" ");
                link.target.execute(&(drops + PUBLIC_SCHEMA))?;
            }
            let (failures, warnings) = link.load(&globals, &schema)?;
            warnings.iter().for_each(|warning| link.print(format!("warning: a setting is left out: {warning}")));
            link.require_none(&failures, "cannot create the schema", "Correct the problems above.")
        })
    }

    /// Creates the slot, and returns the definitions and sequences at its position.
    fn read_at_new_slot(&mut self, slot: &str) -> Result<(Globals, Vec<String>)> {
        // pgoutput's message M has a flag and a position before its prefix.
        let ddl = "SELECT 1 FROM pg_logical_slot_peek_binary_changes($1::text::name, NULL, NULL, 'proto_version', '1',
                'publication_names', $1::text, 'messages', 'true')
            WHERE get_byte(data, 0) = ascii('M') AND substr(data, 11, 9) = 'cairn.ddl'::bytea LIMIT 1";
        for _ in 0..ATTEMPTS {
            self.source.recreate_slot(slot)?;
            let read = self.read_globals().and_then(|globals| {
                let mut schema = dump_schema(&self.source)?;
                schema.push(sequences::positions(&mut self.source, true)?);
                Ok((globals, schema))
            });
            if self.source.column(ddl, &[slot])?.is_empty() {
                return read;
            }
        }
        Err(Error::new("40001", "cannot start the copy, because the source's schema keeps changing"))
    }
}
