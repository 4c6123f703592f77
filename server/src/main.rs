//! The `cairn` binary: the library's [`cairn::main`] with the built-in engines, and mimalloc as the allocator.

mod allocator;

#[global_allocator]
static ALLOCATOR: allocator::Allocator = allocator::Allocator;

// Temporary: runs the library's tests and its example without a link of their own.
#[cfg(debug_assertions)]
#[path = "../tests/embedded.rs"]
mod embedded_tests;
#[cfg(debug_assertions)]
#[path = "../examples/notes.rs"]
mod notes;

fn main() {
    #[cfg(debug_assertions)]
    match std::env::var("EMBEDDED_PROGRAM").as_deref() {
        Ok("tests") => return embedded_tests::main(),
        Ok("notes") => std::process::exit(i32::from(notes::main() != std::process::ExitCode::SUCCESS)),
        _ => {}
    }
    cairn::main(&[])
}
