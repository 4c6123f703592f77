//! Reports: terminal tables, an HTML page with plots, and Markdown tables.

mod figures;
mod html;
mod markdown;
mod summary;
mod svg;
mod table;

pub use html::page;
pub use markdown::refresh;
pub use summary::summary;
pub use table::table;
