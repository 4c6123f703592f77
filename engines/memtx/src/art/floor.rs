//! Predecessor search, which every point read of an index block needs. It finds the first key of a backward
//! [`Walk`](super::Walk) without listing the children of any node.

use smallvec::SmallVec;

use super::Tree;
use super::edge::View;
use super::node::NodeRef;
use super::version::VersionRef;
use crate::sync::Guard;

/// An exclusive bound above every byte.
const ALL_BYTES: u16 = 256;

impl Tree {
    /// Returns the newest version of the greatest key that is at most `key`.
    pub(crate) fn floor<'g>(&self, key: &[u8], guard: &'g Guard) -> Option<VersionRef<'g>> {
        let child = |node: NodeRef<'g>, byte: u8| node.find(byte).map_or(View::Empty, |slot| slot.load(guard).view());
        // The candidates of each node are its terminal and its children below the bound.
        let mut path = SmallVec::<[(NodeRef<'g>, u16); 8]>::new();
        let (mut view, mut rest) = (self.root(guard).view(), key);
        while let View::Node(node) = view {
            let prefix = node.prefix();
            let shared = prefix.iter().zip(rest).take_while(|(own, wanted)| own == wanted).count();
            view = View::Empty;
            match (prefix.get(shared), rest.get(shared)) {
                (None, Some(&byte)) => {
                    path.push((node, byte.into()));
                    (view, rest) = (child(node, byte), &rest[shared + 1..]);
                }
                (None, None) => path.push((node, 0)),
                (own, wanted) if own < wanted => path.push((node, ALL_BYTES)),
                _ => {}
            }
        }
        if let View::Leaf(version) = view
            && version.key() <= key
        {
            return Some(version);
        }
        while let Some((node, bound)) = path.pop() {
            let candidate = match node.last_byte_below(bound) {
                Some(byte) => {
                    path.push((node, byte.into()));
                    child(node, byte)
                }
                None => node.terminal().load(guard).view(),
            };
            match candidate {
                View::Empty => {}
                View::Leaf(version) => return Some(version),
                View::Node(inner) => path.push((inner, ALL_BYTES)),
            }
        }
        None
    }
}
