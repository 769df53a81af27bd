//! Loads the image's kernel modules: most always, and a driver only if the machine has a device for it.

use std::fs::{self, File};

use rustix::io::Errno;
use rustix::system::finit_module;

use crate::kernel::entries;
use crate::{Result, failed, log};

/// Their names give the order of loading. Beside a driver, a file `.devices` has the patterns of its devices.
const MODULES_DIR: &str = "/usr/lib/modules";

pub(crate) fn load() -> Result {
    let devices = devices();
    let modules = entries(MODULES_DIR).into_iter();
    for path in modules.filter(|it| it.extension().is_some_and(|it| it == "ko")) {
        let patterns = fs::read_to_string(path.with_extension("devices")).ok();
        let is_present = |pattern| devices.iter().any(|device| matches(pattern, device));
        if patterns.as_ref().is_some_and(|it| !it.lines().any(is_present)) {
            continue;
        }
        let module = File::open(&path).map_err(failed(path.display()))?;
        match finit_module(&module, c"", 0) {
            // The processor lacks the instructions of an accelerated cipher.
            Ok(()) | Err(Errno::NODEV) => {}
            // The machine may not need this device.
            Err(error) if patterns.is_some() => {
                log::print(format_args!("cannot load {}: {error}", path.display()));
            }
            Err(error) => return Err(format!("cannot load {}: {error}", path.display())),
        }
    }
    Ok(())
}

/// The modalias of each device that the kernel has found by itself.
fn devices() -> Vec<String> {
    let devices = entries("/sys/bus").into_iter().flat_map(|bus| entries(bus.join("devices")));
    let aliases = devices.filter_map(|it| fs::read_to_string(it.join("modalias")).ok());
    aliases.map(|it| it.trim_end().to_owned()).collect()
}

/// In the pattern, `*` stands for any text.
fn matches(pattern: &str, text: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return pattern == text };
    let (middle, end) = rest.rsplit_once('*').unwrap_or(("", rest));
    let inner = text.strip_prefix(start).and_then(|it| it.strip_suffix(end));
    inner
        .and_then(|it| middle.split('*').try_fold(it, |it, part| Some(it.split_once(part)?.1)))
        .is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_whole_aliases() {
        let sata = "pci:v00008086d00002922sv00001AF4sd00001100bc01sc06i01";
        assert!(matches("pci:v*d*sv*sd*bc01sc06i01*", sata) && matches(sata, sata));
        assert!(matches("acpi*:VMBUS:*", "acpi:MSFT1000:VMBUS:"));
        for other in
            ["pci:v*d*sv*sd*bc01sc08i02*", "pci:v000015AD*", "pci:", "*bc01", "acpi*:VMBUS:*"]
        {
            assert!(!matches(other, sata), "{other}");
        }
    }
}
