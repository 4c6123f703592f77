//! Synthetic page views for ClickBench. Sites, pages, search phrases and visitors follow skewed distributions, and most
//! text columns are empty.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;

use cairn_base::seam::Rng;
use cairn_base::seam::sim::SimRng;

use crate::engine::Zipf;

/// Constants that the queries filter on.
const COUNTER: u64 = 62;
const USER: i64 = 435_090_932_899_640_449;
const URL_HASH: i64 = 2_868_770_270_353_813_622;
const REFERER_HASH: i64 = 3_594_120_000_172_545_465;

const SITES: [&str; 8] = [
    "google.ru",
    "yandex.ru",
    "www.example.com",
    "blog.example.org",
    "shop.example.net",
    "m.example.com",
    "avto.example.ru",
    "games.example.org",
];
const WORDS: [&str; 20] = [
    "погода",
    "купить",
    "Google",
    "weather",
    "карта",
    "скачать",
    "москва",
    "cheap",
    "фото",
    "new",
    "работа",
    "игры",
    "car",
    "онлайн",
    "ticket",
    "рецепт",
    "2013",
    "ремонт",
    "film",
    "дом",
];
const PHONES: [&str; 6] = ["iPad", "iPhone", "A500", "N8-00", "ONE TOUCH 6030A", "GT-P7300B"];

/// The random values from which the columns of one row are derived.
struct View {
    number: u64,
    counter: u64,
    /// Popularity rank within the site; 0 is the most popular page.
    page: u64,
    referer: u64,
    user: u64,
    phrase: u64,
    phone: u64,
    second: u64,
}

/// Writes `rows` rows with the columns of `schema`, in the format that [`crate::server::copy`] reads.
pub(super) fn write(file: &Path, schema: &str, rows: u64, seed: u64) -> io::Result<()> {
    let columns: Vec<(String, bool)> = schema.lines().filter_map(column).collect();
    let mut file = BufWriter::new(File::create(file)?);
    let mut rng = SimRng::new(seed);
    let (counters, pages, users, phrases) =
        (Zipf::new(5000), Zipf::new(2000), Zipf::new((rows / 8).max(10)), Zipf::new((rows / 20).max(10)));
    for number in 0..rows {
        let view = View {
            number,
            counter: counters.rank(&mut rng) + COUNTER,
            page: pages.rank(&mut rng),
            referer: if rng.below(5) == 0 { 0 } else { pages.rank(&mut rng) + 1 },
            user: users.rank(&mut rng),
            phrase: if rng.below(8) == 0 { phrases.rank(&mut rng) + 1 } else { 0 },
            phone: rng.below(20).saturating_sub(12) % 7,
            second: rng.below(31 * 86_400),
        };
        let values: Vec<String> =
            columns.iter().map(|(name, is_text)| value(name, *is_text, &view, &mut rng)).collect();
        writeln!(file, "{}", values.join("|"))?;
    }
    file.flush()
}

/// Parses a column definition into its name and whether it has a text type.
fn column(line: &str) -> Option<(String, bool)> {
    let mut words = line.split_whitespace();
    let (name, ty) = (words.next()?, words.next()?.to_ascii_lowercase());
    let is_column = line.starts_with(' ') && !name.eq_ignore_ascii_case("primary");
    is_column.then(|| (name.to_ascii_lowercase(), ["text", "varchar", "char"].iter().any(|text| ty.starts_with(text))))
}

fn value(name: &str, is_text: bool, view: &View, rng: &mut SimRng) -> String {
    let day = view.second / 86_400 + 1;
    let time = |second: u64| {
        format!(
            "2013-07-{:02} {:02}:{:02}:{:02}",
            second / 86_400 + 1,
            second / 3600 % 24,
            second / 60 % 60,
            second % 60
        )
    };
    match name {
        "watchid" => hash(view.number, 1).to_string(),
        "counterid" => view.counter.to_string(),
        "eventdate" => format!("2013-07-{day:02}"),
        "eventtime" | "clienteventtime" | "localeventtime" => time(view.second),
        "userid" if view.user == 3 => USER.to_string(),
        "userid" | "funiqid" => hash(view.user, 2).to_string(),
        "clientip" | "remoteip" => (hash(view.user, 3) as i32).to_string(),
        "regionid" => (hash(view.user, 4).unsigned_abs() % 300 * (hash(view.user, 5).unsigned_abs() % 5)).to_string(),
        "url" | "originalurl" => url(view.counter, view.page),
        "urlhash" if (view.counter, view.page) == (COUNTER, 0) => URL_HASH.to_string(),
        "urlhash" => hash(view.counter << 20 | view.page, 6).to_string(),
        "referer" => {
            if view.referer == 0 {
                empty()
            } else {
                url(view.referer % 8, view.referer)
            }
        }
        "refererhash" if view.referer == 1 => REFERER_HASH.to_string(),
        "refererhash" => hash(view.referer, 7).to_string(),
        "title" if view.page.is_multiple_of(7) => empty(),
        "title" => words(view.counter << 20 | view.page, 5),
        "searchphrase" if view.phrase == 0 => empty(),
        "searchphrase" => words(view.phrase, 2 + view.phrase % 3),
        "searchengineid" => if view.phrase == 0 { 0 } else { 2 + view.phrase % 4 }.to_string(),
        "mobilephone" => view.phone.to_string(),
        "mobilephonemodel" if view.phone == 0 => empty(),
        "mobilephonemodel" => PHONES[view.phone as usize - 1].to_owned(),
        "advengineid" => rng.below(60).saturating_sub(56).pow(2).to_string(),
        "traficsourceid" => (rng.below(8) as i64 - 1).to_string(),
        "isrefresh" | "refresh" | "dontcounthits" => u64::from(rng.below(8) == 0).to_string(),
        "islink" | "isdownload" => u64::from(rng.below(20) == 0).to_string(),
        "resolutionwidth" => [1024, 1280, 1366, 1440, 1920][hash(view.user, 8).unsigned_abs() as usize % 5].to_string(),
        "windowclientwidth" | "windowclientheight" => (300 + rng.below(1200)).to_string(),
        "hitcolor" => "5".to_owned(),
        _ if !is_text => rng.below(40).saturating_sub(30).to_string(),
        _ if rng.below(10) > 0 => empty(),
        _ => words(rng.below(50), 1),
    }
}

/// Returns an empty CSV string. An unquoted empty field would be NULL.
fn empty() -> String {
    "\"\"".to_owned()
}

fn url(site: u64, page: u64) -> String {
    format!(
        "http://{}/{}/page{page}.html?id={}",
        SITES[site as usize % SITES.len()],
        WORDS[page as usize % 5 + 2],
        page * 7 % 1000
    )
}

fn words(seed: u64, count: u64) -> String {
    let word = |place| WORDS[hash(seed, place).unsigned_abs() as usize % WORDS.len()];
    (0..count).map(word).collect::<Vec<_>>().join(" ")
}

/// Hashes a value with splitmix64's finalizer.
fn hash(value: u64, salt: u64) -> i64 {
    let mut mixed = value.wrapping_add(salt.wrapping_mul(0x9e37_79b9_7f4a_7c15)).wrapping_add(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ mixed >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    (mixed ^ mixed >> 31) as i64
}
