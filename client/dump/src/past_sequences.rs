//! Sequence values for a dump of the past. Sequences have no history, so each gets its present value, or the furthest
//! value of its owning column if the sequence has been dropped or restarted since.

use cairn_client::{Connection, Result, Row, quote_literal};

use crate::rules::expand;
use crate::schema::select;

/// Each sequence with its range and direction, and the integer column that owns it.
const SEQUENCES: &str = "SELECT c.oid, c.name, s.seqmin, s.seqmax, s.seqincrement, t.name, quote_ident(a.attname)
    FROM RELATIONS c JOIN pg_sequence s ON s.seqrelid = c.oid
    LEFT JOIN pg_depend d ON d.classid = 1259 AND d.objid = c.oid AND d.refclassid = 1259 AND d.deptype IN ('a', 'i')
    LEFT JOIN pg_attribute a ON a.attrelid = d.refobjid AND a.attnum = d.refobjsubid AND a.atttypid IN (20, 21, 23)
    LEFT JOIN RELATIONS t ON t.oid = a.attrelid ORDER BY 2";

/// Returns the `setval` statements. `past` is in the transaction of the dump.
pub(crate) fn values(past: &mut Connection, present: &mut Connection) -> Result<String> {
    let existing = select(present, &expand("SELECT c.oid, c.name FROM RELATIONS c WHERE relkind = 'S'"))?;
    let mut sql = String::new();
    for sequence in select(past, &expand(SEQUENCES))? {
        let [min, max, increment] = [2, 3, 4].map(|column| number(&sequence, column).unwrap_or(0));
        // Each candidate is a value, and whether it has been used.
        let mut candidates = Vec::new();
        if let Some(name) = existing.iter().find(|row| row.text(0) == sequence.text(0)).and_then(|row| row.text(1)) {
            let state = select(present, &format!("SELECT last_value, is_called FROM {name}"))?;
            candidates.extend(state.iter().filter_map(|row| Some((number(row, 0)?, row.text(1) == Some("t")))));
        }
        if let Some((table, column)) = sequence.text(5).zip(sequence.text(6)) {
            let furthest = if increment > 0 { "max" } else { "min" };
            let used = select(past, &format!("SELECT {furthest}({column}) FROM {table}"))?;
            candidates.extend(used.iter().filter_map(|row| Some((number(row, 0)?, true))));
        }
        let in_range = candidates.into_iter().filter(|(value, _)| (min..=max).contains(value));
        if let Some((value, is_called)) =
            in_range.max_by_key(|(value, is_called)| (value * increment.signum(), *is_called))
        {
            let name = quote_literal(sequence.text(1).unwrap_or_default());
            sql += &format!("SELECT pg_catalog.setval({name}, {value}, {is_called});\n");
        }
    }
    Ok(sql)
}

fn number(row: &Row, column: usize) -> Option<i128> {
    row.text(column)?.parse().ok()
}
