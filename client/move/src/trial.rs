//! A trial, during which a live copy is paused and writable.
//!
//! The copy stores its checksums, sequences and a digest of its schema before the trial. Afterwards, the tables that
//! differ are copied again. If the schema differs, the whole copy is made again.

use std::collections::HashMap;

use cairn_client::Result;

use crate::copying::dump_schema;
use crate::database::{Database, Subscription};
use crate::switch::require_copied;
use crate::{Link, checksum, digest, fence, sequences};

/// Returns the stored values of one kind, by name.
fn baseline(copy: &mut Database, subscription: &Subscription, kind: &str) -> Result<HashMap<String, String>> {
    let query = "SELECT name, value FROM pg_subscriber.baseline WHERE id = $1 AND kind = $2";
    Ok(copy.rows(query, &[&subscription.oid, kind])?.into_iter().map(|[name, value]| (name, value)).collect())
}

pub(crate) fn is_running(copy: &mut Database, subscription: &Subscription) -> Result<bool> {
    Ok(!baseline(copy, subscription, "schema")?.is_empty())
}

impl Link {
    /// Pauses the copy and makes it writable.
    pub fn begin_trial(&mut self) -> Result<()> {
        let subscription = self.require_subscription()?;
        if !is_running(&mut self.target, &subscription)? {
            require_copied(&mut self.target, self.kind)?;
            self.target.execute(&format!("ALTER SUBSCRIPTION {} DISABLE", self.kind.name()))?;
            let mut rows: Vec<_> = self.checksums()?.into_iter().map(|(name, sum)| ("table", name, sum)).collect();
            rows.push(("schema", String::new(), self.schema_digest()?));
            rows.push(("sequences", String::new(), sequences::positions(&mut self.target, false)?));
            self.target.execute("BEGIN")?;
            for (kind, name, value) in rows {
                let insert = "INSERT INTO pg_subscriber.baseline VALUES ($1, $2, $3, $4)";
                self.target.column(insert, &[&subscription.oid, kind, &name, &value])?;
            }
            self.target.execute("COMMIT")?;
        }
        fence::lift(&mut self.target)?;
        self.print(format!("{} is paused and accepts writes. --resume discards them.", self.target));
        Ok(())
    }

    /// Discards the changes of the trial, and follows the source again.
    pub fn end_trial(&mut self) -> Result<()> {
        // An interrupted rebuild may have dropped the slot.
        let subscription = self.subscription()?.map_or_else(|| self.require_subscription(), Ok)?;
        let schema = baseline(&mut self.target, &subscription, "schema")?.remove("");
        fence::raise(&mut self.target)?;
        let mut changed = Vec::new();
        if let Some(schema) = schema {
            if schema != self.schema_digest()? {
                self.print("The trial has changed the schema, so everything is copied again.");
                self.create_copy(true)?;
                return self.follow(true);
            }
            let before = baseline(&mut self.target, &subscription, "table")?;
            changed = self.checksums()?;
            changed.retain(|(name, sum)| before.get(name) != Some(sum));
        }
        self.require_subscription()?;
        let sequences = baseline(&mut self.target, &subscription, "sequences")?.remove("").unwrap_or_default();
        self.target.execute(&format!("BEGIN; {sequences}"))?;
        self.target.column("DELETE FROM pg_subscriber.baseline WHERE id = $1", &[&subscription.oid])?;
        self.copy_again(&subscription, changed.iter().map(|(table, _)| table.as_str()))?;
        self.follow(!changed.is_empty())
    }

    fn schema_digest(&self) -> Result<String> {
        Ok(digest(&dump_schema(&self.target)?.join("\n")))
    }

    fn checksums(&mut self) -> Result<Vec<(String, String)>> {
        let (tables, bar) = (checksum::tables(&mut self.target)?, (self.console.progress_bar)("computing checksums"));
        checksum::take_snapshot(&mut self.target)?;
        checksum::lock(&mut self.target, &tables)?;
        let sums = checksum::compute(&mut self.target, &tables, &*bar)?;
        Ok(tables.into_iter().map(|[name, _]| name).zip(sums).collect())
    }
}
