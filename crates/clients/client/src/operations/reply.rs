//! From an [`Outcome`] to the type that an operation returns.

use std::mem::take;

use strongroom_wire::{message::*, wipe::Wiped};

/// The reply to an operation that creates a key or a key pair.
#[derive(Debug, PartialEq)]
pub enum NewKey {
    /// The key's handle.
    Single(u64),
    /// The handles of both halves.
    Pair(PairReply),
}

/// The reply to [`WrapKey`].
#[derive(Debug, PartialEq, Eq)]
pub struct WrappedKey {
    /// The wrapped key (with GCM, followed by the tag).
    pub data: Vec<u8>,
    /// The IV if the HSM generated one, else empty.
    pub iv: Vec<u8>,
}

/// A type that an operation returns.
pub trait FromOutcome: Sized {
    /// Returns `None` if the outcome has another type.
    fn from_outcome(outcome: Option<Outcome>) -> Option<Self>;
}

/// The status is all that counts.
impl FromOutcome for () {
    fn from_outcome(_: Option<Outcome>) -> Option<Self> {
        Some(())
    }
}

/// A reply that may be absent.
impl<R: FromOutcome> FromOutcome for Option<R> {
    fn from_outcome(outcome: Option<Outcome>) -> Option<Self> {
        if outcome.is_none() { Some(None) } else { R::from_outcome(outcome).map(Some) }
    }
}

/// Implements [`FromOutcome`] from a table of `Type: Variant(binding) => value`.
macro_rules! replies {
    ($($reply:ty: $($variant:ident($binding:pat) => $value:expr),+;)*) => {$(
        impl FromOutcome for $reply {
            fn from_outcome(outcome: Option<Outcome>) -> Option<Self> {
                match outcome? {
                    $(Outcome::$variant($binding) => Some($value),)+
                    _ => None,
                }
            }
        }
    )*};
}

replies! {
    u64: Object(reply) => reply.handle;
    LoginTrustReply: LoginTrust(reply) => reply;
    Box<BindingInfo>: Binding(reply) => reply;
    Vec<u8>: Signature(mut reply) => take(&mut reply.data), Data(mut reply) => take(&mut reply.data);
    Wiped: Signature(mut reply) => take(&mut reply.data).into(), Data(mut reply) => take(&mut reply.data).into();
    NewKey: Object(reply) => Self::Single(reply.handle), Pair(reply) => Self::Pair(reply);
    WrappedKey:
        Data(mut reply) => Self { data: take(&mut reply.data), iv: Vec::new() },
        Encrypted(reply) => Self { data: reply.data, iv: reply.iv };
    AttributesReply: Attributes(reply) => reply;
    AuditPage: AuditPage(reply) => reply;
    AuditStatusReply: AuditStatus(reply) => *reply;
    ClusterCsrReply: ClusterCsr(reply) => reply;
    ClusterInfoReply: ClusterInfo(reply) => *reply;
    DeletedKeysReply: DeletedKeys(reply) => reply;
    KeysReply: Keys(reply) => reply;
    LastUsesReply: LastUses(reply) => *reply;
    DeletedUsersReply: DeletedUsers(reply) => reply;
    EncapsulatedReply: Encapsulated(reply) => reply;
    EncryptedReply: Encrypted(reply) => reply;
    FoundReply: Found(reply) => reply;
    HsmInfoReply: HsmInfo(reply) => reply;
    KeyInfoReply: KeyInfo(reply) => *reply;
    AccessRecordsReply: AccessRecords(reply) => reply;
    KeyPartsReply: KeyParts(reply) => reply;
    LoginReply: Login(reply) => reply;
    MaskedReply: Masked(reply) => reply;
    MaskingKeysReply: MaskingKeys(reply) => reply;
    MechanismsReply: Mechanisms(reply) => reply;
    PairReply: Pair(reply) => reply;
    QuorumTokenReply: QuorumToken(reply) => reply;
    QuorumTokensReply: QuorumTokens(reply) => reply;
    QuorumValuesReply: QuorumValues(reply) => reply;
    RecordsReply: Records(reply) => reply;
    RequestsReply: Requests(reply) => reply;
    SaltedReply: Salted(reply) => reply;
    SecurityDomainReply: SecurityDomain(reply) => reply;
    DescribedTokens: DescribedTokens(reply) => reply;
    TokenInfoReply: Token(reply) => reply;
    TopologyReply: Topology(reply) => reply;
    TrustAnchorsReply: TrustAnchors(reply) => reply;
    UsersReply: Users(reply) => reply;
}
