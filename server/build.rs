//! Enables the default features unless the build has `--cfg cairn_minimal`. A program for version 0.2 may set
//! `default-features = false` and still need them. Also finds the commit that `--version` prints.

use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var_os("CARGO_CFG_CAIRN_MINIMAL").is_none() {
        for feature in ["protocols", "vinyl", "wasm"] {
            println!("cargo::rustc-cfg=feature=\"{feature}\"");
        }
    }
    // The quick build names no commit, because every commit would then compile the server and its tests again.
    let is_quick = std::env::var_os("CARGO_CFG_DEBUG_ASSERTIONS").is_some();
    let build = if is_quick { Some("unoptimized".to_owned()) } else { commit() };
    println!("cargo::rustc-env=VERSION_SUFFIX={}", build.map(|build| format!(" ({build})")).unwrap_or_default());
}

/// Returns `None` unless the sources are a checkout of Cairn's own repository.
fn commit() -> Option<String> {
    git(&["ls-files", "--error-unmatch", "build.rs"])?;
    let log = git(&["rev-parse", "--path-format=absolute", "--git-path", "logs/HEAD"])?;
    // Cargo would run this script in every build if the file did not exist.
    if std::path::Path::new(&log).exists() {
        println!("cargo::rerun-if-changed={log}");
    }
    git(&["rev-parse", "--short=8", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
