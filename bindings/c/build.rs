//! Sets the linker options of the shared library.

fn main() {
    // The name under which the packages install it.
    println!("cargo::rustc-link-arg-cdylib=-Wl,-soname,libcairn.so");
    // Its threads and exit handlers outlive dlclose, so its code must stay mapped.
    println!("cargo::rustc-link-arg-cdylib=-Wl,-z,nodelete");
    println!("cargo::rerun-if-changed=build.rs");
}
