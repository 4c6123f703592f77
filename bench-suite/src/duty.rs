//! Write skew workload with pairs of doctors on call (Cahill, Röhm, Fekete, "Serializable Isolation for Snapshot
//! Databases", SIGMOD 2008).
//!
//! A doctor goes off duty if both are on duty, and otherwise goes on duty. Each transaction alone leaves one doctor on
//! duty, but two concurrent transactions below SERIALIZABLE can leave none.

/// Number of pairs. It is small so that transactions conflict.
pub const PAIRS: u32 = 16;

/// Counts the doctors of a pair who are on duty. All SQL subjects use this query and those of [`Change`].
pub const ON_DUTY: &str = "SELECT sum(on_duty) FROM duty WHERE pair = $1";

/// Counts anomalies: those that transactions recorded, plus the pairs that currently have no doctor on duty.
pub const SKEWS: &str = "select cast((select sum(seen) from duty) as bigint) \
    + (select count(*) from (select pair from duty group by pair having sum(on_duty) = 0) as uncovered)";

/// Returns the statements that create the table with all doctors on duty.
pub fn tables() -> [String; 2] {
    let rows: Vec<String> =
        (1..=PAIRS).flat_map(|pair| (0..2).map(move |side| format!("({pair}, {side}, 1, 0)"))).collect();
    [
        "create table duty (pair int, side int, on_duty int not null, seen bigint not null, primary key (pair, side))"
            .to_owned(),
        format!("insert into duty values {}", rows.join(", ")),
    ]
}

/// The update that a transaction makes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// The doctor goes off duty.
    GoOff,
    /// The doctor goes on duty.
    ComeOn,
    /// The doctor goes on duty and records that the pair had no doctor on duty.
    ComeOnAlone,
}

impl Change {
    /// Returns the name of the prepared statement.
    pub const fn name(self) -> &'static str {
        match self {
            Self::GoOff => "go off",
            Self::ComeOn => "come on",
            Self::ComeOnAlone => "come on alone",
        }
    }

    /// Returns the statement. Its parameters are the pair and the side.
    pub const fn sql(self) -> &'static str {
        match self {
            Self::GoOff => "UPDATE duty SET on_duty = 0 WHERE pair = $1 AND side = $2",
            Self::ComeOn => "UPDATE duty SET on_duty = 1 WHERE pair = $1 AND side = $2",
            Self::ComeOnAlone => "UPDATE duty SET on_duty = 1, seen = seen + 1 WHERE pair = $1 AND side = $2",
        }
    }

    /// Chooses the update from the number of doctors on duty.
    pub fn decide(on_duty: i64) -> Self {
        match on_duty {
            2.. => Self::GoOff,
            1 => Self::ComeOn,
            _ => Self::ComeOnAlone,
        }
    }
}
