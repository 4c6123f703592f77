//! Runs the examples of the README and the user guide, in order, in one temporary directory per page.
//!
//! | fence | treatment |
//! |---|---|
//! | `sh` | Each line is a command. `cairn ... &` starts a job, and `kill [-9] %N ...; wait [%N]` ends jobs. |
//! | `sql` | Runs in psql. A page that has started no server gets a default one. |
//! | `output` | The last lines that the preceding command or SQL line prints. |
//! | `yaml`, `toml` | Must be a valid configuration, and is saved as `cairn.yaml` or `cairn.toml`. |
//! | `rust`, `shell`, `text` | Not run: library calls, Cargo, Docker and syntax summaries. |
//! | `c`, `go`, `java`, `js`, `python` | Run by `scripts/test-bindings` or `retry_examples` instead. |
//!
//! The documented ports and `/tmp/` are replaced by free ports and the page's directory. A command is repeated until it
//! succeeds and prints the documented output, because clusters converge asynchronously. Of the `make` commands, only
//! `make run` is run, as `cairn run`.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use cairn_tests::eventually;
use cairn_tests::server::{binary, command, free_port};
use cairn_tests::tools::{program, require_program};

/// Each page, with the minimum number of `sh` and `sql` blocks that it must have.
const PAGES: &[(&str, usize)] = &[
    ("README.md", 2),
    ("docs/user/audit.md", 1),
    ("docs/user/backup.md", 2),
    ("docs/user/bindings.md", 0),
    ("docs/user/baked.md", 2),
    ("docs/user/browser.md", 0),
    ("docs/user/check.md", 1),
    ("docs/user/cluster-sessions.md", 0),
    ("docs/user/collations.md", 2),
    ("docs/user/compatibility.md", 1),
    ("docs/user/configuration.md", 1),
    ("docs/user/console.md", 1),
    ("docs/user/cores.md", 1),
    ("docs/user/drivers.md", 0),
    ("docs/user/embedded.md", 0),
    ("docs/user/engines.md", 4),
    ("docs/user/files.md", 1),
    ("docs/user/http.md", 2),
    ("docs/user/install.md", 1),
    ("docs/user/kafka.md", 2),
    ("docs/user/kafka-sink.md", 2),
    ("docs/user/live-copy.md", 1),
    ("docs/user/monitoring.md", 3),
    ("docs/user/move.md", 0),
    ("docs/user/definitions.md", 0),
    ("docs/user/partitioning.md", 1),
    ("docs/user/picodata.md", 1),
    ("docs/user/cql.md", 2),
    ("docs/user/plugins.md", 1),
    ("docs/user/publications.md", 1),
    ("docs/user/quotas.md", 1),
    ("docs/user/redis.md", 3),
    ("docs/user/reference.md", 1),
    ("docs/user/replication.md", 7),
    ("docs/user/retries.md", 2),
    ("docs/user/schema-design.md", 3),
    ("docs/user/security.md", 2),
    ("docs/user/sharding.md", 10),
    ("docs/user/shell.md", 3),
    ("docs/user/sizing.md", 1),
    ("docs/user/sql.md", 9),
    ("docs/user/subscriptions.md", 1),
    ("docs/user/time-travel.md", 3),
    ("docs/user/troubleshooting.md", 1),
    ("docs/user/tutorial.md", 10),
];

const PSQL: &str = "psql -h 127.0.0.1 -p 4327 -U postgres -v ON_ERROR_STOP=1";
const TIMEOUT_SECONDS: u64 = 120;

