//! The Raft state and the log of a hosted arbiter. Its thread has no other work, so it syncs the log in place.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use cairn_base::seam::{OsRng, SystemClock};
use cairn_raft::{Base, Group, Settings};
use cairn_replica::{Committed, GroupJournal, Role};
use cairn_storage::{DataDir, Log, LogAdapter, LogHome, LogNote, Noted};
use cairn_txn::{Engines, LogIndex, NoApplier, Persisted, Shard, ShardConfig};
use cairn_wal::{Place, Wal};
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval};

use super::{Host, INPUTS_MAX, Input};
use crate::directory::{GROUP, Identity};
use crate::frames::Kind;
use crate::status::Status;
use crate::storage::wal_options;
use crate::transport::{Transport, packet};
use crate::version::ReporterRelease;
use crate::vitals::PendingSync;
use crate::{Error, TICK};

/// An open hosted arbiter.
pub(super) struct Voter {
    identity: Identity,
    group: RefCell<Group>,
    /// The shard has no engines, and only tracks the commit index.
    applied: RefCell<(Committed, Shard)>,
    log: Log,
    note: LogNote,
    /// The log is compacted after it has grown by this much.
    compaction_bytes: u64,
    transport: Transport,
    /// Set by each packet of the leader.
    pub(super) has_heard_leader: Cell<bool>,
    /// Set when the leader no longer has the entries that this arbiter lacks.
    pub(super) is_behind: Cell<bool>,
}

impl Voter {
    /// Recovers the log, which continues at `base` if there is one. Returns `None` if it has no Raft state.
    pub(super) fn open(
        host: &Host,
        dir: &DataDir,
        identity: &Identity,
        base: Option<&Base>,
    ) -> Result<Option<Self>, Error> {
        const FAILED: &str = "cannot recover the Raft log";
        let (log, note, clock) = (Log::new(|| {}), LogNote::of_cluster(dir), SystemClock::new());
        let commits = Box::new(LogAdapter::new(log.clone()));
        let mut shard = Shard::new(
            ShardConfig::default(),
            Engines::default(),
            commits,
            Box::new(NoApplier),
            Rc::new(clock),
            Persisted::default(),
        );
        let place = Place { disk: dir.disk.clone(), dir: dir.cluster_log() };
        let home = LogHome { place, options: wal_options(&host.config), device: None, noted: note.check()? };
        let restored = cairn_replica::restore(home, GROUP, &mut OsRng, &log, &mut shard, &[], base);
        let Some(restored) = restored.map_err(|error| Error::failed(FAILED, error))? else { return Ok(None) };
        let settings = Settings {
            id: identity.id,
            election_ticks: host.config.election_timeout.as_millis().div_ceil(TICK.as_millis()) as usize,
            heartbeat_ticks: 1,
            entry_bytes_max: 1 << 20,
            seed: u64::from_str_radix(&identity.cluster[..16], 16).unwrap_or(0),
        };
        let group = Group::open(settings, restored).map_err(|error| Error::failed(FAILED, error.to_string()))?;
        let address = format!("{}#{}", host.address, identity.cluster);
        let transport =
            Transport::start(identity.id, address, identity.cluster.clone(), host.credentials.clone(), clock)?;
        transport.follow(group.members().present());
        Ok(Some(Self {
            identity: identity.clone(),
            group: RefCell::new(group),
            applied: RefCell::new((Committed::behind(shard.durable_point().index), shard)),
            log,
            note,
            compaction_bytes: host.config.checkpoint_log_bytes,
            transport,
            has_heard_leader: Cell::new(false),
            is_behind: Cell::new(false),
        }))
    }

    /// Returns the arbiter's own view of its group.
    pub(super) fn status(&self) -> Status {
        let mut status = Status::of(&self.group.borrow(), &self.identity.cluster_name);
        status.number.clone_from(&self.identity.cluster);
        status.reporter.clone_from(&self.identity.name);
        status.join_addresses.clone_from(&self.identity.sent_to);
        (status.is_closed, status.release) = (true, ReporterRelease::CURRENT);
        status
    }

