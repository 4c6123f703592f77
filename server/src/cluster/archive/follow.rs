//! Follows a database: each of its clusters, and where they stand together.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::convert::Infallible;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_base::Timestamp;
use cairn_base::seam::{Clock, SystemClock};
use cairn_raft::HistoryEnd;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::chapter::{Chapter, Log, Start, chapters};
use super::{Keeping, place_of};
use crate::cluster::backup::fetch;
use crate::cluster::frames::{self, Kind};
use crate::cluster::greeting::{Answer, Wish};
use crate::cluster::history::BEAT;
use crate::cluster::marks::{Mark, Told};
use crate::cluster::{Credentials, ask};
use crate::process;

/// Pause before another try.
const RETRY: Duration = Duration::from_secs(1);
/// Pause between two looks at what others have done.
const LOOK: Duration = Duration::from_millis(50);
/// Whoever leads says something more often than this.
const SILENCE: Duration = Duration::from_secs(10 * BEAT.as_secs());
/// After so long without a mark somebody should know why.
const PATIENCE: Duration = Duration::from_secs(30);
/// A mark like the one before it is written when that is so old.
pub(super) const DULL: Duration = Duration::from_secs(60);

/// What those who follow the clusters of one database know of each other.
#[derive(Default)]
pub(in crate::cluster) struct Together {
    /// Has the database said which clusters there are?
    is_told: Cell<bool>,
    /// Instances of its own cluster.
    home: RefCell<Vec<String>>,
    /// Those of others, by the clusters' names.
    others: RefCell<BTreeMap<String, Vec<String>>>,
    /// Marks that the archive does not know of yet.
    marks: RefCell<VecDeque<Mark>>,
    /// The newest one that the archive knows of.
    noted: RefCell<Option<Mark>>,
    /// What can be brought back of each cluster: from one entry to another. The database's own has no name.
    kept: RefCell<BTreeMap<String, (u64, u64)>>,
    /// Images are large: whoever has this gets one.
    turn: Arc<Mutex<()>>,
}

impl Together {
    /// Has everything been kept that belongs to a mark?
    fn is_restorable(&self) -> bool {
        let (noted, kept) = (self.noted.borrow(), self.kept.borrow());
        let Some(mark) = noted.as_ref() else { return false };
        let is_kept = |(cluster, index): (&str, u64)| {
            kept.get(cluster).is_some_and(|(from, upto)| (*from..=*upto).contains(&index))
        };
        let others = mark.others.iter().map(|(cluster, stand)| (cluster.as_str(), stand.index));
        others.chain([("", mark.home.index)]).all(is_kept)
    }
}

/// Waits until everything up to some mark can be brought back.
pub(in crate::cluster) async fn until_restorable(together: &Together) {
    while !together.is_restorable() {
        sleep(LOOK).await;
    }
}

/// Follows all clusters, also those that come later. Ends where it makes no sense to go on, with the reason.
pub(in crate::cluster) async fn follow_all(keeping: Rc<Keeping>, together: Rc<Together>) -> Result<Infallible, String> {
    let credentials = Credentials::read(&keeping.config)?;
    together.home.borrow_mut().push(keeping.peer.clone());
    let keeper = |cluster: &str| Keeper::new(&keeping, &credentials, &together, cluster);
    let mut tasks = JoinSet::new();
    tasks.spawn_local(keeper("")?.keep());
    tasks.spawn_local(hear_marks(keeping.clone(), credentials.clone(), together.clone()));
    let mut followed = BTreeSet::new();
    loop {
        let others: Vec<String> = together.others.borrow().keys().cloned().collect();
        for cluster in others.into_iter().filter(|cluster| !followed.contains(cluster)).collect::<Vec<_>>() {
            tasks.spawn_local(keeper(&cluster)?.keep());
            followed.insert(cluster);
        }
        if let Ok(Some(ended)) = timeout(LOOK, tasks.join_next()).await {
            let gone = ended.map_err(|error| error.to_string())??;
            followed.remove(&gone);
        }
    }
}

/// Hears where the clusters stand.
async fn hear_marks(keeping: Rc<Keeping>, credentials: Credentials, together: Rc<Together>) -> Result<String, String> {
    let mut told = String::new();
    for turn in 0.. {
        let peers = together.home.borrow().clone();
        let Err(reason) = hear_from(&peers[turn % peers.len()], &keeping, &credentials, &together).await;
        if !keeping.is_patient {
            return Err(reason);
        }
        if reason != told {
            process::tell(&format!("{reason}; trying again"));
            told = reason;
        }
        sleep(RETRY).await;
    }
    Ok(String::new())
}

