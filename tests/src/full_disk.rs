//! Two ways to simulate a full disk: a small tmpfs, if the tests may mount one, and a preloaded library that prevents
//! files from growing and needs no privileges.

use std::path::PathBuf;
use std::process::Command;

use crate::Server;
use crate::faults::{Fault, Faults};

/// A disk that a test can fill and free.
pub trait FillDisk {
    /// Prevents all files from growing.
    fn fill(&self);
    /// Makes space available again.
    fn free(&self);
}

/// A full disk simulated by fault injection. As on a real disk, allocated blocks remain writable. See
/// [`faults`](crate::faults) for the setting that the server needs.
pub struct Preloaded(Faults);

impl Preloaded {
    /// Makes `server` run on such a disk from its next start on.
    pub fn new(server: &mut Server) -> Self {
        Self(Faults::new(server))
    }
}

impl FillDisk for Preloaded {
    fn fill(&self) {
        self.0.arm(&Fault { operation: "grow", answer: "enospc", first: 1, count: 0, pattern: "*" });
    }

    fn free(&self) {
        self.0.disarm();
    }
}

/// A small tmpfs over a server's data directory; unmounted when dropped.
pub struct Tmpfs {
    path: PathBuf,
}

/// The file that fills a [`Tmpfs`]. The server ignores it.
const BALLAST: &str = "log/ballast";

impl Tmpfs {
    /// Mounts a tmpfs of `mib` MiB. If mounting is not permitted, prints the reason and returns `None`.
    pub fn mount(server: &Server, mib: u32) -> Option<Self> {
        let path = server.data();
        std::fs::create_dir_all(&path).expect("the mount point can be made");
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", &format!("size={mib}m"), "tmpfs"]).arg(&path);
        match mount.output() {
            Ok(output) if output.status.success() => Some(Self { path }),
            Ok(output) => {
                eprintln!("SKIPPED: cannot mount a tmpfs: {}", String::from_utf8_lossy(&output.stderr).trim());
                None
            }
            Err(error) => {
                eprintln!("SKIPPED: cannot mount a tmpfs: {error}");
                None
            }
        }
    }
}

impl FillDisk for Tmpfs {
    fn fill(&self) {
        let mut file = std::fs::File::create(self.path.join(BALLAST)).expect("a file can be made");
        let zeros = vec![0; 1 << 16];
        // Write until ENOSPC.
        while std::io::Write::write_all(&mut file, &zeros).is_ok() {}
    }

    fn free(&self) {
        std::fs::remove_file(self.path.join(BALLAST)).expect("the disk was filled");
    }
}

impl Drop for Tmpfs {
    fn drop(&mut self) {
        // The server may still be exiting, so unmount lazily.
        let _ = Command::new("umount").arg("-l").arg(&self.path).status();
    }
}
