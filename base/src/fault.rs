//! Deliberate bugs, which prove that the tests can detect them.
//!
//! In a normal build, `fault!(Name)` is the literal `false`. With the feature `deliberate-bugs`, which only test builds
//! enable, it returns whether that bug is switched on in this process. Each bug is one line of production code, and one
//! tool must detect it: the single-node simulator for `Fault::ALL`, the replica set simulator for `Fault::CLUSTER`, the
//! sharding simulator for `Fault::TIERS`, and memtx's model checker, sanitizers or torture test for `Fault::THREADS`.

/// Returns whether this deliberate bug is switched on. Always `false` without the feature `deliberate-bugs`.
#[cfg(not(feature = "deliberate-bugs"))]
#[macro_export]
macro_rules! fault {
    ($name:ident) => {
        false
    };
}

/// Returns whether this deliberate bug is switched on. Always `false` without the feature `deliberate-bugs`.
#[cfg(feature = "deliberate-bugs")]
#[macro_export]
macro_rules! fault {
    ($name:ident) => {
        $crate::fault::is_on($crate::fault::Fault::$name)
    };
}

#[cfg(feature = "deliberate-bugs")]
pub use selected::*;

#[cfg(feature = "deliberate-bugs")]
mod selected {
    use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

    macro_rules! faults {
        (simulator { $($name:ident: $what:literal,)* } cluster { $($split:ident: $which:literal,)* } tiers { $($far:ident: $why:literal,)* } threads { $($race:ident: $how:literal,)* }) => {
            /// The deliberate bugs.
            #[derive(Clone, Copy, PartialEq, Eq, Debug)]
            pub enum Fault {
                $(#[doc = $what] $name,)*
                $(#[doc = $which] $split,)*
                $(#[doc = $why] $far,)*
                $(#[doc = $how] $race,)*
            }

            impl Fault {
                /// The bugs that the single-node simulator must detect.
                pub const ALL: &[Self] = &[$(Self::$name,)*];

                /// The bugs in replication.
                pub const CLUSTER: &[Self] = &[$(Self::$split,)*];

                /// The bugs in transactions across replica sets.
                pub const TIERS: &[Self] = &[$(Self::$far,)*];

                /// The bugs in shared memory, which the simulators cannot detect.
                pub const THREADS: &[Self] = &[$(Self::$race,)*];

                /// Describes the bug.
                pub const fn what(self) -> &'static str {
                    match self {
                        $(Self::$name => $what,)*
                        $(Self::$split => $which,)*
                        $(Self::$far => $why,)*
                        $(Self::$race => $how,)*
                    }
                }
            }
        };
    }

    faults! { simulator {
        SkipPointValidation: "a commit does not validate the rows it read",
        SkipRangeValidation: "a commit does not validate the ranges it read",
        SkipGuards: "a commit does not validate what constraints read",
        ForgetTheWindow: "what the window of recent commits has forgotten counts as unchanged",
        ReuseATimestamp: "a commit takes the timestamp of the one before",
        TwoHolders: "a lock is granted whoever holds it",
        NoCatchUp: "a lock is granted without looking for a newer version",
        LostWakeUp: "a released lock wakes nobody",
        NoDeadlockSearch: "nobody looks for deadlocks",
        OrphansStay: "a transaction that was dropped is never cleaned up",
        AnswerUnstableReads: "a reader of unstable versions is answered at once",
        WatermarkIgnoresSnapshots: "the watermark passes open snapshots",
        OverlayForgetsEarly: "the overlay drops versions that the slow engine has not applied",
        ScanSkipsTheOverlay: "scans do not look at the overlay",
        PreparedReadsLapse: "others may write what a prepared transaction has read",
        RestartForgetsLocks: "a start does not give prepared transactions their locks back",
        RollbackKeepsWrites: "ROLLBACK TO keeps what was written",
        RestartKeepsWrites: "a statement that runs again keeps what it wrote",
        ApplyOutOfOrder: "durable records go to the engines newest first",
        CheckpointClaimsTooMuch: "a checkpoint claims what a slow engine has not applied",
        AnswerBeforeSync: "records are called durable when they are submitted",
        IgnoreAFailedSync: "a failed write or sync of the log is ignored",
        TruncateTooFar: "a checkpoint releases the log up to the newest record",
        GroupsOutOfOrder: "the log writes the newest group first",
        SkipTheChecksum: "frames are not checked against their checksum",
        ReadTheEndOnce: "recovery believes one read of the log's end",
        NoRewrite: "recovery does not write again what no batch vouches for",
        NoWitness: "recovery cuts the log at damage without looking behind it",
        CollectTooMuch: "memtx collects up to the newest commit, whatever the watermark",
        ImageNotSynced: "memtx renames an image that is not synced",
        ImageNameNotSynced: "memtx does not sync the directory of a new image",
        CursorSkipsARow: "a memtx cursor loses a row between two rounds",
    } cluster {
        AnswerWithoutQuorum: "a commit counts as soon as the leader has it on its disk",
        AcknowledgeBeforeSync: "a follower acknowledges what it has not synced",
        VoteBeforeSync: "a vote leaves before it is synced",
        VoteAfterStart: "an instance votes right after its start, though it may have promised to wait",
        LeaseWithoutQuorum: "a leader answers as long as it has heard from nobody else",
        ServeTooEarly: "a new leader serves before it has applied what was committed before",
        ImageForgetsTheTail: "an image throws away what the instance has acknowledged behind it",
        ArbiterForgets: "an arbiter forgets entries that a copy still lacks",
    } tiers {
        CountBeforeAllPromise: "a transaction over several clusters counts before all of them have promised",
        ForgetTooEarly: "it is forgotten that a transaction has committed before all logs have that",
        RestOnUnstable: "a commit on one cluster does not wait until the log at home has what it rests on",
        ReadOldNews: "statements do not wait until a cluster has heard what has committed",
        OvertakeNews: "a commit reaches a cluster ahead of an earlier one while somebody is about to read there",
        TwoMoments: "a transaction may commit while somebody opens the snapshots of several clusters",
        MoveUnderWriters: "rows move to other clusters while transactions are at work on them",
        MoveWithoutChanges: "a table leaves its clusters without what was committed there while it was copied",
        LookAtOldPlaces: "who has an older snapshot looks for rows where they have moved since",
    } threads {
        PublishRelaxed: "memtx publishes an edge of the tree without ordering what it leads to",
        FreeAtOnce: "memtx frees what it has replaced without waiting for readers",
        LinkLate: "memtx publishes a new version before it links the older ones to it",
        LoseMemory: "memtx counts memory as freed and does not free it",
    } }

    /// 0: none; otherwise one more than the bug's number.
    static ON: AtomicU32 = AtomicU32::new(0);

    /// Switches one bug on in this process, or all off.
    pub fn switch(fault: Option<Fault>) {
        ON.store(fault.map_or(0, |fault| fault as u32 + 1), Relaxed);
    }

    /// Switches on the bug that an environment variable names, or all off if it is not set. Returns an unknown name as
    /// the error.
    pub fn switch_from_environment(variable: &str) -> Result<(), String> {
        let Ok(name) = std::env::var(variable) else {
            switch(None);
            return Ok(());
        };
        let mut all = Fault::ALL.iter().chain(Fault::CLUSTER).chain(Fault::TIERS).chain(Fault::THREADS);
        let fault = all.find(|fault| format!("{fault:?}") == name).ok_or(name)?;
        switch(Some(*fault));
        Ok(())
    }

    /// Returns whether this bug is switched on.
    pub fn is_on(fault: Fault) -> bool {
        ON.load(Relaxed) == fault as u32 + 1
    }
}
