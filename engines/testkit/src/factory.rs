//! The interface through which the suite opens, closes and crashes an engine.

use std::sync::Arc;

use cairn_engine_api::{Engine, EngineError};
use tempfile::TempDir;

use crate::model::ModelEngine;

/// Opens engines in a directory that the factory owns. Each case gets a new factory, so it starts with an empty engine.
pub trait EngineFactory: Sync {
    /// Opens the engine on the files of the previous one. Never called while an engine is open.
    fn open(&self) -> Result<Arc<dyn Engine>, EngineError>;

    /// Shuts the engine down cleanly. The default drops it. `engine` is the last reference.
    fn close(&self, engine: Arc<dyn Engine>) -> Result<(), EngineError> {
        drop(engine);
        Ok(())
    }

    /// Simulates a killed process: the engine must not save anything. `engine` is the last reference.
    fn crash(&self, engine: Arc<dyn Engine>) -> Result<(), EngineError>;
}

/// Opens [`ModelEngine`]s in a temporary directory.
#[derive(Debug)]
pub struct ModelFactory {
    directory: TempDir,
}

impl ModelFactory {
    /// Creates a factory with an empty directory.
    pub fn new() -> Self {
        Self { directory: TempDir::new().expect("the system has a temporary directory") }
    }
}

impl Default for ModelFactory {
    fn default() -> Self {
        Self::new()
    }
}

impl EngineFactory for ModelFactory {
    fn open(&self) -> Result<Arc<dyn Engine>, EngineError> {
        Ok(Arc::new(ModelEngine::open(self.directory.path())?))
    }

    fn crash(&self, engine: Arc<dyn Engine>) -> Result<(), EngineError> {
        // Dropping a model writes nothing.
        drop(engine);
        Ok(())
    }
}
