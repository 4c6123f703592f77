//! A server with its own engine and a linked plugin.

use std::sync::Arc;

use cairn::{LinkedPackage, LinkedPlugin, Registration};
use cairn_engine_api::EngineCode;

mod engine;
mod plugin;

const ENGINE: Registration =
    Registration { name: "maps", code: EngineCode(9), open: |_| Ok(Arc::new(engine::Maps::default())) };
const PLUGIN: LinkedPackage = LinkedPackage { files: plugin::FILES, register: plugin::register };

fn main() {
    cairn::main_with(&[ENGINE], &[LinkedPlugin::Package(PLUGIN)]);
}
