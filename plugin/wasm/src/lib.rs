//! # cairn-plugin-wasm: the WebAssembly sandbox
//!
//! The only crate that knows wasmtime. A call is a future on a fiber of its own. Its import leaves the request in a
//! mailbox and suspends the fiber, so sandboxed code never touches a session and can continue on any thread.
//!
//! ## Invariants
//!
//! - A call returns to its caller within two ticks of the epoch, and before its memory becomes large.
//! - Memory is charged to the call's limit and to the server's budget before it is mapped.
//! - Only an instance whose call has returned is used again.
//! - The engine, its thread and its signal handlers exist only after the first compilation.
//!
//! ## Reading order
//!
//! `call`, `component`, `wasi`, `function`, `compile_limits`, `memory`, `epoch`, `bindings`.

mod bindings;
mod call;
mod compile_limits;
mod component;
mod epoch;
mod function;
mod memory;
mod wasi;

use std::sync::{Arc, OnceLock};

use cairn_plugin::runtime::{Code, Sandbox};
use cairn_plugin::{Error, Result};
use wasmtime::{Config, Engine};

use crate::call::Pool;
use crate::epoch::EpochTicker;
use crate::memory::Budget;

/// The sandbox of one server.
#[derive(Debug)]
pub struct WasmSandbox {
    memory_max: usize,
    runtime: OnceLock<Result<Arc<Runtime>>>,
}

#[derive(Debug)]
struct Runtime {
    engine: Engine,
    ticker: EpochTicker,
    budget: Arc<Budget>,
}

impl WasmSandbox {
    /// Creates a sandbox whose instances may use this much memory together.
    pub fn new(memory_max: usize) -> Self {
        Self { memory_max, runtime: OnceLock::new() }
    }

    /// Checks that a plugin's code is well-formed WebAssembly, without compiling it.
    #[doc(hidden)]
    pub fn validate(bytes: &[u8]) -> Result<()> {
        let bytes = wat::parse_bytes(bytes).map_err(invalid)?;
        wasmparser::Validator::new().validate_all(&bytes).map(drop).map_err(invalid)
    }

    fn runtime(&self) -> Result<Arc<Runtime>> {
        let start = || {
            let mut config = Config::new();
            config.epoch_interruption(true).wasm_memory64(false).async_stack_size(memory::STACK_BYTES);
            memory::fit_address_space(&mut config);
            let engine = Engine::new(&config).map_err(|error| Error::new("58000", format!("{error:#}")))?;
            let (ticker, budget) = (EpochTicker::start(engine.clone())?, Arc::new(Budget::new(self.memory_max)));
            Ok(Arc::new(Runtime { engine, ticker, budget }))
        };
        self.runtime.get_or_init(start).clone()
    }
}

impl Sandbox for WasmSandbox {
    fn compile_plugin(&self, bytes: &[u8]) -> Result<Arc<dyn Code>> {
        let runtime = self.runtime()?;
        Ok(Arc::new(Pool::new(component::compile(&runtime.engine, bytes)?, runtime)))
    }

    fn compile_function(&self, bytes: &[u8], export: &str, signature: &str) -> Result<Arc<dyn Code>> {
        let runtime = self.runtime()?;
        Ok(Arc::new(Pool::new(function::compile(&runtime.engine, bytes, export, signature)?, runtime)))
    }
}

fn invalid(error: impl std::fmt::Display) -> Error {
    Error::new("42P13", format!("invalid WebAssembly: {error:#}"))
}