    /// Returns whether the log must continue at `base`. If so, this voter must process no further input.
    pub(super) fn accepts(&self, base: &mut Base) -> bool {
        self.group.borrow_mut().accepts_snapshot(base)
    }

    /// Takes part in the group. Completes only when the log has failed.
    pub(super) async fn drive(&self, inputs: &mut mpsc::Receiver<Input>) -> Result<(), Error> {
        let mut tick = interval(TICK);
        // A burst of missed ticks would let it vote while the leader's lease still holds.
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                Some(input) = inputs.recv() => self.take(input),
                _ = tick.tick() => {
                    self.group.borrow_mut().tick();
                    self.transport.core_ticked();
                }
            }
            std::iter::from_fn(|| inputs.try_recv().ok()).take(INPUTS_MAX).for_each(|input| self.take(input));
            while self.turn()? {}
            if self.log.since_checkpoint() >= self.compaction_bytes {
                self.compact()?;
            }
        }
    }

    fn take(&self, input: Input) {
        match input {
            Input::Connected(from, address) => self.transport.learn_address(from, address),
            Input::Frame(from, kind, payload) => self.take_frame(from, kind, payload),
            Input::Status(from, _) if self.group.borrow().members().is_expelled(from) => {}
            Input::Status(_, answer) => drop(answer.send(self.status())),
        }
    }

    fn take_frame(&self, from: u64, kind: u8, payload: bytes::Bytes) {
        let mut group = self.group.borrow_mut();
        let index = payload.first_chunk().map_or(0, |index| u64::from_le_bytes(*index));
        if kind == Kind::Shared as u8 {
            group.forget_shared(index);
        } else if kind == Kind::Behind as u8 {
            self.is_behind.set(group.lacks(index));
        } else if kind == Kind::Messages as u8
            && let Ok(packet) = packet(from, payload)
        {
            for message in packet.messages {
                if !group.step(message) {
                    tracing::debug!(member = from, "ignored an invalid Raft message");
                }
            }
            group.answered(from, packet.heeded);
            if group.leader() == Some(from) {
                self.transport.heed(from, packet.sent);
                self.has_heard_leader.set(true);
            }
        }
    }

    /// Sends, applies and syncs what is ready. Returns whether that may have made more ready.
    fn turn(&self) -> Result<bool, Error> {
        let (group, journal) = (&mut *self.group.borrow_mut(), &mut GroupJournal { log: &self.log, group: GROUP });
        group.persisted(self.log.with(|wal| wal.synced()).into());
        let turn = group.turn(journal)?;
        self.transport.committed(group.status().committed);
        self.transport.send(turn.messages);
        let has_entries = !turn.committed.is_empty();
        if has_entries {
            let (committed, shard) = &mut *self.applied.borrow_mut();
            committed.add(turn.committed);
            committed.apply(group, journal, Role::Arbiter(shard))?;
            drop(shard.take_events());
            self.transport.follow(group.members().present());
        }
        if let Some((member, first)) = turn.behind {
            self.transport.send_behind(member, first);
        }
        let has_written = self.log.with(|wal| wal.synced().next() < wal.next_index());
        if has_written {
            PendingSync::during(|| self.log.with(Wal::sync))?;
        }
        Ok(has_entries || has_written)
    }

    /// Releases the segments whose entries all replicas have.
    fn compact(&self) -> Result<(), Error> {
        let (log, mut group) = (&self.log, self.group.borrow_mut());
        log.checkpointed(log.since_checkpoint());
        let written = group.compact(0, &mut GroupJournal { log, group: GROUP })?;
        let (synced, from) = (PendingSync::during(|| log.with(Wal::sync))?, LogIndex::from(group.needed_from(written)));
        self.note.write(Noted { synced, from })?;
        log.with(|wal| wal.truncate_before(from))?;
        Ok(())
    }
}
