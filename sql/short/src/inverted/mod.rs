//! Inverted indexes, which implement GIN, GiST, SP-GiST, BRIN and the vector indexes.
//!
//! A row has one entry for each token of each indexed value. An entry is an ordinary key with an empty value, protected
//! by the row's lock, so the WAL, replication and recovery treat it like any other:
//!
//! ```text
//!   position of the index column (1 byte)   token   primary key
//! ```
//! The entries of one token form a *posting list* in primary key order. Ranges, shapes and ordered values have one
//! token, and a condition on them selects a *region* of tokens. A search returns a superset of the matching rows, which
//! are rechecked unless their tokens prove the match.
//!
//! | Modules | Job |
//! |---|---|
//! | `tokens`, `ordered`, `ranges`, `geometry`, `entries` | compute tokens and maintain entries |
//! | `keys`, `search` | match conditions to indexes at plan time |
//! | `operators`, `regex` | convert an operand to the tokens and regions that it requires |
//! | `region`, `postings`, `scan` | read and combine the entries, and fetch the rows |
//! | `nearest`, `vector` | return rows by distance; the entries of vector indexes |

mod entries;
mod geometry;
mod keys;
mod nearest;
mod operators;
mod ordered;
mod postings;
mod ranges;
mod regex;
mod region;
mod scan;
mod search;
mod tokens;
mod vector;

pub(crate) use entries::InvertedIndex;
pub(crate) use nearest::{NearestPlan, NearestScan, find_nearest};
pub(crate) use region::{Reading, Region, RegionScan};
pub(crate) use scan::{InvertedPlan, InvertedScan};
pub(crate) use search::{Search, find_search};
pub(crate) use tokens::{append_token, split_token};
pub(crate) use vector::build::VectorBuild;