fn read(path: &str) -> String {
    fs::read_to_string(Path::new("..").join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Returns the language and the content of each fenced block.
fn blocks(text: &str) -> Vec<(&str, &str)> {
    let fenced = text.split("```").skip(1).step_by(2);
    fenced.map(|block| block.split_once('\n').expect("a fence ends its line")).collect()
}

/// Returns the non-empty lines, without surrounding spaces.
fn lines(text: &str) -> Vec<&str> {
    text.lines().map(str::trim).filter(|line| !line.is_empty()).collect()
}

/// Returns the standard output of a `cairn` command that needs no server.
fn cairn(arguments: &[&str]) -> String {
    let output = command(&binary()).args(arguments).output().expect("cairn can be run");
    assert!(output.status.success(), "cairn {arguments:?}: {output:?}");
    String::from_utf8(output.stdout).expect("UTF-8")
}

/// The shell session of a reader who follows one page. Dropping it kills its jobs.
struct Terminal {
    directory: tempfile::TempDir,
    /// The free port that replaces each documented port.
    ports: BTreeMap<u16, u16>,
    /// Background processes, numbered as bash numbers its jobs.
    jobs: BTreeMap<usize, Child>,
    logs: Vec<String>,
}

impl Terminal {
    fn new() -> Self {
        let directory = tempfile::Builder::new().prefix("cairn-manual-").tempdir().expect("a temporary directory");
        let bin = directory.path().join("bin");
        fs::create_dir(&bin).expect("a new directory");
        let cqlsh = cairn_tests::tools::python().with_file_name("cqlsh");
        for (name, target) in [("cairn", binary()), ("psql", program("psql")), ("cqlsh", cqlsh)] {
            // A program that is found through PATH needs no link.
            if let Ok(target) = target.canonicalize() {
                std::os::unix::fs::symlink(target, bin.join(name)).expect("a new link");
            }
        }
        Self { directory, ports: BTreeMap::new(), jobs: BTreeMap::new(), logs: Vec::new() }
    }

    /// Replaces `/tmp/` and the documented ports, which are the numbers 33xx, 43xx, 53xx and 63xx.
    fn localize(&mut self, text: &str) -> String {
        let mut result = String::new();
        for piece in text.split_inclusive(|c: char| !c.is_ascii_digit()) {
            let digits = piece.trim_end_matches(|c: char| !c.is_ascii_digit());
            match digits.parse::<u16>() {
                Ok(port) if matches!(port / 100, 33 | 43 | 53 | 63) => {
                    result += &self.ports.entry(port).or_insert_with(free_port).to_string();
                    result += &piece[digits.len()..];
                }
                _ => result += piece,
            }
        }
        result.replace("/tmp/", &format!("{}/", self.directory.path().display()))
    }

    /// Builds the process for a command line. Default addresses are redirected to this page's ports.
    fn shell(&mut self, line: &str) -> Command {
        let line = match line.split(' ').collect::<Vec<_>>()[..] {
            ["cairn", "run" | "config" | "restore" | "recover" | "--version", ..] => line.to_owned(),
            ["cairn", "sql" | "admin" | "start" | "dump" | "bake" | "check" | "copy", ..] => line.to_owned(),
            ["cairn", name, ..] if !line.contains("--peer") => {
                line.replacen(&format!("cairn {name}"), &format!("cairn {name} --peer 127.0.0.1:3301"), 1)
            }
            _ => line.to_owned(),
        };
        let path = std::env::var("PATH").expect("PATH is set");
        let mut shell = command(Path::new("sh"));
        shell
            .args(["-c", &format!("exec {}", self.localize(&line))])
            .current_dir(self.directory.path())
            .env("PATH", format!("{}/bin:{path}", self.directory.path().display()))
            .env("CAIRN_PG_LISTEN", self.localize("127.0.0.1:4327"))
            .env("CAIRN_IPROTO_LISTEN", self.localize("127.0.0.1:3301"))
            .env("CAIRN_PG_SOCKET_DIRS", "")
            .env("CAIRN_PG_BUSY_POLL", "0")
            .env("CAIRN_WAL_SEGMENT_BYTES", "4M")
            .env("no_proxy", "*")
            .env("PSQLRC", "/dev/null")
            .env("PGCLIENTENCODING", "UTF8")
            .env("PGCONNECT_TIMEOUT", "120")
            .stdin(Stdio::null());
        shell
    }

    fn output(&mut self, line: &str) -> Output {
        self.shell(line).output().expect("sh can be run")
    }

    /// Starts a job and waits for its first line, which reports a ready server or a complete base backup.
    fn start(&mut self, line: &str) {
        let name = format!("job-{}", self.logs.len());
        let [stdout, stderr] = ["out", "err"].map(|stream| self.directory.path().join(format!("{name}.{stream}")));
        let create = |path: &Path| File::create(path).expect("a new file");
        let child = self.shell(line).stdout(create(&stdout)).stderr(create(&stderr)).spawn().expect("sh can be run");
        self.logs.push(name);
        let number = self.jobs.keys().next_back().map_or(1, |last| last + 1);
        let child = self.jobs.entry(number).or_insert(child);
        eventually(TIMEOUT_SECONDS, line, || {
            assert!(child.try_wait().expect("it is our child").is_none(), "exited: {line}");
            fs::read_to_string(&stdout).is_ok_and(|text| text.contains('\n'))
        });
    }

    /// Signals jobs and waits until they have exited. The reader must wait too: until then, a job keeps its ports and
    /// its number.
    fn kill(&mut self, line: &str) {
        let (kill, awaited) = line.split_once("; wait").unwrap_or_else(|| panic!("`wait` must follow: {line}"));
        let arguments: Vec<&str> = kill.split(' ').collect();
        let signal = if arguments.contains(&"-9") { libc::SIGKILL } else { libc::SIGTERM };
        for number in arguments.iter().filter_map(|argument| argument.strip_prefix('%')) {
            let number: usize = number.parse().expect("a job number");
            let child = self.jobs.get_mut(&number).unwrap_or_else(|| panic!("there is no job %{number}"));
            // SAFETY: kill(2) takes plain numbers. The child has not been waited for, so the id is still its own.
            assert_eq!(unsafe { libc::kill(child.id() as libc::pid_t, signal) }, 0);
            eventually(TIMEOUT_SECONDS, "the job exits", || child.try_wait().expect("it is our child").is_some());
            self.jobs.remove(&number);
        }
        let waits_for_them = if awaited.is_empty() { self.jobs.is_empty() } else { kill.ends_with(awaited) };
        assert!(waits_for_them, "`wait` would wait for other jobs: {line}");
    }

    /// Repeats a command until it succeeds and its output, without psql's row count, ends with `expected`.
    fn expect(&mut self, line: &str, expected: &str) {
        let deadline = Instant::now() + Duration::from_secs(TIMEOUT_SECONDS);
        loop {
            let output = self.output(line);
            let stdout = String::from_utf8_lossy(&output.stdout);
            let mut printed = lines(&stdout);
            printed.retain(|line| !line.ends_with(" row)") && !line.ends_with(" rows)"));
            if output.status.success() && printed.ends_with(&lines(expected)) {
                return;
            }
            let stderr = String::from_utf8_lossy(&output.stderr);
            assert!(Instant::now() < deadline, "{line}\n--- expected\n{expected}--- printed\n{stdout}{stderr}");
            std::thread::sleep(Duration::from_millis(200));
        }
    }

    fn run_sh(&mut self, block: &str, expected: &str) {
        let commands = lines(block);
        for (index, line) in commands.iter().enumerate() {
            let line = line.split_once(" # ").map_or(*line, |(code, _comment)| code.trim_end());
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["make", "run"] => self.start("cairn run"),
                ["make", _] => {}
                ["kill", ..] => self.kill(line),
                ["cairn", .., "&"] => self.start(line.trim_end_matches('&')),
                _ => self.expect(line, if index + 1 == commands.len() { expected } else { "" }),
            }
        }
    }

    /// Runs a block once. If it has an expected output, its last line is a query that may be repeated.
    fn run_sql(&mut self, block: &str, expected: &str) {
        if self.jobs.is_empty() {
            self.start("cairn run");
        }
        let block = self.localize(block);
        self.write("block.sql", &block);
        let output = self.output(&format!("{PSQL} -f block.sql"));
        assert!(output.status.success(), "{block}{}", String::from_utf8_lossy(&output.stderr));
        if !expected.is_empty() {
            let mut query: Vec<&str> = block.lines().filter(|line| line.starts_with("\\connect")).collect();
            query.extend(block.lines().next_back());
            self.write("query.sql", &query.join("\n"));
            self.expect(&format!("{PSQL} -f query.sql"), expected);
        }
    }

    /// Saves a configuration. `cairn restore` validates it before it looks for the archive.
    fn check_configuration(&mut self, language: &str, block: &str) {
        self.write(&format!("cairn.{language}"), block);
        let with = self.output(&format!("cairn restore no-archive no-target --config cairn.{language}"));
        let without = self.output("cairn restore no-archive no-target");
        assert_eq!(String::from_utf8_lossy(&with.stderr), String::from_utf8_lossy(&without.stderr), "{block}");
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.directory.path().join(name), text).expect("the directory is writable");
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        for child in self.jobs.values_mut() {
            // An error means that the process has already exited.
            let _ = child.kill().and_then(|()| child.wait());
        }
        if std::thread::panicking() {
            for name in &self.logs {
                let log = fs::read_to_string(self.directory.path().join(format!("{name}.err")));
                eprintln!("--- {name} ---\n{}", log.unwrap_or_default());
            }
        }
    }
}

