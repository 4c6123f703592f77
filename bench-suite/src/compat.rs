//! Former names of renamed public items. The modules that had them re-export the submodules below.

use std::path::Path;

use crate::machine::Machine;
use crate::meter::{Clock, Meter};

pub(crate) mod counts {
    pub use crate::counts::print as tell;
}

pub(crate) mod disk {
    pub use crate::disk::{Counters as Done, counters as done, flush_dirty_pages as settle};
}

pub(crate) mod meter {
    pub use crate::meter::Section as Stretch;
}

pub(crate) mod server {
    pub use crate::server::{
        PauseGuard as Alone, Persistence as Keeps, Sharded as Spread, Transport as Way, sharded_schema as spread_schema,
    };
}

pub(crate) mod subjects {
    pub use crate::server::subjects::{Transport as Way, pause_others as alone};
}

impl Machine {
    /// Former name of [`Self::describe`].
    #[deprecated(note = "renamed to `describe`")]
    pub fn look(directory: &Path) -> Self {
        Self::describe(directory)
    }
}

impl Meter {
    /// Former name of [`Self::section`].
    #[deprecated(note = "renamed to `section`")]
    pub fn stretch(&mut self, name: &str, clock: Clock, work: impl FnOnce() -> u64) {
        self.section(name, clock, work);
    }
}
