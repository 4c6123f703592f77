//! # cairn-sql-binder: from text to the typed tree
//!
//! PostgreSQL's behaviour is the specification: which statement a text is, what its names mean, which overload an operator is, which
//! coercions happen silently, and how every refusal reads, down to SQLSTATE and position.
//!
//! ```text
//! lift("select b from t where a = 17")   -> "select b from t where a = $1", kinds "4"      one scan, for the plan cache
//!
//! parse(text)                            -> [ParsedStatement]                              syntax only; knows no catalog
//!
//! Binder::new(catalog, settings, eval, parameters).bind(&parsed)
//!                                        -> Bound { statement: tree::Statement,            what to do
//!                                                   params, columns, tables, flags, notices }
//! ```
//!
//! **Promises**
//! - The tree is complete: both back ends execute it without asking what something means. Every expression has a type, every operator and function
//!   is a kernel of `cairn-sql-types`, every implicit coercion stands in the tree, every relation has its own identity, so no name can be captured.
//! - Nothing is ignored: a clause is in the tree, changes nothing by definition (a comment says why), or is refused with 0A000 and its name.
//! - No text panics, hangs or overflows the stack: recursion is limited by measured stack ([`parse()`] and bind use at most 1 MiB, so a
//!   thread needs 2), height of left-deep trees by a count. Both answer 54001.
//! - Binding does not run anything: it reads literals and folds immutable calls on constants, and a fold that fails leaves the call where it
//!   stands, so that its error appears only if the call is reached.
//!
//! **Model.** Three layers in this crate, each in its folder: `syntax` (tokens, keywords, syntax trees), `parse` (recursive descent), `bind` (names, types,
//! rules). [`tree`], [`ddl`] and [`utility`] are the contract with the session and the back ends. Columns that a subquery takes from outside
//! are listed in [`tree::Subquery::outer`]; in a subquery behind the grouping stage these are columns of FROM that are also group keys.
//!
//! **Types of parameters.** A parameter may be declared, inferred from its use, or a literal that [`lift()`] took out of the text. A lifted
//! literal keeps its own type, so that overloads resolve as if it still stood there; a lifted string resolves as an unknown literal does.
//!
//! **Missing on purpose.** Functions that are no queries, privileges on columns, and what `docs/differences.md` lists. View texts are bound again at use,
//! with what their names meant when they were written.

mod bind;
mod compat;
mod core_calls;
pub mod ddl;
mod deparse;
mod dependencies;
mod implies;
mod key_query;
mod labels;
mod lock_query;
pub mod merge;
pub mod partial_aggregate;
mod planned;
pub mod quantified;
pub mod remote;
pub mod run_as;
mod settings;
pub mod stages;
pub mod tree;
mod triggered;
pub mod utility;
mod variables;
mod walk;
mod writes;

pub use bind::access::relation_kind;
pub use bind::{Binder, rules_of};
pub use compat::*;
pub use core_calls::SplitCalls;
pub use dependencies::{relations_named, view_text};
pub use implies::implies;
pub use key_query::{KeyQuery, ROW_ID_TYPE};
pub use lock_query::{LockQuery, NamedLock};
pub use planned::plan_constants;
pub use settings::{BindSettings, Bound, Flags, RemoteTier, TableUse};
pub use triggered::{Triggered, Upsert};
pub use variables::Variables;
