//! The room that a move needs: memory in Cairn, and disk for the WAL that PostgreSQL retains.

use std::collections::HashSet;

use cairn_client::{Error, Result};

use crate::Link;
use crate::database::{Database, relations};

pub(crate) const OUT_OF_MEMORY: &str = "53200";
/// The `max_retained_wal` of a new move. It equals Cairn's default `max_slot_wal_keep_size`.
pub(crate) const RETAINED_WAL_MAX: &str = "10GB";

/// Returns the error for a target whose memtx is full.
pub(crate) fn out_of_memory(target: &Database, cause: &str) -> Error {
    let hint = "Raise instance.memtx.memory and repeat the command, or use --abort and start again with vinyl tables. The \
        source retains WAL until then.";
    Error::new(OUT_OF_MEMORY, format!("the tables do not fit into the memory of {target}: {cause}")).with_hint(hint)
}

/// Fails if memtx takes no more writes. The subscription cannot store its own error then.
pub(crate) fn require_room(target: &mut Database) -> Result<()> {
    if !target.is_cairn {
        return Ok(());
    }
    let probe = target.execute("BEGIN; INSERT INTO pg_subscriber.baseline VALUES (0, 'probe', '', ''); ROLLBACK");
    target.connection.rollback();
    probe.map_err(|error| if error.code() == OUT_OF_MEMORY { out_of_memory(target, error.message()) } else { error })
}

fn megabytes(bytes: f64) -> String {
    format!("{:.0} MB", bytes / f64::from(1 << 20))
}

impl Link {
    /// Compares the source's tables with the free memory of memtx. The target must have its schema.
    pub(crate) fn memory_problem(&mut self) -> Result<Option<String>> {
        let free =
            "SELECT l.value - u.value FROM cairn_metric l, cairn_metric u WHERE l.name = 'cairn_memtx_limit_bytes'
            AND u.name = 'cairn_engine_memory_bytes' AND u.labels ->> 'engine' = 'memtx'";
        let Ok(free) = self.target.value(free, &[])?.parse::<f64>() else { return Ok(None) };
        // Other replica sets have their own limits.
        let in_memtx = "SELECT format('%I.%I', schemaname, tablename) FROM cairn_table
            WHERE engine = 'memtx' AND cardinality(replicasets) = 0";
        let in_memtx: HashSet<String> = self.target.column(in_memtx, &[])?.into_iter().collect();
        // The files of a bloated table are larger than its rows, so the statistics count if there are any.
        let sizes = format!(
            "SELECT c.name, least(pg_table_size(c.oid), pg_table_size(c.oid) - pg_relation_size(c.oid)
                + greatest(c.reltuples, pg_stat_get_live_tuples(c.oid)) * widths.sum), pg_total_relation_size(c.oid)
            FROM {} LEFT JOIN (SELECT format('%I.%I', schemaname, tablename) AS name, sum(avg_width) FROM pg_stats
                WHERE NOT inherited GROUP BY 1) widths USING (name) WHERE c.relkind = 'r'",
            relations()
        );
        let (mut rows, mut files) = (0.0, 0.0);
        for [_, row_bytes, file_bytes] in
            self.source.rows::<3>(&sizes, &[])?.iter().filter(|[name, ..]| in_memtx.contains(name))
        {
            rows += row_bytes.parse().unwrap_or(0.0);
            files += file_bytes.parse().unwrap_or(0.0);
        }
        let describe = |what: &str, bytes: f64| {
            format!(
                "{what} take about {}, and memtx has {} free: raise instance.memtx.memory, or keep the tables on disk \
                 with ALTER DATABASE {} SET default_table_access_method = vinyl in Cairn",
                megabytes(bytes),
                megabytes(free),
                self.target.name
            )
        };
        if rows <= free && files > free {
            self.print(format!("warning: {}", describe("the tables and their indexes", files)));
        }
        Ok((rows > free).then(|| describe("the rows", rows)))
    }

    pub(crate) fn warn_of_unlimited_wal(&mut self) -> Result<()> {
        if self.source.value("SHOW max_slot_wal_keep_size", &[])? == "-1" {
            self.print("warning: PostgreSQL retains WAL without limit while Cairn is down: set max_slot_wal_keep_size");
        }
        Ok(())
    }

    /// Reports the WAL that the source keeps for the move, and its limits.
    pub(crate) fn print_retained_wal(&mut self) -> Result<()> {
        let query =
            "SELECT pg_size_pretty(pg_current_wal_lsn() - restart_lsn), current_setting('max_slot_wal_keep_size')
            FROM pg_replication_slots WHERE slot_name = $1";
        let option =
            "SELECT coalesce(options::jsonb ->> 'max_retained_wal', '-1') FROM cairn_subscription WHERE name = $1";
        let (slot, own_limit) = (self.slot()?, self.target.value(option, &[self.kind.name()])?);
        for [retained, limit] in self.source.rows(query, &[&slot])? {
            if retained.is_empty() {
                let message = format!("{} has discarded WAL that the move needs", self.source);
                return Err(crate::refused(message, "Use --abort, and start again with an empty database."));
            }
            self.print(format!(
                "{} retains {retained} of WAL for the move (max_slot_wal_keep_size = {limit}, max_retained_wal = \
                 {own_limit}).",
                self.source
            ));
        }
        Ok(())
    }
}