fn run_page(page: &str) {
    require_program("psql");
    let text = read(page);
    let blocks = blocks(&text);
    let mut terminal = Terminal::new();
    let mut executed = 0;
    for (index, &(language, block)) in blocks.iter().enumerate() {
        let expected = blocks.get(index + 1).filter(|next| next.0 == "output").map_or("", |next| next.1);
        match language {
            "sh" => terminal.run_sh(block, expected),
            "sql" => terminal.run_sql(block, expected),
            "yaml" | "toml" => terminal.check_configuration(language, block),
            "output" => assert!(matches!(blocks[index - 1].0, "sh" | "sql"), "{page}: output without a command"),
            "rust" | "shell" | "text" | "c" | "go" | "java" | "js" | "python" => {}
            _ => panic!("{page}: unknown fence language \"{language}\""),
        }
        executed += usize::from(matches!(language, "sh" | "sql"));
    }
    let (_, minimum) = PAGES.iter().find(|(name, _)| *name == page).expect("the page is listed");
    assert!(executed >= *minimum, "{page}: only {executed} blocks were run");
}

const CLUSTER_PAGES: [&str; 4] =
    ["docs/user/replication.md", "docs/user/sharding.md", "docs/user/backup.md", "docs/user/tutorial.md"];

#[test]
fn single_server_examples_work() {
    for (page, _) in PAGES.iter().filter(|(page, _)| !CLUSTER_PAGES.contains(page)) {
        run_page(page);
    }
}

