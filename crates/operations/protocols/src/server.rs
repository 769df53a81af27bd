//! The protocol of a server's port 2226, specified in `docs/spec/server.md`.
//!
//! Both sides show a certificate in TLS 1.3. The server speaks first, with a [`ServerGreeting`]. An unclaimed one then
//! reads nothing but a [`TokenProof`]. After that come one [`ServerRequest`] and one [`ServerReply`], each a line of JSON.
//! A refusal is followed by one more line with its code, which released callers don't read.

use std::io::{self, Read, Write};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use strongroom_crypto::symmetric::{hmac_sha256, verify_hmac};
use strongroom_description::{GatewayInfo, GatewayKind, ServerInfo};
use strongroom_files::hex;
use strongroom_monitoring::HostReport;
use strongroom_pki::Certificate;
use strongroom_wire::refusal::RefusalKind;
use zeroize::Zeroizing;

use crate::appliance::messages::{AttestationEvidence, CredentialChallenge};
use crate::appliance::settings::ApplianceSettings;
use crate::message_kinds::refusal_kind;

/// The port of a server's KMS gateway, as that of `up` has it for TLS.
pub const PORT_GATEWAY: u16 = 8552;
/// The port of that gateway's metrics.
pub const PORT_GATEWAY_METRICS: u16 = 8553;
/// KMIP's registered port.
pub const PORT_KMIP: u16 = 5696;
/// The port of a KMIP gateway's metrics.
pub const PORT_KMIP_METRICS: u16 = 8555;
/// The port of a server's `/live`, `/ready` and `/metrics`.
pub const PORT_MONITORING: u16 = 9226;

/// The size at which an HSM's audit log is full, unless it is given another.
pub const AUDIT_BYTES_MAX_DEFAULT: u64 = 16 << 30;

/// The common name in an unclaimed appliance's certificate. It proves nothing, and only lets a command stop early.
pub const UNCLAIMED_APPLIANCE: &str = "Strongroom unclaimed appliance";

/// The longest line is a list of backups.
const LINE_BYTES_MAX: usize = 1024 * 1024;
/// RFC 5705's label. A proof is bound to one connection, so that nobody in the middle can pass it on.
const EXPORTER_LABEL: &[u8] = b"EXPORTER-strongroom server claim 1";
/// A false server gets a MAC under the token, with which it can test guesses offline.
const TOKEN_CHARS_MIN: usize = 20;

/// A server's first line.
#[derive(Debug, Serialize, Deserialize)]
pub enum ServerGreeting {
    /// It has no owner, and waits for the proof of its token.
    Unclaimed,
    /// It accepts the caller's certificate.
    Ready,
    /// It does not, and why.
    Refused(String),
    /// It is an appliance whose volume stays shut, and why. It can't prove who it is.
    Locked(String),
}

