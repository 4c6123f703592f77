//! File and thread helpers that the cluster runtime shares with the node and the backup tools.

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// The permission bits of the group and of other users.
const NOT_OWNER: u32 = 0o077;
/// Nice value of background threads.
const BACKGROUND_NICE: libc::c_int = 10;

/// Writes a file atomically and durably.
pub fn write_file(file: &Path, bytes: &[u8]) -> io::Result<()> {
    let new = file.with_extension("new");
    std::fs::write(&new, bytes)?;
    std::fs::File::open(&new)?.sync_all()?;
    std::fs::rename(&new, file)?;
    sync_parent(file)
}

/// Syncs the directory that contains `path`, which makes a creation or rename durable.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    std::fs::File::open(parent)?.sync_all()
}

/// Makes an existing directory private, and with it everything inside. A failure is only logged: a mounted volume may
/// belong to another user.
pub fn make_private(directory: &Path) {
    let changed = std::fs::metadata(directory).and_then(|metadata| match metadata.permissions().mode() {
        mode if mode & NOT_OWNER == 0 => Ok(false),
        mode => std::fs::set_permissions(directory, Permissions::from_mode(mode & !NOT_OWNER)).map(|()| true),
    });
    let directory = directory.display();
    match changed {
        Ok(false) => {}
        Ok(true) => tracing::info!(%directory, "changed the mode of the directory to 0700"),
        Err(error) => tracing::warn!(%directory, %error, "cannot change the mode of the directory to 0700"),
    }
}

/// Gives the calling thread about a tenth of the normal scheduling weight.
pub fn lower_thread_priority() {
    // SAFETY: the call takes three numbers; 0 is the calling thread. Where it fails, the thread keeps its priority.
    unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, BACKGROUND_NICE) };
}
