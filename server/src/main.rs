//! The `cairn` binary: the library's [`cairn::main`] with the built-in engines, and mimalloc as the allocator.

mod allocator;

#[global_allocator]
static ALLOCATOR: allocator::Allocator = allocator::Allocator;

fn main() {
    cairn::main(&[])
}
