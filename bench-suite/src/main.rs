//! The `bench-suite` command line. `bench-suite --help` lists the commands.
//!
//! A benchmark command writes one JSON file into `--results`, prints a summary table to standard output and shows
//! progress on standard error. The `measure-*` and `count-*` commands only print their figures. The exit status is 0 if
//! the measurement completed and 1 otherwise.
//!
//! The library's documentation describes what each command measures: `cargo doc -p cairn-bench-suite`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use cairn_bench_suite::run::Run;
use cairn_bench_suite::session::{Common, counted, measured};
use cairn_bench_suite::{
    BenchError, app, beside, clickbench, cold, compare, engine, everyday, log, pgbench, queries, recovery, report,
    scenario, sysbench, tpcc, tpcds, tpch, vectors,
};
use cairn_engine_testkit::allocator::Counting;
use clap::{Parser, Subcommand};
use mimalloc::MiMalloc;

/// The server's allocator, wrapped to count allocations.
#[global_allocator]
static ALLOCATOR: Counting<MiMalloc> = Counting(MiMalloc);

#[derive(Debug, Parser)]
// `scripts/bench` appends the user's options to its own. The last value wins, but list options accumulate.
#[command(name = "bench-suite", about = "Benchmarks Cairn against other systems", args_override_self = true)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Runs pgbench scripts against whole servers.
    Pgbench {
        #[command(flatten)]
        options: pgbench::Options,
        #[command(flatten)]
        common: Common,
    },
    /// Runs TPC-C and checks its consistency conditions.
    Tpcc {
        #[command(flatten)]
        options: tpcc::Options,
        #[command(flatten)]
        common: Common,
    },
    /// Runs a web shop's statements and compares the results with PostgreSQL's.
    App {
        #[command(flatten)]
        options: app::Options,
        #[command(flatten)]
        common: Common,
    },
    /// Loads, queries and migrates a forum with skewed data, and compares the results with PostgreSQL's.
    Forum {
        #[command(flatten)]
        options: app::Options,
        #[command(flatten)]
        common: Common,
    },
    /// Does the same for a parcel service with correlated columns.
    Parcels {
        #[command(flatten)]
        options: app::Options,
        #[command(flatten)]
        common: Common,
    },
    /// Runs sysbench on ten times more data than a memory cgroup allows.
    Cold {
        #[command(flatten)]
        options: cold::Options,
        #[command(flatten)]
        common: Common,
    },
    /// Runs sysbench's OLTP scripts.
    Sysbench {
        #[command(flatten)]
        options: sysbench::Options,
        #[command(flatten)]
        common: Common,
    },
    /// Compares approximate vector search with pgvector's, at equal recall.
    Vectors {
        #[command(flatten)]
        options: vectors::Options,
        #[command(flatten)]
        common: Common,
    },
    /// Runs everyday analytical queries over TPC-H's data and compares the results with PostgreSQL's.
    Everyday {
        #[command(flatten)]
        options: everyday::Options,
        #[command(flatten)]
        common: Common,
    },
    /// Generates the TPC-H tables as files.
    TpchData {
        /// Output directory.
        directory: PathBuf,
        /// Scale factor, roughly in gigabytes.
        #[arg(long, default_value_t = 1.0)]
        scale: f64,
    },
    /// Runs the 22 TPC-H queries and compares the results with PostgreSQL's.
    Tpch {
        /// Directory written by `bench-suite tpch-data`.
        #[arg(long)]
        data: PathBuf,
        #[command(flatten)]
        options: queries::Options,
        #[command(flatten)]
        common: Common,
    },
    /// Runs the 99 TPC-DS queries and compares the results with PostgreSQL's.
    Tpcds {
        /// Directory written by `make bench-tpcds`.
        #[arg(long)]
        data: PathBuf,
        #[command(flatten)]
        options: queries::Options,
        #[command(flatten)]
        common: Common,
    },
    /// Runs the 43 ClickBench queries and compares the results with PostgreSQL's.
    Clickbench {
        #[command(flatten)]
        options: clickbench::Options,
        #[command(flatten)]
        common: Common,
    },
    /// Measures how analytical queries and short transactions slow each other down.
    Beside {
        #[command(flatten)]
        options: beside::Options,
        #[command(flatten)]
        common: Common,
    },
    /// Measures crash recovery, from SIGKILL to the first query result.
    Recovery {
        #[command(flatten)]
        options: recovery::Options,
        #[command(flatten)]
        common: Common,
    },
    /// Compares the write-ahead log with a bare loop of write and sync.
    Log {
        #[command(flatten)]
        options: log::Options,
        #[command(flatten)]
        common: Common,
    },
    /// Compares storage engines, directly and through SQL, with each other and with their underlying libraries.
    Engines {
        /// Engines, by the names that `USING` accepts.
        #[arg(long, value_delimiter = ',', default_value = "memtx,vinyl,redb,congee")]
        using: Vec<String>,
        #[command(flatten)]
        options: engine::Options,
        #[command(flatten)]
        sql: engine::through_sql::SqlOptions,
        #[command(flatten)]
        common: Common,
    },
    #[command(flatten)]
    Scenario(scenario::Command),
    /// Prints the table of a result file.
    Show {
        /// Result file.
        file: PathBuf,
        /// Metric names, or `all`. The default is the first metric.
        #[arg(long, value_delimiter = ',')]
        metrics: Vec<String>,
    },
    /// Renders result files as one HTML page.
    Report {
        /// Result files.
        #[arg(required = true)]
        files: Vec<PathBuf>,
        /// Output file.
        #[arg(short, long, default_value = "bench-report.html")]
        output: PathBuf,
    },
    /// Regenerates the marked tables in a Markdown document from their result files.
    Figures {
        /// Markdown document. Result paths are relative to its directory.
        document: PathBuf,
    },
    /// Prints line plots as one SVG image.
    Plot {
        /// JSON file with a list of the plots of `report::svg`.
        file: PathBuf,
        /// Lines of text below the plots.
        caption: Vec<String>,
    },
    /// Compares two results of the same workload.
    Compare {
        /// Earlier result file.
        old: PathBuf,
        /// Later result file.
        new: PathBuf,
    },
}

