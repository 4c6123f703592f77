//! File modes. Only the user who runs Cairn may read data directories, backups and archives.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// The permission bits of the group and of other users.
const NOT_OWNER: u32 = 0o077;

/// Makes every file and directory that this process creates private. The umask also covers the files of RocksDB and of
/// other libraries.
pub(crate) fn create_private_files() {
    // SAFETY: the call takes a number and cannot fail.
    unsafe { libc::umask(NOT_OWNER as libc::mode_t) };
}

/// Makes an existing directory private, and with it everything inside. A failure is only logged: a mounted volume may
/// belong to another user.
pub(crate) fn make_private(directory: &Path) {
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
