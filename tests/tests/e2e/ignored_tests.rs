//! Every ignored test names a `make` target in its reason, and that target runs it.

use std::path::Path;
use std::process::Command;

use regex::Regex;

use crate::tidy::{files, read, root};

/// The reason of a test that is only the body of another test's child process.
const CHILD_PROCESS: &str = "a child process of other tests";
const CHILD_PROCESSES_MAX: usize = 2;

#[test]
fn a_make_target_runs_every_ignored_test() {
    let ignored = Regex::new(r#"(?m)^ *#\[ignore(?: = "(.*)")?\]\n(?: *#\[.*\n)* *(?:async )?fn ([a-z_0-9]+)"#);
    let ignored = ignored.expect("a valid pattern");
    let (mut wrong, mut children, mut tests) = (Vec::new(), 0, 0);
    for path in files("rs") {
        let text = read(&path);
        let attributes = text.lines().filter(|line| line.trim_start().starts_with("#[ignore")).count();
        if attributes == 0 {
            continue;
        }
        assert_eq!(ignored.find_iter(&text).count(), attributes, "{} has an unusual attribute", path.display());
        for found in ignored.captures_iter(&text) {
            let reason = found.get(1).map_or("", |reason| reason.as_str());
            let name = format!("{}::{}", module(&path), &found[2]);
            tests += 1;
            match reason.rsplit_once("make ") {
                None if reason == CHILD_PROCESS => children += 1,
                None => wrong.push(format!("{name}: the reason must end with \"make TARGET\"")),
                Some((_, target)) if commands(target).lines().any(|line| selects(line, &name)) => {}
                Some((_, target)) => wrong.push(format!("{name}: \"make {target}\" does not run it")),
            }
        }
    }
    assert!(tests > 0 && wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(children <= CHILD_PROCESSES_MAX, "{children} tests are child processes");
}

#[test]
fn a_command_selects_a_test_by_a_filter_and_an_option() {
    assert!(selects("cargo test -- --ignored shards::add", "shards::add_one"));
    assert!(!selects("cargo test -- shards::add", "shards::add_one"));
    assert!(!selects("cargo test -- --ignored shards::drop", "shards::add_one"));
    assert!(!selects("cargo test -- --ignored shards:: --skip add_", "shards::add_one"));
}

/// Returns the module path of a source file, after the directories of its package.
fn module(path: &Path) -> String {
    let path = path.with_extension("");
    path.to_string_lossy().trim_end_matches("/mod").replace('/', "::")
}

/// Returns what a target would run, including the scripts that it calls.
fn commands(target: &str) -> String {
    let mut make = Command::new("make");
    let output = make.current_dir(root()).env_remove("MAKEFLAGS").args(["--dry-run", target]).output().expect("make");
    let recipe = String::from_utf8_lossy(&output.stdout).replace("\\\n", " ");
    let scripts = recipe.split_whitespace().filter(|word| word.starts_with("scripts/"));
    scripts.map(|script| read(&root().join(script))).collect::<String>() + &recipe
}

/// Returns whether a command line runs ignored tests, with a filter that matches `name`.
fn selects(line: &str, name: &str) -> bool {
    let words: Vec<&str> = line.split([' ', '\t', '\'']).filter(|word| !word.is_empty()).collect();
    let matches = |word: &str| word.contains([':', '_']) && name.contains(word);
    words.iter().any(|word| ["--ignored", "--include-ignored", "--run-ignored"].contains(word))
        && words.iter().any(|word| matches(word))
        && !words.windows(2).any(|pair| pair[0] == "--skip" && matches(pair[1]))
}
