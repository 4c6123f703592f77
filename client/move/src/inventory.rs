//! What logical replication cannot carry, and schema changes during a move.

use std::collections::BTreeSet;

use cairn_client::Result;
use cairn_subscriber::sql::USER_SCHEMA;

use crate::database::{Database, relations};
use crate::definitions::{self, Definitions};
use crate::{Kind, Link, apply_role, fence, owner_query, push, refused, search_path};

const LACKS_IDENTITY: &str = "c.relkind = 'r' AND c.relreplident <> 'f' AND NOT EXISTS (SELECT FROM pg_index i
    WHERE i.indrelid = c.oid AND i.indimmediate
        AND (c.relreplident = 'd' AND i.indisprimary OR c.relreplident = 'i' AND i.indisreplident))";

/// The generated columns `a` of the index that identifies the rows of table `c`.
const GENERATED_IN_IDENTITY: &str = "SELECT FROM pg_index i JOIN pg_attribute a ON a.attrelid = i.indrelid
    AND a.attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1]) AND a.attgenerated <> ''
    WHERE i.indrelid = c.oid AND CASE c.relreplident WHEN 'i' THEN i.indisreplident ELSE i.indisprimary END";

/// Describes the objects of a database, in terms on which PostgreSQL and Cairn agree.
pub(crate) fn objects(database: &mut Database) -> Result<BTreeSet<String>> {
    let (relations, fence) = (relations(), fence::NAME);
    let queries = format!(
        "SELECT CASE c.relkind WHEN 'r' THEN 'table ' WHEN 'S' THEN 'sequence ' ELSE 'relation ' END || c.name
            FROM {relations};
        SELECT format('column %s.%I %s', c.name, attname, format_type(atttypid, atttypmod)) FROM {relations}
            JOIN pg_attribute ON attrelid = c.oid WHERE c.relkind = 'r' AND attnum > 0 AND NOT attisdropped;
        SELECT format('NOT NULL on %s.%I', c.name, attname) FROM {relations}
            JOIN pg_attribute ON attrelid = c.oid WHERE c.relkind = 'r' AND attnum > 0 AND attnotnull;
        SELECT format('default of %s.%I', c.name, attname) FROM {relations}
            JOIN pg_attribute ON attrelid = c.oid WHERE atthasdef;
        SELECT format('constraint %I on %s', conname, c.name) FROM {relations}
            JOIN pg_constraint ON conrelid = c.oid WHERE contype <> 'n' AND conparentid = 0;
        SELECT format('trigger %I on %s', tgname, c.name) FROM {relations}
            JOIN pg_trigger ON tgrelid = c.oid WHERE NOT tgisinternal AND tgname <> '{fence}';
        SELECT format('policy %I on %s', polname, c.name) FROM {relations} JOIN pg_policy ON polrelid = c.oid;
        SELECT format('value %L of type %s', enumlabel, enumtypid::regtype) FROM pg_enum;
        SELECT format('routine %s with a body of hash %s', p.oid::regprocedure, left(md5(prosrc), 8)) FROM pg_proc p
            JOIN pg_namespace n ON n.oid = pronamespace WHERE {USER_SCHEMA} AND n.nspname <> '{fence}'
            AND p.oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 1255 AND deptype IN ('e', 'i'))"
    );
    Ok(database.column(&queries, &[])?.into_iter().collect())
}

/// Returns whether the target needs an object in order to store the source's data.
pub(crate) fn holds_data(object: &str) -> bool {
    ["table ", "sequence ", "column ", "value "].iter().any(|kind| object.starts_with(kind))
}

