//! Executes statements on all subjects in turn, times them and compares their results.

use std::path::Path;
use std::time::Instant;

use tokio::runtime::Runtime;
use tokio_postgres::{Client, SimpleQueryMessage};

use super::Options;
use crate::error::BenchError;
use crate::run::{Metric, Run};
use crate::server::{Subject, client, subjects};
use crate::{interleave, stats};

/// PostgreSQL's settings for data that is in memory.
const POSTGRES_SETTINGS: &str = "set jit = off; set random_page_cost = 1.1; set maintenance_work_mem = '256MB'";

/// The rows of a result as text, followed by a row with the count from its command tag.
type Answer = Vec<Vec<Option<String>>>;

/// The executions of one sample.
#[derive(Default)]
struct Sample {
    millis: Vec<f64>,
    answers: Vec<Answer>,
}

/// A statement that is being measured.
struct Case<'a> {
    name: &'a str,
    /// Each subject's wrong answers so far, or `None` once the statement has failed there.
    wrong: Vec<Option<usize>>,
}

impl Case<'_> {
    fn add(&self, subject: &Subject, metric: &str, value: f64, run: &mut Run) {
        run.add(&[("statement".to_owned(), self.name.to_owned())], &subject.name, &Metric::lower(metric), value);
    }

    fn finish(self, subjects: &[Subject], run: &mut Run) {
        for (subject, wrong) in subjects.iter().zip(&self.wrong) {
            if let Some(wrong) = wrong {
                self.add(subject, "wrong answers", *wrong as f64, run);
            }
        }
    }
}

/// The running subjects, each with its connection.
pub(super) struct Runner<'a> {
    options: &'a Options,
    clients: Vec<Client>,
    pub(super) subjects: Vec<Subject>,
    runtime: Runtime,
}

impl<'a> Runner<'a> {
    /// Starts the subjects and connects to them.
    pub(super) fn start(options: &'a Options, run: &mut Run, directory: &Path) -> Result<Self, BenchError> {
        let subjects = subjects::start(&options.subjects, run, directory)?;
        let runtime = client::runtime()?;
        let open = |subject| runtime.block_on(connect(subject)).map_err(|error| client::failed(subject, &error));
        let clients = subjects.iter().map(open).collect::<Result<_, _>>()?;
        Ok(Self { options, clients, subjects, runtime })
    }

    /// Executes a statement once on each server, without measuring it.
    pub(super) fn set_up(&self, text: &str) -> Result<(), BenchError> {
        let mut places = (0..self.subjects.len()).filter(|place| !self.subjects[*place].shared);
        places.try_for_each(|place| self.execute(place, text))
    }

    /// Measures the only execution of a statement that cannot be repeated. It has no timeout.
    pub(super) fn measure_once(&self, name: &str, text: String, run: &mut Run) -> Result<(), BenchError> {
        let mut case =
            Case { name, wrong: self.subjects.iter().map(|subject| (!subject.shared).then_some(0)).collect() };
        self.run_round(&mut case, 1, &[text], run)?;
        case.finish(&self.subjects, run);
        Ok(())
    }

    /// Runs all rounds of one statement, after an unrecorded one that warms the caches and finds its duration.
    pub(super) fn measure(
        &self,
        name: &str,
        mut next_text: impl FnMut() -> String,
        run: &mut Run,
    ) -> Result<(), BenchError> {
        self.set_timeout(self.options.seconds)?;
        let mut case = Case { name, wrong: vec![Some(0); self.subjects.len()] };
        let mut executions = 2;
        for round in 0..=self.options.rounds {
            let texts: Vec<String> = (0..executions).map(|_| next_text()).collect();
            let slowest = self.run_round(&mut case, round, &texts, run)?;
            executions = ((f64::from(self.options.millis) / slowest) as u32).min(self.options.executions).max(1);
        }
        case.finish(&self.subjects, run);
        self.set_timeout(0)
    }

