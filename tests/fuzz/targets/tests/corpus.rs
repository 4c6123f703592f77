//! Runs every committed seed input and regression input through the fuzz targets, on any toolchain.
//!
//! The output names the failing file. `make fuzz TARGET=... FILE=...` runs it under the sanitizer.

use std::path::{Path, PathBuf};

use cairn_fuzz_targets::TARGETS;

/// Returns the `fuzz` directory.
fn fuzz() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let Ok(entries) = std::fs::read_dir(folder) else { return Vec::new() };
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.expect("the folder lists").path()).collect();
    files.sort();
    files
}

/// Runs the files of one target.
fn check(name: &str) {
    let target = TARGETS.iter().find(|target| target.name == name).expect("a target of this name");
    let seeds = files(&fuzz().join("corpus").join(name));
    assert!(seeds.len() >= 10, "{name} has {} seeds", seeds.len());
    for path in seeds.into_iter().chain(files(&fuzz().join("regressions").join(name))) {
        println!("{}", path.display());
        (target.run)(&std::fs::read(&path).expect("the file reads"));
    }
}

#[test]
fn keys() {
    check("keys");
}

#[test]
fn wire() {
    check("wire");
}

#[test]
fn sql() {
    check("sql");
}

#[test]
fn rdb() {
    check_with_mutations("rdb", cairn_fuzz_targets::rdb::run);
}

#[test]
fn cql() {
    check_with_mutations("cql", cairn_fuzz_targets::cql::run);
}

/// Also runs each seed with one byte changed at every position.
fn check_with_mutations(name: &str, run: fn(&[u8])) {
    check(name);
    for path in files(&fuzz().join("corpus").join(name)) {
        let mut bytes = std::fs::read(path).expect("the file reads");
        for (at, mask) in (0..bytes.len()).flat_map(|at| [0x01, 0x40, 0x80, 0xFF].map(|mask: u8| (at, mask))) {
            bytes[at] ^= mask;
            run(&bytes);
            bytes[at] ^= mask;
        }
    }
}

#[test]
fn log() {
    check("log");
}

#[test]
fn image() {
    check("image");
}

#[test]
fn baked() {
    check("baked");
}

#[test]
fn engine() {
    check("engine");
}

#[test]
fn config() {
    check("config");
}

/// Every target has a binary, and every input directory belongs to a target.
#[test]
fn every_target_has_a_fuzzer() {
    let names: Vec<&str> = TARGETS.iter().map(|target| target.name).collect();
    for name in &names {
        let program = std::fs::read_to_string(fuzz().join(format!("fuzz_targets/{name}.rs")));
        let program = program.unwrap_or_else(|error| panic!("the fuzzer of {name}: {error}"));
        assert!(program.contains(&format!("cairn_fuzz_targets::{name}::run")), "{name}");
    }
    for folder in ["corpus", "regressions"] {
        for path in files(&fuzz().join(folder)) {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            assert!(names.contains(&&*name), "{} belongs to no target", path.display());
        }
    }
}