/// A request to a server. Each can be repeated.
#[derive(Serialize, Deserialize)]
pub enum ServerRequest {
    /// After the token's proof: take this owner.
    Claim(ServerClaim),
    /// After the token's proof, to an appliance: quote your measurements for this connection. It takes another request.
    Attest,
    /// Then: prove that the quote's key is in the TPM of the endorsement key. It takes another request.
    ActivateCredential(Box<CredentialChallenge>),
    /// As `Claim` for an appliance, which then restarts with these settings.
    ClaimAppliance(ServerClaim, Box<ApplianceSettings>),
    /// Describe yourself.
    Describe,
    /// Start the HSM if it does not run, and keep it running from now on.
    Start {
        /// At its first start it creates the cluster, instead of waiting to join.
        founds: bool,
    },
    /// Restart with the program that is installed now.
    Restart,
    /// Refuse this request to others until this connection ends. Version 0.3.0 does not know it.
    LockUpgrade,
    /// You are known by this name from now on.
    Rename(String),
    /// Delete the HSM's data and forget the owner. Without `force`, only if the HSM has no keys.
    Erase {
        /// Also stop and erase an HSM that has keys.
        force: bool,
    },
    /// Report the disk, and the end of the HSM's log.
    Report,
    /// After the reply, pass the frames of port 2224 between the caller and the HSM.
    Relay,
    /// Archive the audit log now.
    ArchiveAudit,
    /// Make a backup now.
    CreateBackup,
    /// List the cluster's backups at your destination.
    ListBackups,
    /// The same for those whose names sort before this one. It follows [`ServerReply::NewestBackups`].
    ListBackupsBefore(String),
    /// After the reply, send this backup's bytes.
    FetchBackup(String),
    /// Note that a drill of one of the cluster's backups has just passed. Version 0.3.0 knows neither this nor the
    /// next three.
    RecordDrill,
    /// Stop reporting these diverged backups, and older ones of their clusters.
    DismissBackups(Vec<String>),
    /// Look at the destination now, so that the next status is current.
    RefreshBackups,
    /// Try the seal and the destinations now. Version 0.4.0 does not know it.
    Probe,
    /// Name the servers in the newest backup of each lineage at the destination. The HSM needs no cluster for that.
    ListBackupServers,
    /// As `ListBackups` and `ListBackupsBefore`, with those of the cluster's predecessors and other branches. Version 0.4.0
    /// does not know this.
    ListAllBackups(Option<String>),
    /// Check that a new HSM could be sealed here, no more weakly than the present one. Version 0.3.0 does not know it.
    CheckSeal,
    /// Run a gateway with these credentials.
    SetGateway(GatewayCredentials),
    /// The public half of the key that this gateway logs in with. The first request makes the key.
    GatewayKey(GatewayKind),
    /// Send a gateway's `user:password`, for the command that the text names. Version 0.3.0 knows neither this nor the next.
    GatewayPin(GatewayKind, String),
    /// Catch up with the cluster, and add this command of the owner's to the audit log.
    RecordCommand(String),
    /// Send your recent log, or what follows this position. Version 0.4.0 knows neither this nor the next two.
    ReadLog(Option<LogPosition>),
    /// Send an appliance's stored settings, with their secret.
    ReadSettings,
    /// Store an appliance's settings for its next restart.
    StoreSettings(Box<ApplianceSettings>),
}

/// A server's reply.
#[derive(Serialize, Deserialize)]
pub enum ServerReply {
    /// To all requests but those below.
    Info(ServerInfo),
    /// To [`ServerRequest::Report`].
    Report(HostReport),
    /// To [`ServerRequest::ListBackups`], oldest first. To `CreateBackup` and `FetchBackup`, that one backup.
    Backups(Vec<StoredBackup>),
    /// In place of `Backups`, if the list is too long for a line: its end, oldest first.
    NewestBackups(Vec<StoredBackup>),
    /// To [`ServerRequest::ListBackupServers`].
    Servers(Vec<String>),
    /// To [`ServerRequest::GatewayPin`].
    Pin(String),
    /// Answer to [`ServerRequest::GatewayKey`]: SubjectPublicKeyInfo, DER.
    PublicKey(Vec<u8>),
    /// To [`ServerRequest::Attest`].
    Evidence(Box<AttestationEvidence>),
    /// To [`ServerRequest::ActivateCredential`].
    Credential(Vec<u8>),
    /// To [`ServerRequest::ReadLog`].
    Log(LogPage),
    /// To [`ServerRequest::ReadSettings`].
    Settings(Box<ApplianceSettings>),
    /// It was not done, and why.
    Refused(String),
}

impl ServerReply {
    /// The reply that lists these backups, which are sorted, or as many of the newest as fit a line.
    pub fn backup_list(mut backups: Vec<StoredBackup>) -> Self {
        // For the reply's name.
        let mut bytes = 64;
        let is_beyond_line = |backup: &StoredBackup| {
            bytes += serde_json::to_vec(backup).map_or(0, |json| json.len()) + 1;
            bytes > LINE_BYTES_MAX
        };
        match backups.iter().rposition(is_beyond_line) {
            Some(at) => Self::NewestBackups(backups.split_off(at + 1)),
            None => Self::Backups(backups),
        }
    }
}

/// What a server learns from its owner. None of it is secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerClaim {
    /// `cluster-…`.
    pub cluster_id: String,
    /// The id of its HSM.
    pub hsm_id: String,
    /// Its DNS name or IP address.
    pub name: String,
    /// Whether the cluster is in FIPS mode.
    pub fips: bool,
    /// customerCA's certificate, PEM.
    pub customer_ca: String,
    /// Its own certificate under customerCA, PEM.
    pub certificate: String,
    /// The public key that backups are sealed to.
    pub backup_key: Vec<u8>,
    /// Whether `init` has chosen it to begin a new cluster. Versions up to 0.4.0 neither send nor keep this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub founds: bool,
}

/// A place in a server's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPosition {
    /// Differs after each start of the server, which begins a new log.
    pub run: u64,
    /// The number of the next line.
    pub line: u64,
}

