//! `cairn plugin new`. The project gets a copy of the SDK, so it needs no checkout of Cairn.

use std::path::Path;

use cairn_node::BoxError;

use crate::process;

macro_rules! files {
    ($directory:literal to $prefix:literal, $suffix:literal: $($path:literal),*) => {
        [$((concat!($prefix, $path), include_str!(concat!("../../../../plugin/", $directory, "/", $path, $suffix)))),*]
    };
}

const PROJECT: &[(&str, &str)] = &files!("template" to "", ".in":
    ".gitignore", "Cargo.toml", "manifest.yaml", "migrations/0001_init.sql", "sdk/Cargo.toml", "src/lib.rs",
    "tests/visits.sql");
const SDK: &[(&str, &str)] = &files!("api" to "sdk/", "":
    "src/component.rs", "src/host.rs", "src/lib.rs", "src/messages.rs", "src/plugin.rs", "src/runtime.rs",
    "src/value.rs", "wit/plugin.wit");

pub(super) fn create(directory: &Path) -> Result<(), BoxError> {
    let name = directory.file_name().unwrap_or_default().to_string_lossy();
    cairn_plugin_host::check_name(&name).map_err(|error| error.fields().message.clone())?;
    let service = format!("{}_service", name.split('_').next().unwrap_or(&name));
    let write = || {
        std::fs::create_dir(directory)?;
        for (path, text) in PROJECT.iter().chain(SDK) {
            let path = directory.join(path);
            path.parent().map(std::fs::create_dir_all).transpose()?;
            std::fs::write(path, text.replace("@NAME@", &name).replace("@SERVICE@", &service))?;
        }
        std::io::Result::Ok(())
    };
    write().map_err(|error| format!("cannot create \"{}\": {error}", directory.display()))?;
    process::print(&format!(
        "created plugin {name} with the service {service}; next: cairn plugin test {}",
        directory.display()
    ));
    Ok(())
}
