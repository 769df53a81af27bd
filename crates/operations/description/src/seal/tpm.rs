//! The setting of seal `tpm`.

use std::path::PathBuf;
use std::str::FromStr;

use super::{absolute_path, parameters};

/// The first TPM 2.0, through the kernel's resource manager.
pub const DEFAULT_DEVICE: &str = "/dev/tpmrm0";
const PCR_COUNT: u32 = 24;
/// systemd's stub measures additions to the kernel's command line here. So zero is a measurement: there were none.
pub const ADDITIONS_PCR: u32 = 12;

/// `tpm`, or `tpm:pcrs=7+11+12,device=/dev/tpmrm1`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TpmSetting {
    pub(super) text: String,
    /// The TPM's character device.
    pub device: PathBuf,
    /// A bit for each PCR that a new seal is bound to.
    pub pcrs: u32,
}

impl FromStr for TpmSetting {
    type Err = String;

    /// Parses what follows `tpm:`.
    fn from_str(text: &str) -> Result<Self, String> {
        const FORM: &str = "write PCRs from 0 to 23 as in tpm:pcrs=7+11+12";
        let [list, device] =
            parameters(text, ["pcrs", "device"]).map_err(|e| format!("{e}; {FORM}"))?;
        let mut pcrs = 0;
        for number in list.iter().flat_map(|it| it.split('+')) {
            pcrs |= 1 << number.parse::<u32>().ok().filter(|it| *it < PCR_COUNT).ok_or(FORM)?;
        }
        let parts = [
            list.map(|_| format!("pcrs={}", pcr_list(pcrs))),
            device.filter(|it| *it != DEFAULT_DEVICE).map(|it| format!("device={it}")),
        ];
        let parts: Vec<_> = parts.into_iter().flatten().collect();
        let text =
            if parts.is_empty() { "tpm".to_owned() } else { format!("tpm:{}", parts.join(",")) };
        Ok(Self { text, device: absolute_path(device.unwrap_or(DEFAULT_DEVICE))?, pcrs })
    }
}

impl TpmSetting {
    /// Whether it is bound to PCRs, but to none that shows a changed command line of the kernel.
    pub fn ignores_command_line(&self) -> bool {
        // GRUB measures it into PCR 8, and Linux into PCR 9.
        self.pcrs != 0 && self.pcrs & (1 << 8 | 1 << 9 | 1 << ADDITIONS_PCR) == 0
    }
}

/// The numbers of the PCRs in a bit set.
pub fn pcr_numbers(pcrs: u32) -> impl Iterator<Item = u32> {
    (0..PCR_COUNT).filter(move |number| pcrs & (1 << number) != 0)
}

/// The same as in a setting: `7+11`.
pub fn pcr_list(pcrs: u32) -> String {
    pcr_numbers(pcrs).map(|it| it.to_string()).collect::<Vec<_>>().join("+")
}
