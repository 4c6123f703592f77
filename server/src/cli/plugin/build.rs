//! Compilation of a plugin's Cargo project.

use std::path::Path;
use std::process::{Command, Stdio};

use cairn_node::BoxError;
use cairn_plugin_host::Package;
use serde_json::Value;

const TARGET: &str = "wasm32-unknown-unknown";
/// The target whose standard library has output and a clock. `CARGO_BUILD_TARGET` selects it.
const WASI_TARGET: &str = "wasm32-wasip1";

/// Builds the project and copies its library to the manifest's `component`. Returns false if there is no such field.
pub(super) fn build(directory: &Path) -> Result<bool, BoxError> {
    let component = Package::component_path(directory).map_err(|error| error.fields().message.clone())?;
    let Some(component) = component else { return Ok(false) };
    let target = if std::env::var("CARGO_BUILD_TARGET").as_deref() == Ok(WASI_TARGET) { WASI_TARGET } else { TARGET };
    let output = Command::new("cargo")
        .args(["build", "--release", "--lib", "--target", target, "--message-format", "json-render-diagnostics"])
        .current_dir(directory)
        .stderr(Stdio::inherit())
        .output()
        .map_err(|error| format!("cannot run cargo: {error}. Install Rust, or pass --no-build"))?;
    if !output.status.success() {
        return Err(format!("the build failed. If its target is missing, run: rustup target add {target}").into());
    }
    let messages =
        output.stdout.rsplit(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice::<Value>(line).ok());
    let mut files = messages.filter_map(|message| message["filenames"].as_array().cloned()).flatten();
    let library = files.find_map(|file| file.as_str().filter(|file| file.ends_with(".wasm")).map(str::to_owned));
    let library = library.ok_or("the build produced no .wasm file: set crate-type = [\"cdylib\"] in Cargo.toml")?;
    // The manifest may name the library itself.
    let copied = std::fs::read(library).and_then(|bytes| std::fs::write(&component, bytes));
    copied.map(|()| true).map_err(|error| format!("cannot write {}: {error}", component.display()).into())
}
