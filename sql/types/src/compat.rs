//! Former names of public items. Each submodule is re-exported by the module of the same name.

use crate::ty::TypeId;

pub(crate) mod datetime {
    pub use crate::datetime::LocalTimeType as Season;
    pub use crate::datetime::ZoneAbbreviation as Letters;
}

pub(crate) mod extension {
    pub use crate::extension::provider_of as home_of;
}

pub(crate) mod functions {
    pub use crate::functions::variadic_form as spread;
}

pub(crate) mod kernel {
    pub use crate::kernel::NoCatalogHost as Nameless;
}

pub(crate) mod large {
    pub use crate::large::check_low_memory as check_shortage;
    pub use crate::large::is_offloaded as is_elsewhere;
    pub use crate::large::offloaded as elsewhere;
    pub use crate::large::set_low_memory as set_short;
}

pub(crate) mod password {
    pub use crate::password::stored_password as kept;
}

pub(crate) mod ty {
    pub use crate::ty::TypeAnnotations as Said;
}

impl TypeId {
    /// Former name of [`Self::is_oid_alias`].
    #[deprecated(note = "renamed to `is_oid_alias`")]
    #[inline]
    pub const fn is_registered(self) -> bool {
        self.is_oid_alias()
    }

    /// Former name of [`Self::is_user_defined`].
    #[deprecated(note = "renamed to `is_user_defined`")]
    #[inline]
    pub const fn is_users(self) -> bool {
        self.is_user_defined()
    }
}
