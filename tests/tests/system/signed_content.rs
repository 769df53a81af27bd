//! What approvers see of Debian's root certificates, against `openssl x509 -text`.

use std::path::Path;

use strongroom_pki::SignedContent;
use strongroom_tests::program;

/// The values that follow `label` on the lines of OpenSSL's text.
fn values<'a>(text: &'a str, label: &'a str) -> impl Iterator<Item = &'a str> {
    text.lines().filter_map(move |line| Some(line.split_once(label)?.1.trim()))
}

fn compare(path: &Path) {
    let x509 = || program("openssl").args(["x509", "-in"]).arg(path);
    let der =
        strongroom_files::read(path, |it| strongroom_files::pem::certificates(it, 1)).unwrap();
    // Both headers have a length of two bytes.
    let length = usize::from(u16::from_be_bytes([der[0][6], der[0][7]]));
    let content = SignedContent::parse(&der[0][4..8 + length]).expect("a certificate");
    let field = |name: &str| content.fields.iter().find(|it| it.0 == name).map_or("", |it| &it.1);
    let shown = format!("{}: {:#?}", path.display(), content.fields);
    let text = x509().args(["-noout", "-text"]).text();

    let subject = x509().args(["-noout", "-subject", "-nameopt", "multiline,utf8,-esc_msb"]).text();
    for value in values(&subject, "= ") {
        assert!(
            field("subject").replace('\\', "").contains(&value.replace('\\', "")),
            "{value}: {shown}"
        );
    }
    let bits = values(&text, "Public-Key: (").next().unwrap().trim_end_matches(" bit)");
    assert!(field("key type").contains(bits), "{shown}");
    let critical = field("critical extensions").split_terminator(", ").count();
    assert_eq!(critical, text.matches(": critical").count(), "{shown}");
    assert_eq!(field("CA").starts_with("YES"), text.contains("CA:TRUE"), "{shown}");
    assert_eq!(
        field("key usage").contains("KeyCertSign"),
        text.contains("Certificate Sign"),
        "{shown}"
    );
    for value in ["URI:", "email:", "DNS:", "CPS:"].into_iter().flat_map(|it| values(&text, it)) {
        let value = value.split(", ").next().unwrap();
        assert!(content.fields.iter().any(|it| it.1.contains(value)), "{value}: {shown}");
    }
    let mut known = content.fields.iter().filter(|it| !it.0.starts_with("extension "));
    assert!(known.all(|it| !it.1.contains("DER ")), "{shown}");
    // OpenSSL prints its words for an extension below a line that begins so.
    let mut unknown = content.fields.iter().filter_map(|it| it.0.strip_prefix("extension "));
    assert!(unknown.all(|id| !id.starts_with("2.5.29.") || text.contains(id)), "{shown}");
}

#[test]
fn debian_roots_are_shown_as_openssl_shows_them() {
    let roots = std::fs::read_dir("/usr/share/ca-certificates/mozilla").expect("ca-certificates");
    let count = roots.map(|entry| compare(&entry.unwrap().path())).count();
    assert!(count > 100, "{count}");
}
