//! Ordered traversal of a space's tree and blocks together.
//!
//! A reader must read the tree before the blocks. A walk therefore takes one group of leaves first, and ends at the
//! last of them unless the tree has no more in the range.

use std::cmp::Ordering;
use std::ops::{Bound, ControlFlow};

use cairn_engine_api::{Direction, KeyRange};

use crate::art::VersionRef;
use crate::blocks::{BlockKey, BlockScan};
use crate::cursor::Group;
use crate::space::Space;
use crate::sync::Guard;

/// Passes the first keys of `range` to `visit`, each with its newest version in the tree and its key in a block, of
/// which at least one exists. Stops when `visit` breaks, or after `leaves_max` keys of the tree. Returns the last key
/// visited, or `None` if the range is exhausted.
#[inline]
pub(crate) fn walk_merged<'g>(
    space: &'g Space,
    mut range: KeyRange<'g>,
    direction: Direction,
    leaves_max: usize,
    guard: &'g Guard,
    mut visit: impl FnMut(Option<VersionRef<'g>>, Option<BlockKey<'g>>) -> ControlFlow<()>,
) -> Option<Vec<u8>> {
    let forward = direction == Direction::Forward;
    let mut group = Group::new();
    space.tree.walk(if forward { range.start } else { range.end }, direction, guard).next_group(leaves_max, &mut group);
    let leaves = &group[..group.partition_point(|leaf| range.contains(leaf.key()))];
    let last = leaves.last().filter(|_| leaves.len() >= leaves_max).map(|leaf| leaf.key());
    match last {
        Some(last) if forward => range.end = Bound::Included(last),
        Some(last) => range.start = Bound::Included(last),
        None => {}
    }
    let earlier = if forward { Ordering::Less } else { Ordering::Greater };
    let mut keys = BlockScan::new(&space.blocks, range, direction, guard).peekable();
    for &leaf in leaves {
        let leaf_key = leaf.key();
        while let Some(key) = keys.next_if(|key| key.compare(leaf_key) == earlier) {
            if visit(None, Some(key)).is_break() {
                return Some(key.joined());
            }
        }
        if visit(Some(leaf), keys.next_if(|key| key.compare(leaf_key).is_eq())).is_break() {
            return Some(leaf_key.to_vec());
        }
    }
    match keys.find(|key| visit(None, Some(*key)).is_break()) {
        Some(key) => Some(key.joined()),
        None => last.map(<[u8]>::to_vec),
    }
}