fn main() -> ExitCode {
    match run(Cli::parse().command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bench-suite: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(command: Command) -> Result<(), BenchError> {
    match command {
        Command::Pgbench { options, common } => {
            let recorded = format!("{options:?}");
            measured("pgbench", options.seed, &recorded, &common, |run, hook, directory| {
                pgbench::measure(&options, hook, run, directory)
            })
        }
        Command::Tpcc { options, common } => {
            let recorded = format!("{options:?}");
            measured("tpcc", options.seed, &recorded, &common, |run, hook, directory| {
                tpcc::measure(&options, hook, run, directory)
            })
        }
        Command::App { options, common } => {
            let recorded = format!("{options:?}");
            measured("app", options.seed, &recorded, &common, |run, hook, directory| {
                app::measure(&options, hook, run, directory)
            })
        }
        Command::Forum { options, common } => run_script("forum", app::script::FORUM, &options, &common),
        Command::Parcels { options, common } => run_script("parcels", app::script::PARCELS, &options, &common),
        Command::Cold { options, common } => {
            measured("cold", 0, &format!("{options:?}"), &common, |run, hook, directory| {
                cold::measure(&options, hook, run, directory)
            })
        }
        Command::Sysbench { options, common } => {
            measured("sysbench", 0, &format!("{options:?}"), &common, |run, hook, directory| {
                sysbench::measure(&options, hook, run, directory)
            })
        }
        Command::Vectors { options, common } => {
            measured("vectors", options.seed, &format!("{options:?}"), &common, |run, hook, directory| {
                vectors::measure(&options, hook, run, directory)
            })
        }
        Command::Everyday { options, common } => {
            let recorded = format!("{options:?}");
            measured("everyday", 0, &recorded, &common, |run, hook, directory| {
                everyday::measure(&options, hook, run, directory)
            })
        }
        Command::TpchData { directory, scale } => tpch::data::write(&directory, scale),
        Command::Tpch { data, options, common } => {
            let recorded = format!("{data:?} {options:?}");
            measured("tpch", 0, &recorded, &common, |run, hook, directory| {
                queries::measure(&tpch::benchmark(), &data, &options, hook, run, directory)
            })
        }
        Command::Tpcds { data, options, common } => {
            let recorded = format!("{data:?} {options:?}");
            let benchmark = tpcds::benchmark(&data)?;
            measured("tpcds", 0, &recorded, &common, |run, hook, directory| {
                queries::measure(&benchmark, &data, &options, hook, run, directory)
            })
        }
        Command::Clickbench { options, common } => {
            let recorded = format!("{options:?}");
            measured("clickbench", options.seed, &recorded, &common, |run, hook, directory| {
                clickbench::measure(&options, hook, run, directory)
            })
        }
        Command::Beside { options, common } => {
            let recorded = format!("{options:?}");
            measured("beside", 0, &recorded, &common, |run, hook, directory| {
                beside::measure(&options, hook, run, directory)
            })
        }
        Command::Recovery { options, common } => {
            let recorded = format!("{options:?}");
            measured("recovery", options.seed, &recorded, &common, |run, hook, directory| {
                recovery::measure(&options, hook, run, directory)
            })
        }
        Command::Log { options, common } => {
            let recorded = format!("{options:?}");
            measured("log", 0, &recorded, &common, |run, hook, directory| log::measure(&options, hook, run, directory))
        }
        Command::Engines { using, options, sql, common } => {
            let entries = engine::using::entries(&using)?;
            if options.counted.is_some() {
                return counted(&common, |directory| engine::count(&options, &entries, directory));
            }
            let recorded = format!("{using:?} {options:?} {sql:?}");
            measured("engines", options.seed, &recorded, &common, |run, hook, directory| {
                engine::measure(&options, &entries, hook, run, directory)?;
                engine::through_sql::measure(&using, &options, &sql, hook, run, directory);
                Ok(())
            })
        }
        Command::Scenario(command) => scenario::run(&command),
        Command::Show { file, metrics } => {
            print!("{}", report::table(&Run::load(&file)?, &metrics));
            Ok(())
        }
        Command::Report { files, output } => {
            let runs = files.iter().map(|file| Run::load(file)).collect::<Result<Vec<_>, _>>()?;
            std::fs::write(&output, report::page(&runs)).map_err(BenchError::io("write", &output))
        }
        Command::Figures { document } => {
            let text = std::fs::read_to_string(&document).map_err(BenchError::io("read", &document))?;
            let root = document.parent().unwrap_or(Path::new("."));
            std::fs::write(&document, report::refresh(&text, root)?).map_err(BenchError::io("write", &document))
        }
        Command::Plot { file, caption } => {
            let text = std::fs::read_to_string(&file).map_err(BenchError::io("read", &file))?;
            let plots: Vec<report::svg::Plot> = serde_json::from_str(&text)
                .map_err(|source| BenchError::Result { file: file.display().to_string(), source })?;
            print!("{}", report::svg::figure(&plots, &caption));
            Ok(())
        }
        Command::Compare { old, new } => {
            print!("{}", compare::text(&compare::compare(&Run::load(&old)?, &Run::load(&new)?)));
            Ok(())
        }
    }
}

fn run_script(name: &str, script: &str, options: &app::Options, common: &Common) -> Result<(), BenchError> {
    measured(name, options.seed, &format!("{options:?}"), common, |run, hook, directory| {
        app::script::measure(script, options, hook, run, directory)
    })
}
