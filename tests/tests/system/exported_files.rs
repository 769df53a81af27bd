//! Certificates and requests in the forms that CAs and appliances export, as `openssl` writes them.

use strongroom_files::pem;
use strongroom_tests::{Scratch, program};

const SCRIPT: &str = r#"set -e; cd "$0"
new() { openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -keyout $1.key -subj /CN=$1 "${@:2}"; }
new root -x509 -out root.pem
new ca | openssl x509 -req -CA root.pem -CAkey root.key -out ca.pem
new leaf -outform DER -out request.der
openssl x509 -req -inform DER -in request.der -CA ca.pem -CAkey ca.key -out leaf.pem
cat leaf.pem ca.pem root.pem > chain.pem
openssl crl2pkcs7 -nocrl -certfile root.pem -certfile leaf.pem -certfile ca.pem -out bundle.pem
openssl pkcs7 -in bundle.pem -outform DER -out bundle.der
sed s/PKCS7/CERTIFICATE/ bundle.pem > microsoft.p7b
base64 chain.pem > secret.b64
sed -z 's,\n,\\r\\n,g; s,/,\\/,g; s,.*,{"chain": "&"},' chain.pem > api.json
openssl pkcs12 -export -in leaf.pem -inkey leaf.key -passout pass: -out leaf.pfx
openssl pkey -in leaf.key -outform DER -out key.der
openssl x509 -in leaf.pem -outform DER -out leaf.der
openssl cms -sign -stream -in leaf.pem -signer leaf.pem -inkey leaf.key -outform DER -out streamed.p7b
"#;

#[test]
fn bundles_read_as_their_chain_and_wrong_files_are_named() {
    let scratch = Scratch::new("exported-files");
    program("bash").args(["-c", SCRIPT]).arg(scratch.path()).ok();
    let read = |name| std::fs::read(scratch.file(name)).unwrap();
    let chain = pem::certificates(&read("chain.pem"), 3).unwrap();
    for name in ["bundle.pem", "bundle.der", "microsoft.p7b", "secret.b64", "api.json"] {
        assert_eq!(pem::certificates(&read(name), 3).as_ref(), Ok(&chain), "{name}");
    }
    for (name, label, cause) in [
        ("leaf.pfx", "CERTIFICATE", "PKCS#12"),
        ("leaf.pfx", "PRIVATE KEY", "PKCS#12"),
        ("key.der", "CERTIFICATE", "is a private key"),
        ("request.der", "CERTIFICATE", "is a certificate request"),
        ("leaf.der", "CERTIFICATE REQUEST", "is a certificate,"),
        ("streamed.p7b", "CERTIFICATE", "openssl pkcs7"),
    ] {
        let error = pem::one(&read(name), &[label]).unwrap_err().to_string();
        assert!(error.contains(cause), "{name}: {error}");
    }
}
