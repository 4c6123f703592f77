//! The positions of sequences, which logical replication does not carry.

use cairn_client::{Result, quote_literal};

use crate::database::{Database, relations};

const SEQUENCES_PER_QUERY: usize = 100;

/// Returns statements that give other sequences the positions of these. With `reserved`, the positions include the
/// values that Cairn can still return without sending a new reservation.
pub(crate) fn positions(database: &mut Database, reserved: bool) -> Result<String> {
    let all = format!(
        "SELECT c.name, seqincrement, seqmin, seqmax FROM {} JOIN pg_sequence ON seqrelid = c.oid",
        relations()
    );
    let read = |[name, step, min, max]: &[String; 4]| {
        let (ahead, literal) = (if reserved { "log_cnt" } else { "0" }, quote_literal(name));
        format!(
            "SELECT format('SELECT pg_catalog.setval(%L, %L, %L);', {literal}::text,
                least(greatest(last_value + {ahead}::numeric * ({step}), {min}), {max}), is_called OR {ahead} > 0)
            FROM {name};"
        )
    };
    let mut statements = String::new();
    for sequences in database.rows::<4>(&all, &[])?.chunks(SEQUENCES_PER_QUERY) {
        statements.extend(database.column(&sequences.iter().map(read).collect::<String>(), &[])?);
    }
    Ok(statements)
}