async fn hear_from(
    peer: &str,
    keeping: &Keeping,
    credentials: &Credentials,
    together: &Together,
) -> Result<Infallible, String> {
    let (mut stream, _) = ask(peer, credentials, || Wish::Marks).await?;
    let (mut trouble, mut changing) = (String::new(), None::<Instant>);
    loop {
        let mut told = Told::hear(&mut stream).await?;
        if let (false, Ok(Some(mark))) = (keeping.is_patient, &told.mark) {
            // Whoever has nothing yet is of no interest to somebody who wants this moment.
            told.clusters.retain(|cluster, _| mark.others.contains_key(cluster));
        }
        together.others.replace(told.clusters);
        together.is_told.set(true);
        match told.mark {
            Ok(Some(mark)) => {
                together.marks.borrow_mut().push_back(mark);
                (trouble, changing) = (String::new(), None);
            }
            Ok(None) => match changing {
                Some(since) if since.elapsed() > PATIENCE => {
                    process::tell("somebody changes the schema: waiting for the end of that transaction");
                    changing = None;
                }
                since => changing = since.or(Some(Instant::now())),
            },
            Err(reason) if !keeping.is_patient => return Err(reason),
            Err(reason) if reason != trouble => {
                process::tell(&format!("{reason}: what is committed now can be brought back when all clusters answer"));
                trouble = reason;
            }
            Err(_) => {}
        }
    }
}

/// Why a cluster's history is not followed any more.
enum Ended {
    /// It does not go on behind the archive's end, or the chapter is long enough.
    Chapter,
    /// The connection is gone.
    Lost(String),
    /// The archive cannot be written.
    Broken(String),
}

/// Who follows one cluster.
struct Keeper {
    keeping: Rc<Keeping>,
    credentials: Credentials,
    together: Rc<Together>,
    /// Its name; none: the database's own.
    cluster: String,
    archive: PathBuf,
    /// Instances; the next one to ask comes first.
    peers: Vec<String>,
    newest: Option<Chapter>,
    /// It is its turn to get an image.
    turn: Option<OwnedMutexGuard<()>>,
    /// The mark that was written last, and when.
    marked: Option<(Mark, Instant)>,
}

/// Whoever leads the cluster.
struct Leader {
    address: String,
    /// The cluster's number.
    number: String,
}

impl Keeper {
    fn new(
        keeping: &Rc<Keeping>,
        credentials: &Credentials,
        together: &Rc<Together>,
        cluster: &str,
    ) -> Result<Self, String> {
        let archive = match cluster.is_empty() {
            true => keeping.archive.clone(),
            false => place_of(cluster, &keeping.archive),
        };
        std::fs::create_dir_all(&archive).map_err(|error| format!("cannot create {}: {error}", archive.display()))?;
        Ok(Self {
            keeping: keeping.clone(),
            credentials: credentials.clone(),
            together: together.clone(),
            cluster: cluster.to_owned(),
            newest: chapters(&archive)?.pop(),
            archive,
            peers: Vec::new(),
            turn: None,
            marked: None,
        })
    }

    /// Follows the cluster as long as it belongs to the database. Answers its name.
    async fn keep(mut self) -> Result<String, String> {
        let mut told = String::new();
        while self.is_wanted() {
            match self.follow().await {
                Ended::Chapter => self.newest = None,
                Ended::Broken(reason) => return Err(reason),
                Ended::Lost(reason) => {
                    let reason = if self.cluster.is_empty() { reason } else { format!("{}: {reason}", self.cluster) };
                    if !self.keeping.is_patient {
                        return Err(reason);
                    }
                    if reason != told {
                        process::tell(&format!("{reason}; trying again"));
                        told = reason;
                    }
                    sleep(RETRY).await;
                }
            }
        }
        self.together.kept.borrow_mut().remove(&self.cluster);
        Ok(self.cluster)
    }

    fn is_wanted(&self) -> bool {
        self.cluster.is_empty() || self.together.others.borrow().contains_key(&self.cluster)
    }

    /// Finds who leads. Whoever is asked may be the next to go.
    async fn leader(&mut self) -> Result<Leader, String> {
        if self.peers.is_empty() {
            self.peers = match self.cluster.is_empty() {
                true => self.together.home.borrow().clone(),
                false => self.together.others.borrow().get(&self.cluster).cloned().unwrap_or_default(),
            };
        }
        let peer = self.peers.pop().ok_or("nobody knows an instance of it")?;
        // An instance of another tier speaks for the database, unless it is asked about itself.
        let wish = || match self.cluster.is_empty() {
            true => Wish::Status,
            false => Wish::Itself(Box::new(Wish::Status)),
        };
        let (_, Answer::Status(status)) = ask(&peer, &self.credentials, wish).await? else {
            return Err(format!("{peer} does not say how things are"));
        };
        let leader = Leader { address: status.leads_at().unwrap_or(&peer).to_owned(), number: status.number };
        self.peers = status.instances.into_iter().map(|instance| instance.address).collect();
        if self.cluster.is_empty() {
            self.together.home.replace(self.peers.clone());
        }
        Ok(leader)
    }

