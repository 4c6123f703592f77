//! All size limits of the system. Their relationships are checked at compile time.
//!
//! Code that accepts external input checks it against these limits before changing anything, so that no lower layer
//! receives a key, row or batch that it cannot handle.

/// One KiB in bytes.
pub const KIB: usize = 1 << 10;
/// One MiB in bytes.
pub const MIB: usize = 1 << 20;
/// One GiB in bytes.
pub const GIB: usize = 1 << 30;

/// Longest encoded key. PostgreSQL's B-tree allows about 2.7 KiB, and the sort key of a collated text takes several
/// times the text. SQL allows other keys a quarter of this: long keys slow every comparison and enlarge read sets.
pub const KEY_BYTES_MAX: usize = 32 * KIB;

/// Longest encoded row.
pub const ROW_BYTES_MAX: usize = 256 * MIB;

/// Maximum size of a log record, and therefore of one transaction's batch.
pub const LOG_RECORD_BYTES_MAX: usize = GIB;

/// Maximum size of one transaction's encoded batch: one log record minus the overhead of the intermediate layers.
pub const BATCH_BYTES_MAX: usize = LOG_RECORD_BYTES_MAX - BATCH_OVERHEAD_BYTES_MAX;

/// Maximum overhead that the layers between a transaction and the log add to a batch.
pub const BATCH_OVERHEAD_BYTES_MAX: usize = 4 * KIB;

/// Maximum encoding overhead of one key and row in a batch.
pub const OP_OVERHEAD_BYTES_MAX: usize = 64;

/// Maximum payload of one frame, limited by its 32-bit length.
pub const FRAME_PAYLOAD_BYTES_MAX: usize = u32::MAX as usize;

/// Longest name of a table, column or any other object, as in PostgreSQL (NAMEDATALEN - 1).
pub const NAME_BYTES_MAX: usize = 63;

/// Maximum number of columns in a table, as in PostgreSQL.
pub const COLUMNS_MAX: usize = 1_600;

/// Maximum number of columns in an index or primary key, as in PostgreSQL.
pub const KEY_COLUMNS_MAX: usize = 32;

/// Maximum overhead of one key column: the NULL tag and the terminator.
pub const KEY_COLUMN_OVERHEAD_BYTES: usize = 1 + 2;

// The largest row and its key fit into one batch, and so into one log record.
const _: () = assert!(KEY_BYTES_MAX + ROW_BYTES_MAX + OP_OVERHEAD_BYTES_MAX <= BATCH_BYTES_MAX);
const _: () = assert!(BATCH_BYTES_MAX + BATCH_OVERHEAD_BYTES_MAX <= LOG_RECORD_BYTES_MAX);
// A record fits into a frame together with a whole group of small ones before it.
const _: () = assert!(2 * LOG_RECORD_BYTES_MAX <= FRAME_PAYLOAD_BYTES_MAX);
// A key with the maximum number of columns has room for their values (numeric is the longest fixed one, 24 bytes).
const _: () = assert!(KEY_COLUMNS_MAX * (KEY_COLUMN_OVERHEAD_BYTES + 24) <= KEY_BYTES_MAX);
// Some formats store key lengths in 16 bits.
const _: () = assert!(KEY_BYTES_MAX <= u16::MAX as usize);
