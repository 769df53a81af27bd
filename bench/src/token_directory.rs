//! The processor time of a program that logs in to one of 100 tokens, with the drop-in module and with SoftHSM2.

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;
use nix::time::clock_getcpuclockid;
use nix::unistd::Pid;
use serde_json::{Value, json};
use strongroom_tests::stop;

use crate::report::{budget, median};
use crate::sides::{Field, Side};

const TOKENS: usize = 100;
/// Each has another token, because `pkcs11-tool` asks the slots in turn until it finds the label.
const ROUNDS: usize = 21;

pub(crate) fn run() -> Result<Value, String> {
    let field = Field::new()?;
    for number in 1..TOKENS {
        field.add_token(Side::DropIn, &label(number))?;
        field.add_token(Side::SoftHsm, &label(number))?;
    }
    let mut times = [const { Vec::new() }; 3];
    for number in 1..=ROUNDS {
        field.drop_in_process().into_iter().for_each(stop);
        for (side, times) in [Side::DropIn, Side::DropIn, Side::SoftHsm].into_iter().zip(&mut times)
        {
            let before = used_ms(&field, side)?;
            field.pkcs11_tool(
                side,
                &["--token-label", &label(number), "--pin", "env:PIN", "--list-objects"],
            )?;
            times.push(used_ms(&field, side)? - before);
        }
    }
    let [cold, warm, theirs] = times.each_ref().map(|times| median(times));
    println!("start and login with {TOKENS} tokens, ms of processor time in all processes");
    println!(
        "  drop-in, its process starts {cold:>8.1}\n  drop-in, its process runs   {warm:>8.1}"
    );
    println!("  softhsm2                    {theirs:>8.1}");
    budget("start and login: ≤ softhsm2's time", cold / theirs, |ratio| ratio <= 1.0);
    Ok(json!({ "cold_ms": times[0], "warm_ms": times[1], "softhsm2_ms": times[2] }))
}

fn label(number: usize) -> String {
    format!("token-{number:03}")
}

/// The time of all children that have ended, and of the side's background process.
fn used_ms(field: &Field, side: Side) -> Result<f64, String> {
    let children = getrusage(UsageWho::RUSAGE_CHILDREN).map_err(|e| e.to_string())?;
    let mut microseconds = (children.user_time() + children.system_time()).num_microseconds();
    if let Some(process) = field.drop_in_process().filter(|_| side == Side::DropIn) {
        let clock = clock_getcpuclockid(Pid::from_raw(process.cast_signed()));
        microseconds +=
            clock.and_then(|clock| clock.now()).map_err(|e| e.to_string())?.num_microseconds();
    }
    Ok(microseconds as f64 / 1000.0)
}