#[test]
fn replication_examples_work() {
    run_page(CLUSTER_PAGES[0]);
}

#[test]
fn sharding_examples_work() {
    run_page(CLUSTER_PAGES[1]);
}

#[test]
fn backup_examples_work() {
    run_page(CLUSTER_PAGES[2]);
}

#[test]
fn the_tutorial_works() {
    run_page(CLUSTER_PAGES[3]);
}

#[test]
fn every_page_of_the_user_guide_is_tested() {
    for entry in fs::read_dir("../docs/user").expect("the user guide") {
        let page = format!("docs/user/{}", entry.expect("an entry").file_name().to_string_lossy());
        assert!(PAGES.iter().any(|(name, _)| *name == page), "{page} is missing from PAGES");
    }
}

#[test]
fn named_make_targets_exist() {
    let makefile = ["Makefile", "tests/long.mk", "bench-suite/bench.mk"].map(read).concat();
    assert!(makefile.contains("\nrun:\n\t$(SERVER) run\n"), "`make run` is no longer `cairn run`");
    for &(page, _) in PAGES {
        let text = read(page);
        let inline = text.split("`make ").skip(1);
        let fenced = blocks(&text).into_iter().flat_map(|(_, block)| block.lines());
        for rest in inline.chain(fenced.filter_map(|line| line.strip_prefix("make "))) {
            let target = rest.split([' ', '`']).next().unwrap_or_default();
            assert!(makefile.contains(&format!("\n{target}:")), "{page}: there is no target \"{target}\"");
        }
    }
}

#[test]
fn every_key_and_variable_is_documented() {
    let page = read("docs/user/configuration.md");
    let defaults = cairn(&["config", "default"]);
    let mut path: Vec<&str> = Vec::new();
    let mut names = Vec::new();
    for line in defaults.lines() {
        if line.trim_start().starts_with('#') {
            // The comment above a key ends with its variable in parentheses.
            let variable = line.rsplit_once("(CAIRN_").and_then(|(_, rest)| rest.strip_suffix(')'));
            names.extend(variable.map(|name| format!("CAIRN_{name}")));
        } else if let Some((key, value)) = line.split_once(':') {
            path.truncate((key.len() - key.trim_start().len()) / 2);
            path.push(key.trim_start());
            names.extend((!value.is_empty()).then(|| path.join(".")));
        }
    }
    assert!(names.len() > 100, "{names:?}");
    names.retain(|name| !page.contains(&format!("`{name}`")));
    assert!(names.is_empty(), "configuration.md lacks {names:?}");
}

#[test]
fn every_command_and_option_is_documented() {
    let page = read("docs/user/configuration.md");
    let options = page.clone() + &read("docs/user/shell.md");
    let help = cairn(&["--help"]);
    let listed = help.lines().skip_while(|line| *line != "Commands:").skip(1).take_while(|line| !line.is_empty());
    // Continuation lines of a description are indented further.
    let names = listed.filter(|line| !line.starts_with("   ")).filter_map(|line| line.split_whitespace().next());
    let names: Vec<&str> = names.collect();
    assert!(names.len() > 10, "{help}");
    for name in names {
        assert!(page.contains(&format!("`cairn {name}")), "configuration.md lacks `cairn {name}`");
        let help = cairn(&[name, "--help"]);
        let words = help.split(|c: char| !c.is_ascii_alphabetic() && c != '-');
        for option in words.filter(|word| word.starts_with("--") && *word != "--help") {
            assert!(options.contains(option), "the manual lacks {option} of `cairn {name}`");
        }
    }
}
