//! Repository rules that the compiler does not check.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const CODE_LINES_MAX: usize = 800;
const LONG_FILES_MAX: usize = 2;
const CRATE_DOC_LINES_MIN: usize = 15;
const METHODS_MAX: usize = 150;

pub(crate) fn root() -> PathBuf {
    PathBuf::from("..")
}

/// Returns all files with this extension, except build products.
pub(crate) fn files(extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut directories = vec![root()];
    while let Some(directory) = directories.pop() {
        for entry in std::fs::read_dir(&directory).expect("a directory") {
            let path = entry.expect("an entry").path();
            let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
            if path.is_dir()
                && !["target", "dist", "cairn-data", "node_modules"].contains(&name.as_str())
                && !name.starts_with('.')
            {
                directories.push(path);
            } else if path.extension().is_some_and(|found| found == extension) {
                found.push(path);
            }
        }
    }
    found.sort();
    found
}

pub(crate) fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

#[test]
fn files_are_short() {
    let mut long_files = Vec::new();
    for path in files("rs") {
        let text = read(&path);
        let code = text.lines().filter(|line| !line.trim().is_empty() && !line.trim_start().starts_with("//")).count();
        let header: String = text.lines().take_while(|line| line.starts_with("//!")).collect();
        let excused = header.contains("long because");
        assert!(
            code <= CODE_LINES_MAX || excused,
            "{} has {code} lines of code and no \"long because\"",
            path.display()
        );
        long_files.extend((code > CODE_LINES_MAX).then_some(path));
    }
    assert!(long_files.len() <= LONG_FILES_MAX, "split one of these files: {long_files:?}");
}

#[test]
fn no_placeholder_macros_remain() {
    // Built at run time, so that this file does not match itself.
    let marks = ["todo", "unimplemented", "dbg"].map(|name| format!("{name}!("));
    for path in files("rs") {
        for (number, line) in read(&path).lines().enumerate() {
            let comment = line.trim_start().starts_with("//");
            let found = marks.iter().any(|mark| line.contains(mark.as_str()));
            assert!(comment || !found, "{}:{}: {line}", path.display(), number + 1);
        }
    }
}

/// Cargo would not run unit tests in a crate whose manifest turns their test binary off.
#[test]
fn targets_without_a_test_binary_have_no_unit_tests() {
    let metadata = cargo_metadata::MetadataCommand::new().no_deps().exec().expect("cargo metadata");
    let sources = files("rs");
    let targets = metadata.packages.iter().flat_map(|package| &package.targets);
    for target in targets.filter(|target| !target.test && (target.is_lib() || target.is_bin())) {
        let file = target.src_path.strip_prefix(&metadata.workspace_root).expect("inside the workspace");
        let scope = root().join(if target.is_lib() { file.parent().expect("a directory") } else { file });
        for path in sources.iter().filter(|path| path.starts_with(&scope)) {
            assert!(!read(path).contains("#[cfg(test)]"), "{} has tests, but `test = false`", path.display());
        }
    }
}

/// Rustdoc would not run examples in a crate whose manifest turns them off.
#[test]
fn libraries_without_documentation_tests_have_no_examples() {
    let metadata = cargo_metadata::MetadataCommand::new().no_deps().exec().expect("cargo metadata");
    let sources = files("rs");
    let targets = metadata.packages.iter().flat_map(|package| &package.targets);
    for target in targets.filter(|target| target.is_lib() && !target.doctest) {
        let file = target.src_path.strip_prefix(&metadata.workspace_root).expect("inside the workspace");
        let scope = root().join(file.parent().expect("a directory"));
        for path in sources.iter().filter(|path| path.starts_with(&scope)) {
            let text = read(path);
            let fences = text.lines().filter_map(|line| line.trim_start_matches([' ', '/', '!']).strip_prefix("```"));
            let has_example = fences.step_by(2).any(|language| ["", "rust", "no_run"].contains(&language));
            assert!(!has_example, "{} has an example, but `doctest = false`", path.display());
        }
    }
}

#[test]
fn every_crate_has_crate_documentation() {
    let opens = |path: &PathBuf| {
        path.ends_with("src/lib.rs") || path.ends_with("src/main.rs") && !path.with_file_name("lib.rs").exists()
    };
    // The compatibility packages only re-export another one, and the sample plugins are one short file each.
    let is_exempt = |path: &PathBuf| {
        ["replication/compat", "plugin/examples", "tests/plugin-probe"]
            .iter()
            .any(|own| path.starts_with(root().join(own)))
    };
    for path in files("rs").into_iter().filter(opens).filter(|path| !is_exempt(path)) {
        let lines = read(&path).lines().take_while(|line| line.starts_with("//!")).count();
        assert!(lines >= CRATE_DOC_LINES_MIN, "{} opens with {lines} lines of documentation", path.display());
    }
}

#[test]
fn links_in_documents_resolve() {
    for path in files("md") {
        let folder = path.parent().expect("a folder");
        for link in links(&read(&path)) {
            let target = link.split('#').next().unwrap_or_default();
            let outside = link.contains("://") || link.starts_with("mailto:") || target.is_empty();
            assert!(outside || folder.join(target).exists(), "{}: dead link to {link}", path.display());
        }
    }
}