    /// Takes one sample from each subject, and returns the greatest median. Round 0 is not recorded.
    fn run_round(&self, case: &mut Case<'_>, round: usize, texts: &[String], run: &mut Run) -> Result<f64, BenchError> {
        let name = case.name;
        let mut samples: Vec<Option<Sample>> = self.subjects.iter().map(|_| None).collect();
        for place in interleave::order(self.subjects.len(), round).filter(|place| case.wrong[*place].is_some()) {
            match self.sample(place, texts)? {
                Ok(sample) => samples[place] = Some(sample),
                Err(message) => run.notes.push(format!("{name}, {}: {message}", self.subjects[place].name)),
            }
        }
        let expected = samples.last().and_then(Option::as_ref).map_or(&[][..], |sample| sample.answers.as_slice());
        for (place, subject) in self.subjects.iter().enumerate() {
            let (Some(sample), Some(before)) = (&samples[place], case.wrong[place]) else {
                case.wrong[place] = None;
                continue;
            };
            let differing: Vec<_> = (0..expected.len()).filter(|at| sample.answers[*at] != expected[*at]).collect();
            if let (0, Some(first)) = (before, differing.first()) {
                run.notes.push(format!("{name}, {}: wrong answer to {}", subject.name, texts[*first].trim()));
            }
            case.wrong[place] = Some(before + differing.len());
            if round > 0 {
                case.add(subject, "ms", stats::median(&sample.millis), run);
            }
        }
        Ok(samples.iter().flatten().map(|sample| stats::median(&sample.millis)).fold(0.0, f64::max))
    }

    /// Executes the texts on one subject. Returns the sample or the server's error message.
    fn sample(&self, place: usize, texts: &[String]) -> Result<Result<Sample, String>, BenchError> {
        let subject = &self.subjects[place];
        let _paused = subjects::pause_others(subject, &self.subjects)?;
        self.runtime.block_on(async {
            let mut sample = Sample::default();
            for text in texts {
                let text = with_directory(text, subject);
                let begun = Instant::now();
                let messages = match self.clients[place].simple_query(&text).await {
                    Ok(messages) => messages,
                    Err(error) => {
                        let refused = error.as_db_error().map(ToString::to_string);
                        return refused.map(Err).ok_or_else(|| client::failed(subject, &error));
                    }
                };
                sample.millis.push(begun.elapsed().as_secs_f64() * 1e3);
                sample.answers.push(messages.iter().filter_map(row_of).collect());
            }
            Ok(Ok(sample))
        })
    }

    fn set_timeout(&self, seconds: u32) -> Result<(), BenchError> {
        (0..self.subjects.len())
            .try_for_each(|place| self.execute(place, &format!("set statement_timeout = '{seconds}s'")))
    }

    fn execute(&self, place: usize, text: &str) -> Result<(), BenchError> {
        let subject = &self.subjects[place];
        let done = self.runtime.block_on(self.clients[place].batch_execute(&with_directory(text, subject)));
        done.map_err(|error| client::failed(subject, &error))
    }
}

async fn connect(subject: &Subject) -> Result<Client, tokio_postgres::Error> {
    let client = client::connect(subject).await?;
    client.batch_execute("set time zone 'UTC'").await?;
    if subject.engine.is_none() {
        client.batch_execute(POSTGRES_SETTINGS).await?;
    }
    Ok(client)
}

/// Replaces `{directory}`, within a string literal, with a directory in which the server can write.
fn with_directory(text: &str, subject: &Subject) -> String {
    text.replace("{directory}", &subject.server.socket_directory().to_string_lossy().replace('\'', "''"))
}

fn row_of(message: &SimpleQueryMessage) -> Option<Vec<Option<String>>> {
    match message {
        SimpleQueryMessage::Row(row) => Some((0..row.len()).map(|column| row.get(column).map(str::to_owned)).collect()),
        SimpleQueryMessage::CommandComplete(count) => Some(vec![Some(count.to_string())]),
        _ => None,
    }
}
