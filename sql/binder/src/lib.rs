//! # cairn-sql-binder: name and type resolution
//!
//! The binder does what PostgreSQL calls parse analysis. It turns a syntax tree from `cairn-sql-parser` into a typed
//! tree, resolving names, overloads and implicit coercions. Its errors match PostgreSQL's, including SQLSTATE and
//! position.
//!
//! ```text
//! Binder::new(catalog, settings, eval, parameters).bind(&parsed)
//!     -> Bound { statement: tree::Statement, params, columns, tables, flags, notices }
//! ```
//!
//! **Invariants**
//! - The typed tree is complete, so the executors resolve nothing. Every expression has a type, every operator and
//!   function is a kernel of `cairn-sql-types`, and every implicit coercion is explicit. Every relation has a unique
//!   [`tree::RelId`], so rewrites cannot capture names.
//! - No clause is silently ignored. It is in the tree, has no effect by definition (a comment gives the reason), or is
//!   rejected by name with 0A000.
//! - No input causes a panic, a hang or a stack overflow. Recursion uses the parser's stack limits and reports 54001.
//! - Binding has no side effects. It converts literals and folds immutable calls on constants. If folding fails, the
//!   call stays in the tree and its error is raised later.
//!
//! **Parameters.** A parameter's type is declared, inferred from its use, or taken from the literal that
//! [`cairn_sql_parser::parameterize`] replaced. Such a literal keeps its own type, and a string stays `unknown`, so
//! overloads resolve as they would for the original text.
//!
//! **Views.** The catalog stores a view as text. Each use binds that text again, and its names resolve to the objects
//! that they named when the view was created.
//!
//! **Reading order**
//! 1. [`tree`], [`ddl`] and [`utility`] define the output, and [`BindSettings`] the input.
//! 2. `bind/` contains the binder itself.
//! 3. [`KeyQuery`], [`LockQuery`], [`merge`] and [`stages`] split large or remote writes and locking reads into a query
//!    and a step that runs on the core, the thread that owns the shard.
//! 4. [`remote`] and [`partial_aggregate`] analyze and rewrite statements for tables on other replica sets.
//! 5. `deparse` and [`view_text`] turn expressions and views back into SQL.
//! 6. [`plpgsql`] compiles PL/pgSQL bodies and binds their expressions.
//! 7. `bind/row_security` adds a table's policies to a statement, with the nodes of `security`.
//!
//! [`partition`] finds the conditions that prune partitions, and [`sort_key`] has the nodes for collations.
//!
//! Unsupported features are listed in `docs/user/compatibility.md`.

mod bind;
mod compat;
mod condition_cost;
mod core_calls;
mod datetime_bounds;
pub mod ddl;
mod deparse;
mod deparse_json;
mod deparse_xml;
mod dependencies;
mod evaluation;
#[doc(hidden)]
pub mod factoring;
mod implies;
mod key_query;
mod labels;
mod lock_query;
pub mod merge;
#[doc(hidden)]
pub mod never_null;
#[doc(hidden)]
pub mod object;
pub mod partial_aggregate;
pub mod partition;
#[doc(hidden)]
pub mod partition_pushdown;
#[doc(hidden)]
pub mod plan_tree;
mod planned;
pub mod plpgsql;
pub mod quantified;
pub mod remote;
pub mod returning;
pub mod run_as;
mod security;
mod settings;
pub mod sort_key;
pub mod stages;
#[doc(hidden)]
pub mod system_rows;
pub mod time_travel;
pub mod tree;
pub mod utility;
mod variables;
mod walk;
mod writes;

pub use bind::access::relation_kind;
pub use bind::partition_index_name;
#[doc(hidden)]
pub use bind::stored_text::with_builtins_qualified;
pub use bind::{Binder, adds_expressions, collects_values, missing_result_error, routine_statement_text, rules_of};
#[doc(hidden)]
pub use bind::{FieldChanges, StoredText};
pub use compat::triggered::{RowCalls, Triggered, Upsert};
pub use compat::*;
#[doc(hidden)]
pub use condition_cost::guards_of;
pub use core_calls::SplitCalls;
pub use dependencies::{relations_named, view_text};
pub use evaluation::SubqueryId;
pub use implies::{implies, rejects_null};
pub use key_query::{KeyQuery, ROW_ID_TYPE};
pub use lock_query::{LockQuery, NamedLock};
pub use planned::plan_constants;
pub use settings::{BindSettings, Bound, Flags, RemoteTier, TableUse};
pub use variables::Variables;
