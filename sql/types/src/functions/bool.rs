//! Boolean functions. AND, OR and NOT are expression nodes, not functions.

use crate::functions::declare::{f, functions};

functions! {
    2515 booland_statefunc(BOOL, BOOL) -> BOOL = f!(|a: bool, b: bool| a && b);
    2516 boolor_statefunc(BOOL, BOOL) -> BOOL = f!(|a: bool, b: bool| a || b);
}
