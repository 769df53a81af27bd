//! The appliance's disk, outside the volume. Anyone may have written it.

use std::fs::File;
use std::io::{Seek as _, SeekFrom};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use strongroom_protocols::appliance::layout::{
    ApplianceConfiguration, CONFIGURATION_BYTES, CONFIGURATION_MAGIC, CONFIGURATION_OFFSET,
    SEAL_BYTES, SEAL_OFFSETS,
};
use zeroize::Zeroizing;

use crate::{Result, failed, kernel};

/// SCSI and NVMe disks appear some time after their drivers.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct BootDisk {
    pub(crate) path: PathBuf,
    file: File,
}

impl BootDisk {
    /// The one disk that has an appliance's configuration.
    pub(crate) fn find() -> Result<Self> {
        let deadline = Instant::now() + SEARCH_TIMEOUT;
        loop {
            let devices = kernel::entries("/sys/block");
            let mut disks =
                devices.iter().filter_map(|it| Self::open(Path::new("/dev").join(it.file_name()?)));
            match (disks.next(), disks.next()) {
                (Some(disk), None) => return Ok(disk),
                (Some(_), Some(_)) => {
                    return Err("the machine has two appliance disks: detach one".to_owned());
                }
                _ if Instant::now() > deadline => {
                    return Err(
                        "no disk has an appliance's configuration: attach it as virtio, NVMe, SATA, or the SCSI of VMware or Hyper-V"
                            .to_owned(),
                    );
                }
                _ => std::thread::sleep(Duration::from_millis(100)),
            }
        }
    }

    fn open(path: PathBuf) -> Option<Self> {
        let disk = Self { file: File::options().read(true).write(true).open(&path).ok()?, path };
        let first_line = disk.read(CONFIGURATION_OFFSET, CONFIGURATION_MAGIC.len()).ok()?;
        (*first_line == CONFIGURATION_MAGIC.as_bytes()).then_some(disk)
    }

    pub(crate) fn configuration(&self) -> Result<ApplianceConfiguration> {
        let area = self.read(CONFIGURATION_OFFSET, CONFIGURATION_BYTES)?;
        ApplianceConfiguration::parse(&area).map_err(failed("the disk's configuration is refused"))
    }

    pub(crate) fn size_bytes(&self) -> Result<u64> {
        (&self.file).seek(SeekFrom::End(0)).map_err(failed(self.path.display()))
    }

    /// The first copy of the sealed key that `unseal` opens, with the result. `None` if both copies are blank.
    pub(crate) fn open_seal<T>(
        &self,
        unseal: impl Fn(&[u8]) -> Result<T>,
    ) -> Result<Option<(Vec<u8>, T)>> {
        let mut failure = None;
        for offset in SEAL_OFFSETS {
            let opened = self.seal_at(offset).and_then(|sealed| {
                sealed.map(|sealed| unseal(&sealed).map(|key| (sealed, key))).transpose()
            });
            match opened {
                Ok(None) => {}
                Ok(found) => return Ok(found),
                Err(problem) => failure = failure.or(Some(problem)),
            }
        }
        failure.map_or(Ok(None), Err)
    }

    fn seal_at(&self, offset: u64) -> Result<Option<Vec<u8>>> {
        parse_seal(&self.read(offset, SEAL_BYTES)?)
    }

    /// Writes the copies that differ, one after the other, and returns their block. An empty `sealed` makes the disk a
    /// new one.
    pub(crate) fn set_seal(&self, sealed: &[u8]) -> Result<Vec<u8>> {
        let length =
            u16::try_from(sealed.len()).ok().filter(|it| usize::from(*it) + 2 <= SEAL_BYTES);
        let mut block =
            [&length.ok_or("the sealed key is too long")?.to_be_bytes(), sealed].concat();
        block.resize(SEAL_BYTES, 0);
        for offset in SEAL_OFFSETS {
            // A blank block is written in any case: the cache may be older than the disk.
            if sealed.is_empty() || !self.read(offset, SEAL_BYTES).is_ok_and(|it| *it == block) {
                self.write(offset, &block)?;
            }
        }
        Ok(block)
    }

    /// Writes durably.
    pub(crate) fn write(&self, offset: u64, bytes: &[u8]) -> Result {
        let written = self.file.write_all_at(bytes, offset).and_then(|()| self.file.sync_all());
        written.map_err(failed(format!("cannot write {}", self.path.display())))
    }

    fn read(&self, offset: u64, length: usize) -> Result<Zeroizing<Vec<u8>>> {
        let mut bytes = Zeroizing::new(vec![0; length]);
        self.file
            .read_exact_at(&mut bytes, offset)
            .map_err(failed(format!("cannot read {}", self.path.display())))?;
        Ok(bytes)
    }
}

/// The sealed key in a block; `None` if the block is blank.
pub(crate) fn parse_seal(block: &[u8]) -> Result<Option<Vec<u8>>> {
    if block.iter().all(|byte| *byte == 0) {
        return Ok(None);
    }
    let sealed = block
        .split_first_chunk()
        .and_then(|(length, rest)| rest.get(..u16::from_be_bytes(*length).into()));
    sealed
        .map(|it| Some(it.to_vec()))
        .ok_or_else(|| "the sealed key on the disk is damaged".to_owned())
}

#[cfg(test)]
mod tests {
    use strongroom_protocols::appliance::layout::ESP_OFFSET;

    use super::*;

    #[test]
    fn either_copy_of_the_seal_opens_and_only_two_blank_ones_are_new() {
        let disk = BootDisk { path: PathBuf::new(), file: tempfile::tempfile().unwrap() };
        disk.file.set_len(ESP_OFFSET).unwrap();
        let open =
            || disk.open_seal(|it| if it == b"seal" { Ok(()) } else { Err("shut".to_owned()) });
        for damage in [&[0; SEAL_BYTES][..], b"\xff\xff", b"\0\x04SEAL"] {
            for offset in SEAL_OFFSETS {
                disk.set_seal(b"seal").unwrap();
                disk.write(offset, damage).unwrap();
                assert_eq!(open(), Ok(Some((b"seal".to_vec(), ()))));
            }
        }
        disk.write(SEAL_OFFSETS[0], &[0; SEAL_BYTES]).unwrap();
        assert_eq!(open(), Err("shut".to_owned()));
        disk.set_seal(&[]).unwrap();
        assert_eq!(open(), Ok(None));
    }
}
