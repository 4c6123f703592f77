//! Copies of a window on other cores. A copy shares the runs and segments, and has only its own lists and hash index.

use std::collections::VecDeque;
use std::sync::Arc;

use cairn_base::Timestamp;

use super::Window;

impl Window {
    /// Creates an empty copy. Only [`Self::follow`] changes it.
    pub(crate) fn new_copy() -> Self {
        Self { is_copy: true, ..Self::new(Timestamp::ZERO, usize::MAX, usize::MAX) }
    }

    /// Makes this copy equal to a later state of its window. Usually that takes constant time for each new commit.
    pub(crate) fn follow(&mut self, source: &Self) {
        debug_assert!(self.is_copy);
        self.tail.follow(&source.tail);
        self.backlogs.follow(&source.backlogs);
        if self.fingerprint() != source.fingerprint() {
            follow_list(&mut self.segments, &source.segments);
            follow_list(&mut self.large, &source.large);
            self.bulk_loads.clone_from(&source.bulk_loads);
            clone_if_changed(&mut self.created, &source.created);
            clone_if_changed(&mut self.space_changes, &source.space_changes);
        }
        (self.floor, self.newest, self.additions) = (source.floor, source.newest, source.additions);
        (self.sorted_keys, self.large_keys_min) = (source.sorted_keys, source.large_keys_min);
    }

    /// Changes whenever anything but the tail and the backlogs does: without an addition, a list can only get shorter.
    fn fingerprint(&self) -> (u64, [usize; 5]) {
        let Self { segments, large, bulk_loads, created, space_changes, .. } = self;
        (self.additions, [segments.len(), large.len(), bulk_loads.len(), created.len(), space_changes.len()])
    }
}

fn clone_if_changed<T: Clone + PartialEq>(own: &mut T, source: &T) {
    if own != source {
        own.clone_from(source);
    }
}

/// Keeps the elements that both lists have in common, because other cores use their reference counts too.
fn follow_list<T>(own: &mut VecDeque<Arc<T>>, source: &VecDeque<Arc<T>>) {
    while own.pop_front_if(|oldest| source.front().is_none_or(|first| !Arc::ptr_eq(oldest, first))).is_some() {}
    let common: usize = own.iter().zip(source).take_while(|(a, b)| Arc::ptr_eq(a, b)).count();
    own.truncate(common);
    own.extend(source.range(common..).cloned());
}