/// Consecutive lines of a server's log, without those that it has dropped.
#[derive(Debug, Serialize, Deserialize)]
pub struct LogPage {
    /// Oldest first.
    pub lines: Vec<LogLine>,
    /// Where they end.
    pub end: LogPosition,
    /// Whether later lines did not fit.
    pub has_more: bool,
}

/// One line of a server's log. Escape it before you print it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LogLine {
    /// `server`, `hsm`, `kms`, `kmip` or `system`.
    pub source: String,
    /// Without its newline.
    pub text: String,
}

/// What a server needs to run a gateway.
#[derive(Serialize, Deserialize)]
pub struct GatewayCredentials {
    /// Their description.
    pub info: GatewayInfo,
    /// `user:password`, sealed to the server's HSM.
    pub sealed_pin: Vec<u8>,
    /// A KMS gateway's TLS certificate and its key, PEM.
    pub tls: Option<[String; 2]>,
}

/// One backup at a server's destination.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StoredBackup {
    /// The file's name, which begins with its time.
    pub name: String,
    /// Its size.
    pub bytes: u64,
    /// Its path on the server, or its URL.
    pub location: String,
}

/// The secret that lets its holder claim a server, and that the server proves itself with.
pub struct ClaimToken(Zeroizing<String>);

/// Why there is no token.
#[derive(Debug, thiserror::Error)]
pub enum TokenError {
    /// It could be guessed.
    #[error(
        "a token needs at least {TOKEN_CHARS_MIN} characters: make one with `head -c 32 /dev/urandom | base64`"
    )]
    TooShort,
    /// The file is empty.
    #[error("the file has no token: make one with `head -c 32 /dev/urandom | base64`")]
    Missing,
    /// None could be generated.
    #[error(transparent)]
    Random(#[from] strongroom_crypto::Error),
}

/// HMAC-SHA-256 under the token, over the prover's label and the connection's exporter value.
pub type TokenProof = [u8; 32];

/// The side that proves a token. Their proofs differ, so that neither can send the other's back.
#[derive(Clone, Copy)]
pub enum ProverSide {
    /// The owner, who goes first: anybody can connect to a server.
    Owner,
    /// The server.
    Server,
}

impl ClaimToken {
    /// Takes a token as it was typed or saved.
    ///
    /// # Errors
    /// If it is too short.
    pub fn parse(text: &str) -> Result<Self, TokenError> {
        let text = text.trim();
        if text.chars().count() < TOKEN_CHARS_MIN {
            return Err(TokenError::TooShort);
        }
        Ok(Self(Zeroizing::new(text.to_owned())))
    }

    /// The tokens of a file, one on each line.
    ///
    /// # Errors
    /// If there is none, or one is too short.
    pub fn parse_lines(text: &str) -> Result<Vec<Self>, TokenError> {
        let lines = text.lines().filter(|line| !line.trim().is_empty());
        let tokens: Vec<_> = lines.map(Self::parse).collect::<Result<_, _>>()?;
        if tokens.is_empty() {
            return Err(TokenError::Missing);
        }
        Ok(tokens)
    }

    /// A new token for the server with this certificate. It begins with the server's fingerprint.
    pub fn generate(server: &Certificate) -> Result<Self, TokenError> {
        let mut secret = Zeroizing::new([0; 32]);
        strongroom_crypto::random(&mut *secret)?;
        Ok(Self(Zeroizing::new(format!("{}.{}", server_fingerprint(server), hex(&*secret)))))
    }

    /// Whether it names the server with this certificate.
    pub fn names(&self, server: &Certificate) -> bool {
        self.0.split_once('.').is_some_and(|(named, _)| named == server_fingerprint(server))
    }

    /// The secret itself, for the server's file.
    pub fn text(&self) -> &str {
        &self.0
    }

    /// One side's proof on the connection with this [`channel_binding`].
    pub fn prove(&self, side: ProverSide, binding: &[u8; 32]) -> TokenProof {
        hmac_sha256(self.0.as_bytes(), &side.message(binding))
    }

    /// Checks the other side's proof, in constant time.
    pub fn accepts(&self, side: ProverSide, binding: &[u8; 32], proof: &[u8]) -> bool {
        verify_hmac(self.0.as_bytes(), &side.message(binding), proof)
    }
}

