//! Runs the conformance suite on memtx, in a real directory, with the default index blocks and with tiny ones.

use std::sync::Arc;

use cairn_base::seam::RealDisk;
use cairn_engine_api::{Engine, EngineError};
use cairn_engine_testkit::EngineFactory;
use cairn_memtx::{Memtx, MemtxConfig};
use tempfile::TempDir;

struct MemtxFactory {
    directory: TempDir,
    block_keys: usize,
}

impl MemtxFactory {
    fn new(block_keys: usize) -> Self {
        Self { directory: TempDir::new().expect("the system has a temporary directory"), block_keys }
    }
}

impl EngineFactory for MemtxFactory {
    fn open(&self) -> Result<Arc<dyn Engine>, EngineError> {
        let home = (Arc::new(RealDisk) as _, self.directory.path().join("memtx"));
        Ok(Arc::new(Memtx::open_with_block_keys(MemtxConfig::default(), self.block_keys, Some(home), &|_, _| {})?))
    }

    fn crash(&self, engine: Arc<dyn Engine>) -> Result<(), EngineError> {
        // Dropping memtx saves nothing.
        drop(engine);
        Ok(())
    }
}

cairn_engine_testkit::conformance_tests!(MemtxFactory::new(128));

mod tiny_blocks {
    use super::MemtxFactory;

    cairn_engine_testkit::conformance_tests!(MemtxFactory::new(2));
}
