//! Inverted indexes: GIN, and GiST on trigrams, `hstore` or `tsvector`.
//!
//! A row has one entry for each token of each indexed value (see [`cairn_sql_types::inverted`]). An entry is an
//! ordinary key with an empty value, protected by the row's lock, so the WAL, replication and recovery treat it like
//! any other:
//!
//! ```text
//!   position of the index column (1 byte)   token (8 bytes)   primary key
//! ```
//! The entries of one token form a *posting list* in primary key order. `entries` maintains the lists, `search` matches
//! conditions to indexes at plan time, and `postings` combines the lists during execution.
//!
//! A search returns a superset of the matching rows. The caller reads each row and rechecks all conditions.

mod entries;
mod postings;
mod search;
mod token_range;

pub(crate) use entries::InvertedIndex;
pub(crate) use postings::Postings;
pub(crate) use search::{Search, find_search};
