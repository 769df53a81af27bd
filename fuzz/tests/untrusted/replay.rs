//! The ordinary test run's share of fuzzing: the corpus as it is, and mutations of it.
//!
//! Each target has its number of cases in the list of targets. The long form runs them all, and the gate
//! the first quarter. The mutations are the same in every run.

use std::time::Instant;

use strongroom_fuzz::{Mutator, TARGETS, Target, corpus, minimised};

const SEED: u64 = 20_261_124;

#[test]
fn no_seed_and_no_mutation_of_one_panics() {
    for target in TARGETS {
        let begin = Instant::now();
        replay(target);
        println!("{}: {} ms", target.name, begin.elapsed().as_millis());
    }
}

fn replay(target: &Target) {
    let seeds = corpus(target);
    assert!(!seeds.is_empty(), "{} has no seeds", target.name);
    let accepted = seeds.iter().enumerate().filter(|(number, seed)| {
        println!("{} seed {number}", target.name);
        (target.run)(seed)
    });
    let (accepted, all) = (accepted.count(), seeds.len());
    println!("{}: {accepted} of {all} seeds accepted", target.name);
    assert!(accepted > 0, "{} looks at nothing but refusals", target.name);
    for (number, case) in minimised::read(target).unwrap().iter().enumerate() {
        println!("{} minimised case {number}", target.name);
        (target.run)(case);
    }
    let bytes: Vec<&[u8]> = seeds.iter().map(Vec::as_slice).collect();
    let mut mutator = Mutator::new(SEED);
    let is_full = std::env::var("STRONGROOM_FULL").is_ok_and(|value| value == "1");
    for case in 0..if is_full { target.cases } else { target.cases.div_ceil(4) } {
        println!("{} case {case}", target.name);
        (target.run)(&mutator.case(&bytes));
    }
}