    /// Adds to the newest chapter what is committed, as long as that works.
    async fn follow(&mut self) -> Ended {
        let leader = match self.leader().await {
            Ok(leader) => leader,
            Err(reason) => return Ended::Lost(reason),
        };
        let is_its = |chapter: &Chapter| chapter.start.cluster.is_empty() || chapter.start.cluster == leader.number;
        let newest = self.newest.take().filter(is_its);
        let chapter = match newest.filter(|chapter| !self.is_over(chapter)) {
            Some(chapter) => chapter,
            None => match self.begin(&leader).await {
                Ok(chapter) => chapter,
                Err(reason) => return Ended::Lost(reason),
            },
        };
        let ended = match chapter.open() {
            Ok(mut log) => {
                let ended = self.fill(&chapter, &mut log, &leader).await;
                log.sync().map_or_else(Ended::Broken, |()| ended)
            }
            Err(reason) => Ended::Broken(reason),
        };
        self.newest = Some(chapter);
        ended
    }

    /// Is a chapter long enough? It goes on until there can be another one.
    fn is_over(&mut self, chapter: &Chapter) -> bool {
        let age = SystemClock::new().wall_micros().saturating_sub(Timestamp(chapter.start.at).micros());
        let is_old = Duration::from_micros(age) > self.keeping.chapter;
        if is_old && self.turn.is_none() {
            self.turn = self.together.turn.clone().try_lock_owned().ok();
        }
        is_old && self.turn.is_some()
    }

    /// Begins a chapter with all rows of now.
    async fn begin(&mut self, leader: &Leader) -> Result<Chapter, String> {
        while !self.together.is_told.get() {
            sleep(LOOK).await;
        }
        let _turn = match self.turn.take() {
            Some(turn) => turn,
            None => self.together.turn.clone().lock_owned().await,
        };
        let Keeping { config, engines, .. } = &*self.keeping;
        let place = Chapter::place(&self.archive)?;
        let received = fetch(config, engines, &self.credentials, &leader.address, &place).await?;
        let start = Start {
            index: received.base.index,
            term: received.base.term,
            at: received.at.0,
            whole: if received.whole > received.base.index { received.whole } else { 0 },
            cluster: leader.number.clone(),
            is_part: self.cluster.is_empty() && !self.together.others.borrow().is_empty(),
        };
        let chapter = Chapter::begin(&self.archive, start)?;
        if self.keeping.is_patient {
            process::announce(&format!("a new part begins: {}", chapter.data().display()));
        }
        Ok(chapter)
    }

    /// Adds to a log what is committed behind it.
    async fn fill(&mut self, chapter: &Chapter, log: &mut Log, leader: &Leader) -> Ended {
        self.marked = match chapter.marks() {
            Ok(mut marks) => marks.pop().map(|last| (last, Instant::now())),
            Err(reason) => return Ended::Broken(reason),
        };
        let HistoryEnd { index, term } = log.end();
        let mut stream = match ask(&leader.address, &self.credentials, || Wish::History(index, term)).await {
            Ok((stream, _)) => stream,
            Err(reason) => return Ended::Lost(reason),
        };
        while !self.is_over(chapter) {
            let piece = match timeout(SILENCE, frames::read(&mut stream)).await {
                Ok(Ok((kind, piece))) if kind == Kind::History as u8 => piece,
                Ok(Ok(_)) => break,
                Ok(Err(_)) | Err(_) => return Ended::Lost("the leader has gone".to_owned()),
            };
            if let Err(reason) = log.add(&piece).and_then(|()| self.add_marks(chapter, log.end().index)) {
                return Ended::Broken(reason);
            }
            let from = chapter.start.index.max(chapter.start.whole);
            self.together.kept.borrow_mut().insert(self.cluster.clone(), (from, log.end().index));
            if !self.is_wanted() {
                break;
            }
        }
        Ended::Chapter
    }

    /// Notes where all clusters stood, beside the database's own log.
    fn add_marks(&mut self, chapter: &Chapter, upto: u64) -> Result<(), String> {
        let together = self.together.clone();
        let mut marks = together.marks.borrow_mut();
        while let Some(mark) = marks.pop_front_if(|mark| self.cluster.is_empty() && mark.home.index <= upto) {
            let (is_news, had_others) = match &self.marked {
                Some((last, when)) => (!mark.has_same_state(last) || when.elapsed() > DULL, !last.others.is_empty()),
                None => (true, chapter.start.is_part),
            };
            // Where there are no others, the log says it all.
            if is_news && (had_others || !mark.others.is_empty()) {
                // The end of an idle period distinguishes that period from an outage of the archiver.
                if let Some((last, _)) = self.marked.as_ref().filter(|(last, _)| !mark.has_same_state(last))
                    && let Some(idle) =
                        chapter.latest_mark().filter(|idle| idle.at > last.at && idle.has_same_state(last))
                {
                    chapter.add(&idle)?;
                }
                chapter.add(&mark)?;
                self.marked = Some((mark.clone(), Instant::now()));
            }
            chapter.set_latest_mark(&mark)?;
            together.noted.replace(Some(mark));
        }
        Ok(())
    }
}
