//! A recovery kit's files, as far as they are read without a passphrase.

use strongroom_crypto::{Hash, SecretBytes};
use strongroom_files::pem;
use strongroom_kit::{KitFile, KitHolders, RecoveryKit, share_path};

const LABEL: &str = "STRONGROOM KIT SHARE";
/// The magic and the checksum.
const HEADER_BYTES: usize = 40;

/// As a file's text, and as the body of a share with a correct checksum.
pub(super) fn file(data: &[u8]) -> bool {
    let share = pem::encode(LABEL, &[&b"SRSPLIT1"[..], &Hash::Sha256.digest(data), data].concat());
    KitFile::parse(data).is_ok() | KitFile::parse(share.as_bytes()).is_ok()
}

pub(super) fn seeds() -> Vec<Vec<u8>> {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (path, names) = (dir.path().join("kit"), ["a", "b"]);
    let holders = KitHolders::new(names.map(String::from).into(), 2).expect("holders");
    let kit = RecoveryKit::generate("cluster-abcdefghijk", Vec::new(), None)
        .expect("a kit")
        .held_by(holders);
    kit.save(&path, &names.map(|it| SecretBytes::copied(it.as_bytes()))).expect("its files");
    let text = std::fs::read_to_string(share_path(&path, "a")).expect("a share");
    let base64: String = text.lines().filter(|it| !it.starts_with('-')).collect();
    // Of a whole kit, the parser reads only the magic. The other bytes yield every Base64 character.
    let sealed = Vec::from_iter(b"SRSEAL".iter().copied().chain(0..=u8::MAX));
    let whole = pem::encode("STRONGROOM RECOVERY KIT", &sealed);
    let body = pem::base64(&base64).expect("Base64")[HEADER_BYTES..].to_vec();
    vec![body, text.into(), whole.into(), sealed]
}
