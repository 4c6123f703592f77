//! Resource usage of a server process, read from `/proc`: memory, open files and scheduling state.

use std::path::PathBuf;

/// Watches one process.
#[derive(Debug)]
pub struct Vitals {
    process: PathBuf,
    /// Resident bytes at the first check, after warm-up.
    memory_bytes: Option<u64>,
    open_files: usize,
}

impl Vitals {
    /// Starts watching a process.
    pub fn new(pid: u32) -> Self {
        let mut vitals = Self { process: PathBuf::from(format!("/proc/{pid}")), memory_bytes: None, open_files: 0 };
        vitals.open_files = vitals.open_files();
        vitals
    }

    /// Resident memory now, in bytes.
    pub fn memory_bytes(&self) -> u64 {
        let status = std::fs::read_to_string(self.process.join("status")).expect("the process is running");
        let line =
            status.lines().find_map(|line| line.strip_prefix("VmRSS:")).expect("the field is in /proc/PID/status");
        let kib: u64 = line.trim().trim_end_matches(" kB").parse().expect("a number");
        kib * 1024
    }

    /// Returns the user and system CPU time of all threads so far, in whole seconds.
    pub fn cpu_seconds(&self) -> u64 {
        const TICKS_PER_SECOND: u64 = 100;
        let stat = std::fs::read_to_string(self.process.join("stat")).expect("the process is running");
        let (_, after_name) = stat.rsplit_once(") ").expect("the name is in parentheses");
        let ticks = after_name.split(' ').skip(11).take(2).map(|field| field.parse::<u64>().expect("a number"));
        ticks.sum::<u64>() / TICKS_PER_SECOND
    }

    /// Returns whether the main thread is sleeping.
    pub fn sleeps(&self) -> bool {
        let status = std::fs::read_to_string(self.process.join("status")).expect("the process is running");
        let state =
            status.lines().find_map(|line| line.strip_prefix("State:")).expect("the field is in /proc/PID/status");
        state.trim().starts_with('S')
    }

    /// Returns the number of open file descriptors, including sockets.
    pub fn open_files(&self) -> usize {
        std::fs::read_dir(self.process.join("fd")).expect("the process is running").count()
    }

    /// Fails when memory has grown by more than `growth_max` bytes since the first call, or when files stay open.
    pub fn check(&mut self, growth_max: u64) {
        let memory = self.memory_bytes();
        let first = *self.memory_bytes.get_or_insert(memory);
        println!("memory {} MiB, {} open files", memory >> 20, self.open_files());
        assert!(
            memory <= first + growth_max,
            "memory grew from {} MiB to {} MiB: probable leak",
            first >> 20,
            memory >> 20
        );
        // The server closes connections asynchronously.
        let what = format!("the open files return to about {}", self.open_files);
        crate::eventually(5, &what, || self.open_files() <= self.open_files + 8);
    }
}