/// The targets of `[text](target)`, outside of code blocks.
fn links(text: &str) -> Vec<String> {
    let mut links = Vec::new();
    let mut code = false;
    for line in text.lines() {
        if line.trim_start().starts_with("```") {
            code = !code;
        }
        if code {
            continue;
        }
        for rest in line.split("](").skip(1) {
            links.extend(rest.split(')').next().filter(|target| !target.contains(' ')).map(str::to_owned));
        }
    }
    links
}

/// Words that the project once used for concepts with a standard name. docs/glossary.md has the standard terms.
const RETIRED_WORDS: &str = "anybody everybody nobody somebody whoever carrier clearance elsewhere errand essay fate guest \
    lately luggage moment news outlook overtaken postcard promise promised relief seat sieve tenure tide trail upkeep wish";

/// Stored, transmitted, released and third-party names that contain a retired word and cannot change.
const FIXED_NAMES: &[&str] = &[
    // Settings, serialized names and fixture contents.
    "cairn.moment",
    "pg.carriers",
    "PG_CARRIERS",
    "\"carriers\"",
    "\"wish\"",
    "`wish`",
    "\"Elsewhere\"",
    "shop.trail",
    // Public fields and variants.
    "pg_carriers",
    "fate:",
    "promised:",
    ".promised",
    "tide:",
    ".tide",
    "Stream::Elsewhere",
    "    Elsewhere,",
    "CountBeforeAllPromise",
    // A module of Node.js, a serialization crate, and the trait that wit-bindgen generates.
    "node:timers/promises",
    "postcard::",
    "`postcard`",
    "component::Guest",
    // TPC-C's schema, Tarantool's default user and a Unix account.
    "carrier_id",
    "`guest`",
    "'guest'",
    "account(\"nobody\")",
];

/// Returns the first retired word in a line of prose or code. Identifiers count as the words that they consist of.
fn retired_word(line: &str) -> Option<&'static str> {
    let line = FIXED_NAMES.iter().fold(line.to_owned(), |line, name| line.replace(name, " "));
    let mut spaced = String::with_capacity(line.len());
    for (c, previous) in line.chars().zip(std::iter::once(' ').chain(line.chars())) {
        if c.is_uppercase() && previous.is_lowercase() {
            spaced.push(' ');
        }
        spaced.push(c.to_ascii_lowercase());
    }
    spaced.split(|c: char| !c.is_alphabetic()).find_map(|word| {
        RETIRED_WORDS.split(' ').find(|retired| matches!(word.strip_prefix(retired), Some("" | "s" | "es")))
    })
}

#[test]
fn retired_words_are_found_in_prose_and_in_identifiers() {
    assert_eq!(retired_word("// Waits for the news."), Some("news"));
    assert_eq!(retired_word("fn run_errands(luggage: u8)"), Some("errand"));
    assert_eq!(retired_word("struct SettingWishes;"), Some("wish"));
    assert_eq!(retired_word("let trailing = newest.compromise();"), None);
}

#[test]
fn code_and_documents_use_no_retired_words() {
    // These files list the old names.
    let is_exempt = |path: &PathBuf| {
        path.ends_with("compat.rs") || path.ends_with("tidy.rs") || path.starts_with(root().join("tests/released"))
    };
    // The exact test is slow in an unoptimized build.
    let candidate = regex::Regex::new(&format!("(?i){}", RETIRED_WORDS.replace(' ', "|"))).expect("a valid pattern");
    let mut found = Vec::new();
    for path in files("rs").into_iter().chain(files("md")).filter(|path| !is_exempt(path)) {
        for (number, line) in read(&path).lines().enumerate().filter(|(_, line)| candidate.is_match(line)) {
            found.extend(retired_word(line).map(|word| format!("{}:{}: \"{word}\"", path.display(), number + 1)));
        }
    }
    assert!(found.is_empty(), "use the terms of docs/glossary.md instead:\n{}", found.join("\n"));
}

#[test]
fn no_type_has_too_many_methods() {
    let mut counts = BTreeMap::<(String, String), usize>::new();
    for path in files("rs") {
        let name = path.to_string_lossy();
        let Some((package, _)) = name.split_once("/src/") else { continue };
        let mut owner = None;
        for line in read(&path).lines() {
            if line.starts_with("impl") && !line.contains(" for ") {
                let header = line.trim_end_matches(" {");
                owner = header.rsplit(' ').find(|word| word.starts_with(char::is_uppercase)).map(type_name);
            } else if line == "}" {
                owner = None;
            } else if let Some(owner) = owner.as_ref().filter(|_| is_method(line)) {
                *counts.entry((package.to_owned(), owner.clone())).or_default() += 1;
            }
        }
    }
    assert!(counts[&("../sql/session".to_owned(), "Session".to_owned())] < 100);
    counts.retain(|_, count| *count >= METHODS_MAX);
    assert!(counts.is_empty(), "split these types: {counts:?}");
}

fn type_name(word: &str) -> String {
    word.chars().take_while(|c| c.is_alphanumeric()).collect()
}

/// Returns whether a line of an `impl` block begins a function.
fn is_method(line: &str) -> bool {
    let Some(item) = line.strip_prefix("    ") else { return false };
    item.starts_with(char::is_lowercase) && item.split(' ').take(4).any(|word| word == "fn")
}
