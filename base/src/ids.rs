//! Identifiers and timestamps. They are newtypes, so that a log index cannot be passed as a timestamp.

use std::fmt;

/// Identifies a storage engine. The code is part of every [`SpaceId`]. It is chosen when the engine is registered and
/// must never change, because it is stored on disk.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub struct EngineCode(pub u8);

/// One ordered key -> row map inside an engine: a table's primary index or one secondary index.
///
/// ```text
///  31      24 23                     0
/// +----------+------------------------+
/// |  engine  |   number in engine     |
/// +----------+------------------------+
/// ```
/// The engine code is the top byte, so routing a read to its engine needs a shift and no lookup.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SpaceId(pub u32);

impl SpaceId {
    /// Largest space number inside one engine.
    pub const NUMBER_MAX: u32 = (1 << 24) - 1;

    /// Builds the id of space `number` in `engine`. Panics if `number` exceeds [`Self::NUMBER_MAX`], which the catalog
    /// checks first.
    pub const fn new(engine: EngineCode, number: u32) -> Self {
        assert!(number <= Self::NUMBER_MAX);
        Self(((engine.0 as u32) << 24) | number)
    }

    /// Returns the engine that stores this space.
    pub const fn engine(self) -> EngineCode {
        EngineCode((self.0 >> 24) as u8)
    }

    /// Returns the number of this space within its engine.
    pub const fn number(self) -> u32 {
        self.0 & Self::NUMBER_MAX
    }
}

impl fmt::Debug for SpaceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "space {}.{}", self.engine().0, self.number())
    }
}

/// Hybrid logical timestamp of a commit: microseconds of wall time since 1970 in the upper 52 bits, a counter in the
/// lower 12. Strictly rising per shard. See Kulkarni et al., "Logical Physical Clocks", 2014.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// Bits of the logical counter.
    pub const COUNTER_BITS: u32 = 12;
    /// Lower than every commit timestamp.
    pub const ZERO: Self = Self(0);
    /// Higher than every commit timestamp: a read at `MAX` sees the newest versions.
    pub const MAX: Self = Self(u64::MAX);

    /// Returns the smallest timestamp at this wall-clock time.
    pub const fn from_micros(micros: u64) -> Self {
        Self(micros << Self::COUNTER_BITS)
    }

    /// Returns the wall-clock part, in microseconds since 1970.
    pub const fn micros(self) -> u64 {
        self.0 >> Self::COUNTER_BITS
    }

    /// Returns the next higher timestamp.
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }

    /// Returns the next timestamp to assign: the wall-clock time if it has advanced, and otherwise this timestamp plus
    /// one.
    pub fn advance(self, wall_micros: u64) -> Self {
        self.next().max(Self::from_micros(wall_micros))
    }
}

/// The position of a record in one instance's WAL. Replicas store the same Raft entries at different positions.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default)]
pub struct LogPlace(pub u64);

/// The WAL numbers its records with [`LogIndex`], because the two are equal without replication.
impl From<LogIndex> for LogPlace {
    fn from(index: LogIndex) -> Self {
        Self(index.0)
    }
}

impl From<LogPlace> for LogIndex {
    fn from(place: LogPlace) -> Self {
        Self(place.0)
    }
}

/// The position of a batch in its shard's commit log, which is the same on every replica. Zero means none. Without
/// replication it is also the record's WAL position.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default)]
pub struct LogIndex(pub u64);

impl LogIndex {
    /// Before the first record.
    pub const ZERO: Self = Self(0);

    /// After every record.
    pub const MAX: Self = Self(u64::MAX);

    /// Returns the next index.
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}
