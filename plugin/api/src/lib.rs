//! # cairn-plugin: the SDK for Cairn plugins
//!
//! A plugin registers handlers. Each one receives a [`Host`], through which it reaches the database. The same code
//! runs as a sandboxed WebAssembly component or linked into a server binary.
//!
//! ```
//! use cairn_plugin::{Host, Plugin, Result, Row};
//!
//! pub fn register(plugin: &mut Plugin) {
//!     plugin.function("price", price);
//! }
//! cairn_plugin::export!(register);
//!
//! async fn price(host: &mut Host, args: Row) -> Result<Option<f64>> {
//!     let id: i64 = args.get(0)?;
//!     host.get("products", [id.into()]).await?.map(|row| row.get(1)).transpose()
//! }
//! ```
//!
//! **Keep no state in memory.** Calls share a pool of instances, any of which may be discarded, and a rollback does not
//! undo changes to memory. Store state in tables.
//!
//! A handler is a coroutine: it stops at each request, and the server resumes it with the reply. [`runtime`] is the
//! server's side of that loop, and `wit/plugin.wit` describes the [`messages`] for other languages.

#[cfg(target_arch = "wasm32")]
#[doc(hidden)]
pub mod component;
mod host;
pub mod messages;
mod plugin;
pub mod runtime;
mod value;

pub use host::Host;
pub use messages::{Error, HttpRequest, HttpResponse, Instance, Level, TableValues, Target, Trigger, Value};
pub use plugin::{Plugin, ServiceEvent};
pub use value::{FromValue, Row};

/// The result of a handler or of a request.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Makes a `fn(&mut Plugin)` the entry point of the component. It has no effect in a linked plugin.
#[macro_export]
macro_rules! export {
    ($register:path) => {
        #[cfg(target_arch = "wasm32")]
        const _: () = {
            use $crate::messages::{Event, Reply};
            struct Component;
            impl $crate::component::Guest for Component {
                fn handle(name: String, event: Event) -> $crate::Result<Reply> {
                    $crate::component::dispatch($register, &name, event)
                }
            }
    $crate::component::export_component!(Component with_types_in $crate::component);
        };
    };
}
