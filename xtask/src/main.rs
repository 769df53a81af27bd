//! The project's own commands, as `cargo xtask COMMAND`.
//!
//! Its only dependency is rustix, so that it builds in seconds on a fresh machine, and it holds no logic of
//! the product: it builds, calls, and says what it calls.

#![forbid(unsafe_code)]

mod book;
mod build;
mod debian;
mod dependencies;
mod dist;
mod docs;
mod fuzz;
mod java;
mod map;
mod operator;
mod progress;
mod release_check;
mod released;
mod run;
mod rust;
mod scripts;
mod sim;
mod suites;
mod supervisor;
mod test;
mod tidy;
mod toolchains;
mod verify;

use std::process::ExitCode;

const HELP: &str = "\
cargo xtask COMMAND

  up [FLAGS]         build, then set up and run a region; the flags of `strongroom up`
  build              build all that users take: the binary, the client libraries, the links beside them, and
                     with a JDK the Java provider
  build --fips       the same on the validated module of AWS-LC, in target/fips/release; needs Go, CMake
                     and a GCC below 14
  build --windows    the key storage provider for Windows, in target/windows
  test [--extended] [--system] [--full] [--verify] [--verbose] [F]
                     the gate: build and run the tests of every promise and every front, without root; fetches
                     their tools into target/. --extended adds all other short tests that need no root. --system,
                     as root on a throw-away machine, installs Debian packages, adds the tests that need them,
                     and runs all others as an ordinary user. --full adds the long forms, and --verify the
                     linters. --verbose shows each command and test. F builds and runs only tests whose name
                     contains it, or a crate's (`test engine`)
  release-check [--minutes N] [--since COMMIT] [--list] [--verbose] [NAME…]
                     all checks beyond the gate, the stalest first, with the results in xtask/release-check.md.
                     As root it installs Debian packages: use a throw-away machine. --minutes ends the run
                     after N minutes; NAME runs that item, or else those whose name contains it, stale or not;
                     --since accepts results from that commit on; --list shows what is stale, failed or can't run here
  released VERSION…  the programs of earlier releases, for tests of mixed versions, in target/released: from the
                     directory in STRONGROOM_RELEASED, or else built once from their commits
  dist [--image] [--lambda] [--windows]
                     build, then pack: a Debian package and a tar archive, in target/dist; --image adds a
                     container image, --lambda a layer for AWS Lambda, --windows the key storage provider
  dist --all [--windows]
                     all packages for x86-64 and arm64 with glibc 2.28, also RPMs and the client alone, in
                     target/dist-all; fetches its compilers into target/ with micromamba
  dist --appliance [--packages DIR]
                     the appliance's disk image, in target/dist-appliance; fetches Debian's kernel and
                     libraries into target/appliance-packages, unless DIR has their .deb files
  book [--diagrams]  the manual as a site with search, in target/book; fetches mdBook into target/. --diagrams
                     first renders docs/pictures/*.dot with Graphviz
  reproduce [--all]  build and pack the last commit in two new folders, and compare the bytes
  verify             format, lints, dependencies, docs, tidiness; writes nothing outside target/
  verify --oldest-rust
                     check the product with the Rust of dist --all, which micromamba fetches into target/
  fix                fix the findings of verify that a tool can fix
  bench [NAME…]      ratios against the raw library and peers of the same run; writes JSON. NAME runs the
                     benchmarks whose names contain it
  bench --against VERSION|FOLDER [--rounds N] [NAME…]
                     ratios against a release, in paired rounds; fails if a row is surely slower, or the mean of all is.
                     FOLDER holds another build's programs; a relative path starts at the repository's root
  bench console      the console's answer times with 28 HSMs and 1,000 backups
  bench lambda       the layer's first signature after a start and after a pause; needs root
  fuzz [--seconds N] [--blind | --keep] [TARGET…]
                     fuzz every decoder for N seconds (default 60), guided by coverage where a C++
                     compiler is there; --keep stores the minimised corpus
  fuzz coverage      the share of each parser's lines that the corpus reaches
  fuzz release       90 minutes for all targets together, most of them for parsers that have changed
  fuzz model         a million random calls of the PKCS#11 module, held against a reference model
  sim [--seeds N] [--from S] [--scenario NAME] [--mutants]
                     simulate the cluster from N seeds, on all cores; --mutants breaks each thing on
                     purpose and sees that it is noticed
  operator [--seed N] [--seeds N] [--steps N] [--jobs N] [--programs DIR] [--released DIR] [--rules 1,2]
                     run random commands and faults against real servers and regions, from seeds; --programs
                     tests another build, and --rules checks only some rules. Needs user namespaces, ip and nft
";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let (command, rest) = match arguments.split_first() {
        Some((command, rest)) => (command.as_str(), rest),
        None => ("help", &[][..]),
    };
    let asks_for_help = rest.iter().any(|argument| argument == "--help" || argument == "-h");
    // `strongroom up` has a help text of its own, and a supervised command may have one.
    let passes_it_on = ["up", supervisor::COMMAND].contains(&command);
    let command = if asks_for_help && !passes_it_on { "help" } else { command };
    match dispatch(command, rest) {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            // An empty message means that the error is already printed.
            if !message.is_empty() {
                eprintln!("xtask: {message}");
            }
            ExitCode::FAILURE
        }
    }
}

fn dispatch(command: &str, rest: &[String]) -> run::Result {
    if command != supervisor::COMMAND {
        let program = std::env::current_exe().map_err(|e| format!("this program's path: {e}"))?;
        run::check_target_folder(&program)?;
    }
    match command {
        "up" => suites::up(rest),
        "build" => build::build(rest),
        "book" => book::book(rest),
        "reproduce" => dist::reproduce::reproduce(rest),
        "dist" => dist::dist(rest),
        "test" => test::test(rest),
        "release-check" => release_check::release_check(rest),
        "released" => released::released(rest),
        "verify" => verify::verify(rest),
        "fix" => verify::fix(),
        "bench" => suites::bench(rest),
        "fuzz" => fuzz::fuzz(rest),
        "operator" => operator::operator(rest),
        "sim" => sim::sim(rest),
        supervisor::COMMAND => supervisor::supervise(rest),
        "help" | "--help" | "-h" => {
            print!("{HELP}");
            Ok(())
        }
        other => Err(format!("there is no command {other:?}\n\n{HELP}")),
    }
}
