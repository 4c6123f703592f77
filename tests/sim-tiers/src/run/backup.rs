//! Backups under load. Each log is cut at the backup point, and the server's restore decides the prepared transactions.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use cairn_cluster::BoxError;
use cairn_engine_api::Op;
use cairn_memtx::{MEMTX_CODE, Memtx, MemtxConfig};
use cairn_sql_catalog::spaces::FIRST_USER_SPACE;
use cairn_sql_session::{BackupPoint, BackupPointSession, RestoredCluster};
use cairn_txn::record::RecordView;
use cairn_txn::{Engine, Engines, NoApplier, Persisted, Shard, ShardConfig};
use tokio::sync::oneshot;

use super::Run;
use crate::log::Log;
use crate::time::SECOND;
use crate::workload::marks::parse_mark;
use crate::world::COORDINATOR;

impl Run {
    /// Takes a backup of replica sets without Raft, and checks the marks that a restore finds in it.
    pub(super) fn back_up(&mut self) {
        let Some(core) = self.sets[0].core() else { return };
        let (known, (sender, mut taken)) = (self.world.ledger.marks.known(), oneshot::channel());
        self.sets[0].spawn(async move {
            let point = async { BackupPointSession::new(&core).ok()?.take_backup_point().await.ok()? };
            drop(sender.send(point.await));
        });
        self.run_at_most(SECOND, |_| !taken.is_empty());
        let Ok(Some(point)) = taken.try_recv() else { return };
        self.world.trace(format_args!("{point:?}"));
        let anomaly = match self.restored_marks(&point) {
            Ok(marks) => self.world.ledger.marks.backup_anomaly(&marks, &known),
            Err(error) => Some(format!("the restore has failed: {error}")),
        };
        if let Some(anomaly) = anomaly {
            self.world.violate("backup", anomaly);
        }
    }

    /// Returns the mark of each row in the restored cluster.
    fn restored_marks(&self, point: &BackupPoint) -> Result<Vec<i64>, BoxError> {
        let copy = |name: &str, end: &Persisted| {
            let disk = self.sets.iter().find_map(|set| set.members[0].disk_of(name)).expect("the shard exists");
            Log::open(Rc::new(disk.copy_up_to(end.index)))
        };
        let home = copy(COORDINATOR, &point.home);
        let others: Vec<Log> = point.others.iter().map(|(name, end)| copy(name, end)).collect();
        let mut cluster = RestoredCluster::from_primary(&mut self.recover(&home)?, format!("cairn:{:032}", 0))?;
        for log in &others {
            cluster.learn_commits(&mut self.recover(log)?)?;
        }
        let mut marks = stored_marks(&home)?;
        for log in &others {
            cluster.take_over(&mut self.recover(log)?)?;
            marks.extend(stored_marks(log)?);
        }
        Ok(marks)
    }

    fn recover(&self, log: &Log) -> Result<Shard, BoxError> {
        let engine: Arc<dyn Engine> = Arc::new(Memtx::open(MemtxConfig { memory_bytes_max: None }, None, &|_, _| {})?);
        let (engines, clock) = (Engines::new([(MEMTX_CODE, engine)]), Rc::new(self.world.time.clock()));
        let (writer, applier) = (Box::new(log.clone()), Box::new(NoApplier));
        let mut shard = Shard::new(ShardConfig::default(), engines, writer, applier, clock, Persisted::default());
        for (index, record) in log.records() {
            shard.replay(&record, index)?;
        }
        shard.finish_recovery()?;
        Ok(shard)
    }
}

fn stored_marks(log: &Log) -> Result<Vec<i64>, BoxError> {
    let mut rows = BTreeMap::new();
    for (_, record) in log.records() {
        for op in RecordView::parse(&record)?.ops() {
            match op? {
                Op::Put { space, key, value } if space.number() >= FIRST_USER_SPACE => {
                    rows.insert((space, key.to_vec()), parse_mark(&String::from_utf8_lossy(value)));
                }
                Op::Delete { space, key } => {
                    rows.remove(&(space, key.to_vec()));
                }
                Op::DropSpace { space } => rows.retain(|(own, _), _| *own != space),
                Op::Put { .. } | Op::CreateSpace { .. } => {}
            }
        }
    }
    Ok(rows.into_values().flatten().collect())
}