impl ProverSide {
    fn message(self, binding: &[u8; 32]) -> Vec<u8> {
        let label: &[u8] = match self {
            Self::Owner => b"owner",
            Self::Server => b"server",
        };
        [label, binding].concat()
    }
}

/// What people compare: the first half of the SHA-256 of a server's key, in hexadecimal digits.
pub fn server_fingerprint(certificate: &Certificate) -> String {
    hex(&certificate.public_key_sha256()[..16])
}

/// The value that both ends of one TLS connection, and nobody else, can compute.
pub fn channel_binding<Data>(connection: &rustls::ConnectionCommon<Data>) -> io::Result<[u8; 32]> {
    connection.export_keying_material([0; 32], EXPORTER_LABEL, None).map_err(io::Error::other)
}

/// Sends one line.
pub fn write_line(stream: &mut impl Write, message: &impl Serialize) -> io::Result<()> {
    let mut line = Zeroizing::new(serde_json::to_vec(message)?);
    line.push(b'\n');
    stream.write_all(&line)?;
    stream.flush()
}

/// The line after a refusal.
#[derive(Serialize, Deserialize)]
struct RefusalCode {
    code: String,
}

/// Sends a line that refuses, and then its code.
pub fn write_refusal(
    stream: &mut impl Write,
    refusal: &impl Serialize,
    kind: RefusalKind,
) -> io::Result<()> {
    write_line(stream, refusal)?;
    write_line(stream, &RefusalCode { code: kind.name().to_owned() })
}

/// Reads the code after a refusal with this text. A released server closes the connection instead.
pub fn read_refusal_kind(stream: &mut impl Read, text: &str) -> RefusalKind {
    let code = read_line(stream).map_or(RefusalKind::Unspecified, |RefusalCode { code }| {
        RefusalKind::all().find(|kind| kind.name() == code).unwrap_or(RefusalKind::Other)
    });
    refusal_kind(code, text)
}

/// Receives one line, and not a byte beyond it: frames or a backup may follow. TLS has buffered the bytes.
pub fn read_line<T: DeserializeOwned>(stream: &mut impl Read) -> io::Result<T> {
    let (mut line, mut byte) = (Zeroizing::new(Vec::new()), [0]);
    while line.len() < LINE_BYTES_MAX {
        stream.read_exact(&mut byte)?;
        if byte == *b"\n" {
            // The parser's message could quote a secret.
            return serde_json::from_slice(&line).map_err(|_| {
                io::Error::other(
                    "a message was not understood; check that both machines run the same version",
                )
            });
        }
        line.push(byte[0]);
    }
    Err(io::Error::other("a message is too long"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proof_fits_one_token_side_and_connection() {
        let token = ClaimToken::parse(" a token of enough characters\r\n").unwrap();
        let proof = token.prove(ProverSide::Owner, &[1; 32]);
        let same = ClaimToken::parse("a token of enough characters").unwrap();
        let other = ClaimToken::parse("A token of enough characters").unwrap();
        assert!(same.accepts(ProverSide::Owner, &[1; 32], &proof));
        assert!(!other.accepts(ProverSide::Owner, &[1; 32], &proof));
        assert!(!same.accepts(ProverSide::Server, &[1; 32], &proof));
        assert!(!same.accepts(ProverSide::Owner, &[2; 32], &proof));
        assert!(ClaimToken::parse("short").is_err());
    }

    #[test]
    fn refusal_has_its_code_on_a_line_of_its_own() {
        for kind in RefusalKind::all().skip(1) {
            let mut sent = Vec::new();
            write_refusal(&mut sent, &ServerReply::Refused("no".to_owned()), kind).unwrap();
            let mut rest = sent.strip_prefix(b"{\"Refused\":\"no\"}\n").unwrap();
            assert_eq!(read_refusal_kind(&mut rest, "no"), kind);
        }
        let released = "its HSM does not start: the disk is full";
        assert_eq!(read_refusal_kind(&mut io::empty(), released), RefusalKind::HsmStart);
        assert_eq!(
            read_refusal_kind(&mut &b"{\"code\":\"newer\"}\n"[..], released),
            RefusalKind::Other
        );
    }

    #[test]
    fn read_line_stops_at_the_newline_and_at_the_limit() {
        let mut stream = &b"\"Ready\"\nrest"[..];
        assert!(matches!(read_line(&mut stream), Ok(ServerGreeting::Ready)));
        assert_eq!(stream, b"rest");
        assert!(read_line::<ServerGreeting>(&mut io::repeat(b' ')).is_err());
    }
}