impl Link {
    /// Lists the source's data that would not reach the target.
    pub(crate) fn unreplicable(&mut self) -> Result<Vec<String>> {
        let (source, mut problems) = (&mut self.source, Vec::new());
        if !source.column("SELECT oid FROM pg_largeobject_metadata LIMIT 1", &[])?.is_empty() {
            problems.push("large objects are not replicated: store them in bytea columns".to_owned());
        }
        for table in source.relations_where("c.relkind = 'r' AND c.relpersistence = 'u'")? {
            problems.push(format!("unlogged table {table} is not replicated: run ALTER TABLE {table} SET LOGGED"));
        }
        for table in if self.kind == Kind::Move { source.relations_where(LACKS_IDENTITY)? } else { Vec::new() } {
            problems.push(format!(
                "table {table} has no replica identity, so its updates and deletes would fail once it is published: \
                 add a primary key, or run ALTER TABLE {table} REPLICA IDENTITY FULL"
            ));
        }
        let triggers = format!(
            "SELECT quote_ident(tgname), c.name FROM {} JOIN pg_trigger ON tgrelid = c.oid
            WHERE tgenabled IN ('A', 'R') AND NOT tgisinternal ORDER BY 2, 1",
            relations()
        );
        // A live copy fires no triggers.
        for [trigger, table] in if self.kind == Kind::Move { source.rows(&triggers, &[])? } else { Vec::new() } {
            problems.push(format!(
                "trigger {trigger} on {table} would fire on the following side, and make its rows differ: run ALTER \
                 TABLE {table} ENABLE TRIGGER {trigger}, or disable it"
            ));
        }
        // Cairn sends the whole row of such a table.
        let partial_key =
            format!("c.relkind = 'r' AND c.relreplident IN ('d', 'i') AND EXISTS ({GENERATED_IN_IDENTITY})");
        for table in if source.is_cairn { Vec::new() } else { source.relations_where(&partial_key)? } {
            problems.push(format!(
                "the key of table {table} has a generated column, so its changes would not identify a row: run ALTER \
                 TABLE {table} REPLICA IDENTITY USING INDEX with another unique index, or REPLICA IDENTITY FULL"
            ));
        }
        let virtual_column = "c.relkind = 'r' AND c.relreplident = 'f'
            AND EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attgenerated = 'v' AND NOT attisdropped)";
        for table in if source.is_cairn { Vec::new() } else { source.relations_where(virtual_column)? } {
            problems.push(format!(
                "table {table} has a virtual column and REPLICA IDENTITY FULL, so its updates and deletes would fail \
                 once it is published: add a primary key, and run ALTER TABLE {table} REPLICA IDENTITY DEFAULT"
            ));
        }
        Ok(problems)
    }

    /// Fails if the source could not apply the target's changes after a switch.
    pub(crate) fn check_way_back(&mut self) -> Result<()> {
        let mut problems = self.code_problems()?;
        // Cairn's own worker finds a row by all its columns.
        if !self.source.is_cairn && !self.pushes_back {
            for table in
                self.source.relations_where(&format!("c.relkind = 'r' AND EXISTS ({GENERATED_IN_IDENTITY})"))?
            {
                problems.push(format!(
                    "the key of table {table} has a generated column, so PostgreSQL could not apply its updates: run \
                     ALTER TABLE {table} REPLICA IDENTITY USING INDEX on both sides, with another unique index"
                ));
            }
        }
        self.require_way_back(&problems)
    }

    /// Describes the code of the source's tables that would fail, or gain privileges, on the way back.
    pub(crate) fn code_problems(&mut self) -> Result<Vec<String>> {
        if self.source.is_cairn {
            return Ok(Vec::new());
        }
        let source = &mut self.source;
        let privileges = if self.pushes_back { push::problems(source)? } else { apply_role::problems(source)? };
        Ok([privileges, search_path::problems(source)?].concat())
    }

    pub(crate) fn require_way_back(&self, problems: &[String]) -> Result<()> {
        self.require_none(problems, "there would be no way back", "Correct the problems above, or add --no-way-back.")
    }

    pub(crate) fn check_replicable(&mut self) -> Result<()> {
        let problems = self.unreplicable()?;
        self.require_none(&problems, "the source cannot be replicated", "Correct the problems above.")
    }

    /// Prints the problems, and fails if there are any.
    pub(crate) fn require_none(&self, problems: &[String], message: &str, hint: &str) -> Result<()> {
        problems.iter().for_each(|problem| self.print(format!("problem: {problem}")));
        if problems.is_empty() { Ok(()) } else { Err(refused(message, hint)) }
    }

    /// Returns the source's objects that the target lacks.
    pub(crate) fn missing_objects(&mut self) -> Result<BTreeSet<String>> {
        Ok(&objects(&mut self.source)? - &objects(&mut self.target)?)
    }

    /// Reads the source's definitions if the target keeps a baseline of them.
    pub(crate) fn source_definitions(&mut self) -> Result<Option<Definitions>> {
        (self.kind == Kind::Move && self.target.is_cairn).then(|| definitions::read(&mut self.source)).transpose()
    }

    /// Stores which objects a move has left out, so that they do not count as schema changes, and the definitions.
    pub(crate) fn record_baseline(&mut self, source: Option<Definitions>) -> Result<()> {
        if let Some(source) = source
            && let Some(subscription) = self.subscription()?
        {
            self.record_definitions(&subscription.oid, &source)?;
            let insert = "INSERT INTO pg_subscriber.baseline VALUES ($1, 'omitted', $2, '')";
            for object in self.missing_objects()?.iter().filter(|object| !holds_data(object)) {
                self.target.column(insert, &[&subscription.oid, object])?;
            }
        }
        Ok(())
    }

    /// Lists the replication that the source takes part in, and that does not move with it.
    pub(crate) fn warn_of_other_replication(&mut self) -> Result<()> {
        let query = "SELECT format('publication %I is not moved: create it in Cairn after the switch', pubname)
                FROM pg_publication WHERE pubname <> $1
            UNION ALL SELECT format('the consumer of replication slot %I stays on PostgreSQL, where changes end with the \
                    way back: point it at Cairn before --finish', slot_name)
                FROM pg_replication_slots
                WHERE slot_name <> $1 AND NOT temporary AND coalesce(database = current_database(), true)
            UNION ALL SELECT format('subscription %I is not moved: disable it before the switch, and create it in Cairn',
                    subname)
                FROM pg_subscription JOIN pg_database d ON d.oid = subdbid
                WHERE datname = current_database() AND subname <> 'cairn_move'";
        let own = self.slot()?;
        self.source.column(query, &[&own])?.iter().for_each(|warning| self.print(format!("warning: {warning}")));
        Ok(())
    }

    /// Fails if the source's schema has changed during a move. Only what holds data can block the way back. With
    /// `records`, changes that both sides have made become the new baseline.
    pub(crate) fn check_same_schema(&mut self, records: bool) -> Result<()> {
        if self.kind == Kind::Copy {
            return Ok(());
        }
        let (mut missing, oid) = (self.missing_objects()?, self.require_subscription()?.oid);
        if self.target.is_cairn {
            let query = "SELECT name FROM pg_subscriber.baseline WHERE id = $1 AND kind IN ('omitted', 'delayed')";
            for omitted in self.target.column(query, &[&oid])? {
                missing.remove(&omitted);
            }
        } else {
            missing.retain(|object| holds_data(object));
        }
        let problems: Vec<_> = missing.iter().map(|object| format!("{} lacks {object}", self.target)).collect();
        self.require_no_change(&problems)?;
        self.check_same_definitions(records)
    }

    /// Like [`Self::check_same_schema`], but reads the target's schema only if the source differs from its baseline.
    pub(crate) fn check_same_definitions(&mut self, records: bool) -> Result<()> {
        let Some(source) = self.source_definitions()? else { return Ok(()) };
        let oid = self.require_subscription()?.oid;
        let Some(problems) = self.unrepeated_changes(&oid, &source)? else { return Ok(()) };
        self.require_no_change(&problems)?;
        if records { self.record_definitions(&oid, &source) } else { Ok(()) }
    }

    fn require_no_change(&self, problems: &[String]) -> Result<()> {
        let setting = if self.target.is_cairn { "cairn.read_only" } else { "default_transaction_read_only" };
        let hint =
            format!("Make the same change on {} after SET {setting} = off, and repeat the command.", self.target);
        self.require_none(problems, &format!("the schema of {} has changed", self.source), &hint)
    }

    /// Returns the source's tables that a move does not replicate yet.
    pub(crate) fn unsubscribed_tables(&mut self) -> Result<Vec<String>> {
        let subscription = self.require_subscription()?;
        let subscribed = match self.is_pushed() {
            true => "true".to_owned(),
            false => format!("c.oid IN (SELECT srrelid FROM pg_subscription_rel WHERE srsubid = {})", subscription.oid),
        };
        let subscribed = BTreeSet::from_iter(self.target.relations_where(&subscribed)?);
        let published = "SELECT format('%I.%I', schemaname, tablename) FROM pg_publication_tables WHERE pubname = $1";
        let published = BTreeSet::from_iter(self.source.column(published, &[&subscription.slot])?);
        Ok(self.source.tables()?.into_iter().filter(|it| !subscribed.contains(it) || !published.contains(it)).collect())
    }

    /// Adds the tables that both sides have gained to a move.
    pub(crate) fn subscribe_new_tables(&mut self) -> Result<()> {
        let tables = if self.kind == Kind::Move { self.unsubscribed_tables()? } else { Vec::new() };
        if tables.is_empty() {
            return Ok(());
        } else if self.is_pushed() {
            return self.push_new_tables(&tables);
        }
        let refresh = format!("ALTER SUBSCRIPTION {} REFRESH PUBLICATION", self.kind.name());
        // The first refresh forgets a table that was dropped and created again, so that the second one copies it.
        self.target.execute(&refresh)?;
        for table in self.unsubscribed_tables()? {
            if owner_query::has_rows(&mut self.target, &table)? {
                return Err(refused(format!("new table {table} already has rows on {}", self.target), "Empty it."));
            }
        }
        self.publish()?;
        self.target.execute("BEGIN")?;
        self.delay_constraints()?;
        self.target.execute("COMMIT")?;
        self.target.execute(&refresh)
    }

    pub(crate) fn check_all_subscribed(&mut self) -> Result<()> {
        if self.kind == Kind::Move
            && let Some(table) = self.unsubscribed_tables()?.pop()
        {
            return Err(refused(format!("table {table} was created during the switch"), "Repeat the command."));
        }
        Ok(())
    }
}
