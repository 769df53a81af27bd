//! The results of Wycheproof's vectors, as `docs/assurance.md` has it.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use wycheproof::TestResult;

/// Compares the counts with the table between the marks of this name in `docs/assurance.md`, or rewrites it if
/// `STRONGROOM_BLESS` is set.
pub(crate) fn compare(name: &str, rows: &[(&'static str, Row)]) {
    let text = table(rows);
    println!("{text}");
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/assurance.md");
    let page = std::fs::read_to_string(&path).expect("docs/assurance.md");
    let [begin, end] = ["begin", "end"].map(|side| format!("<!-- {name}: {side} -->\n"));
    let begin = page.find(&begin).expect("the mark before the counts") + begin.len();
    let end = page.find(&end).expect("the mark after the counts");
    if std::env::var_os("STRONGROOM_BLESS").is_some() {
        let page = [&page[..begin], &text, &page[end..]].concat();
        std::fs::write(&path, page).expect("a writable file");
    } else {
        assert!(
            page[begin..end] == text,
            "the counts in docs/assurance.md are others: run the test with STRONGROOM_BLESS=1"
        );
    }
}

/// One file's results.
#[derive(Default)]
pub(crate) struct Row {
    valid: usize,
    invalid: usize,
    pub(crate) acceptable: usize,
    skipped: BTreeMap<&'static str, usize>,
}

impl Row {
    /// Notes a verdict: valid must be accepted and invalid refused; acceptable may be either.
    pub(crate) fn judge(&mut self, file: &str, id: usize, expected: TestResult, accepted: bool) {
        match expected {
            TestResult::Valid => {
                assert!(accepted, "{file} {id} is valid");
                self.valid += 1;
            }
            TestResult::Invalid => {
                assert!(!accepted, "{file} {id} is invalid");
                self.invalid += 1;
            }
            TestResult::Acceptable => self.acceptable += 1,
        }
    }

    /// Notes a vector that can't be asked, and why.
    pub(crate) fn skip(&mut self, reason: &'static str) {
        *self.skipped.entry(reason).or_default() += 1;
    }
}

fn table(rows: &[(&'static str, Row)]) -> String {
    let mut text = String::from(
        "| file | valid | invalid | acceptable | skipped, and why |\n|---|---|---|---|---|\n",
    );
    for files in rows.chunk_by(|a, b| a.0 == b.0) {
        let Row { valid, invalid, acceptable, skipped } = sum_of(files);
        let skipped: Vec<_> = skipped.iter().map(|(why, n)| format!("{n}: {why}")).collect();
        let skipped = if skipped.is_empty() { "0".to_owned() } else { skipped.join("; ") };
        writeln!(text, "| {} | {valid} | {invalid} | {acceptable} | {skipped} |", files[0].0)
            .expect("a string");
    }
    let sum = sum_of(rows);
    let skipped: usize = sum.skipped.values().sum();
    writeln!(text, "| all | {} | {} | {} | {skipped} |", sum.valid, sum.invalid, sum.acceptable)
        .expect("a string");
    text
}

fn sum_of(rows: &[(&'static str, Row)]) -> Row {
    let mut sum = Row::default();
    for (_, row) in rows {
        sum.valid += row.valid;
        sum.invalid += row.invalid;
        sum.acceptable += row.acceptable;
        for (why, count) in &row.skipped {
            *sum.skipped.entry(why).or_default() += count;
        }
    }
    sum
}
