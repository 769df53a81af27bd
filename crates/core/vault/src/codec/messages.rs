//! The stored protobuf messages. Tags never change, and a removed field's tag is not reused.

use prost::{Message, Oneof};
use zeroize::Zeroize;

use super::{cluster_messages as cluster, quorum};

/// One entry of the log.
#[derive(PartialEq, Message)]
pub(super) struct Entry {
    #[prost(uint64, tag = "1")]
    pub(super) time_ms: u64,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) client: Vec<u8>,
    #[prost(uint64, tag = "3")]
    pub(super) sequence: u64,
    #[prost(uint64, tag = "4")]
    pub(super) lowest_unanswered: u64,
    /// 1 the system, 2 anonymous, 3 a login.
    #[prost(uint32, tag = "5")]
    pub(super) actor: u32,
    /// For actor 3.
    #[prost(uint64, tag = "6")]
    pub(super) login: u64,
    #[prost(
        oneof = "Command",
        tags = "16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 32, 33, 34, 35, 36, 37, 38, 39, 40, 41, 42, 43, 44, 45, 46, 47, 48, 50, 51, 52, 53, 54, 55, 56, 60, 61, 62, 63, 64, 80, 81, 110, 111, 112, 113, 114, 130, 140, 141, 200, 201, 202, 203, 210, 211, 212, 220, 221, 222, 223, 224, 225, 226, 230, 231, 232, 233, 234, 235, 240"
    )]
    pub(super) command: Option<Command>,
}

/// The change.
#[derive(PartialEq, Oneof)]
pub(super) enum Command {
    #[prost(message, tag = "16")]
    CreateCluster(CreateCluster),
    #[prost(message, tag = "17")]
    InitialiseCluster(InitialiseCluster),
    #[prost(message, tag = "18")]
    ActivateCluster(Verifier),
    #[prost(message, tag = "19")]
    InitToken(InitToken),
    #[prost(message, tag = "20")]
    InitPin(Verifier),
    #[prost(message, tag = "21")]
    CreateUser(NamedUser),
    #[prost(message, tag = "22")]
    DeleteUser(NamedUser),
    #[prost(message, tag = "23")]
    ChangePassword(NamedUser),
    #[prost(message, tag = "24")]
    ChargeLogin(NamedUser),
    #[prost(message, tag = "25")]
    OpenLogin(Login),
    #[prost(message, tag = "26")]
    RefundLogin(UserEpoch),
    #[prost(message, tag = "27")]
    CloseLogins(NumberList),
    #[prost(message, tag = "28")]
    CreateObjects(CreateObjects),
    #[prost(message, tag = "29")]
    DestroyObject(NumberMessage),
    #[prost(message, tag = "30")]
    SetMeta(SetMeta),
    #[prost(message, tag = "31")]
    AddMember(cluster::AddMember),
    #[prost(message, tag = "32")]
    RequestJoin(cluster::Member),
    #[prost(message, tag = "33")]
    ApproveJoin(cluster::BytesMessage),
    #[prost(message, tag = "34")]
    RemoveMember(cluster::RemoveMember),
    #[prost(message, tag = "35")]
    UpdateMember(cluster::UpdateMember),
    #[prost(message, tag = "36")]
    SetJoinPolicy(cluster::JoinPolicy),
    #[prost(message, tag = "37")]
    SetCutOffPolicy(NumberMessage),
    #[prost(message, tag = "38")]
    SetRecoveryKeys(cluster::RecoveryKeys),
    #[prost(message, tag = "39")]
    RotateSecrets(cluster::RotateSecrets),
    #[prost(message, tag = "40")]
    Remask(cluster::RemaskCommand),
    #[prost(message, tag = "41")]
    InstallClusterCertificate(cluster::InstallClusterCertificate),
    #[prost(message, tag = "42")]
    MergeFailures(cluster::MergeFailures),
    #[prost(message, tag = "43")]
    Recovered(cluster::RecoveryCommand),
    #[prost(message, tag = "44")]
    AdoptLogin(Login),
    #[prost(message, tag = "45")]
    SeeLogins(NumberList),
    #[prost(message, tag = "46")]
    SetSecurityGroup(super::rules::NetworksMessage),
    #[prost(message, tag = "47")]
    SetQuota(cluster::Quota),
    #[prost(uint32, tag = "48")]
    RaiseLevel(u32),
    #[prost(message, tag = "80")]
    CommitAuditHead(super::audit::CommitMessage),
    #[prost(message, tag = "81")]
    SetAuditPolicy(super::audit::PolicyMessage),
    #[prost(message, tag = "50")]
    Approved(quorum::ApprovedCommand),
    #[prost(message, tag = "51")]
    UseKey(quorum::QuorumServiceValue),
    #[prost(message, tag = "52")]
    GenerateToken(quorum::QuorumServiceValue),
    #[prost(bool, tag = "53")]
    DeleteTokens(bool),
    #[prost(message, tag = "54")]
    SetQuorumValue(quorum::QuorumServiceValue),
    #[prost(message, tag = "55")]
    ChangeSigner(quorum::ChangeSigner),
    #[prost(message, tag = "56")]
    SetTokenTimeouts(quorum::TokenTimeoutsMessage),
    #[prost(message, tag = "60")]
    CreateShared(quorum::CreateSharedObjects),
    #[prost(message, tag = "61")]
    ShareObject(quorum::ShareObject),
    #[prost(message, tag = "62")]
    RegisterTrustAnchor(quorum::TextMessage),
    #[prost(uint32, tag = "63")]
    DeregisterTrustAnchor(u32),
    #[prost(bool, tag = "64")]
    SetMtlsEnforcement(bool),
    #[prost(message, tag = "110")]
    SetRules(super::rules::SetRules),
    #[prost(message, tag = "111")]
    RotateKeys(super::rules::RotateKeys),
    #[prost(message, tag = "112")]
    LeaseUses(super::rules::LeaseUses),
    #[prost(message, tag = "113")]
    InsertObject(Box<super::rules::InsertObject>),
    #[prost(message, tag = "114")]
    InsertUser(super::rules::InsertUser),
    #[prost(message, tag = "130")]
    SetSecurityDomain(super::security_domain::SetDomain),
    #[prost(message, tag = "140")]
    WriteRecords(super::user_records::WriteRecords),
    #[prost(message, tag = "141")]
    RunSchedule(super::user_records::RunSchedule),
    #[prost(uint64, tag = "200")]
    Tick(u64),
    #[prost(message, tag = "201")]
    ConfirmClock(EmptyReply),
    #[prost(message, tag = "202")]
    AcceptLoss(EmptyReply),
    #[prost(message, tag = "203")]
    UnlockAdmin(UserEpoch),
    #[prost(message, tag = "223")]
    SetOwnership(SetOwnership),
    #[prost(message, tag = "224")]
    ResetAdminPassword(ResetAdminPassword),
    #[prost(message, tag = "225")]
    ChangeTrust(ChangeTrust),
    #[prost(message, tag = "226")]
    OpenWorkloadLogin(Login),
    #[prost(message, tag = "230")]
    OwnerSigned(OwnerSigned),
    #[prost(message, tag = "231")]
    ResetGatewayUser(ResetGatewayUser),
    #[prost(message, tag = "232")]
    Lifecycle(super::lifecycle::LifecycleMessage),
    #[prost(message, tag = "233")]
    Request(super::requests::RequestCommandMessage),
    #[prost(message, tag = "234")]
    Requested(super::requests::RequestedCommand),
    #[prost(message, tag = "235")]
    ReportUses(crate::last_use::UseReport),
    #[prost(message, tag = "240")]
    WholeKey(super::whole_key::KeyCommandMessage),
    #[prost(message, tag = "210")]
    RotatePassword(RotatePassword),
    #[prost(message, tag = "211")]
    RefundCharge(ChargeReference),
    #[prost(message, tag = "212")]
    ConfirmCharge(ChargeReference),
    #[prost(uint64, tag = "220")]
    BeginLeave(u64),
    #[prost(message, tag = "221")]
    CancelLeave(cluster::Departure),
    #[prost(message, tag = "222")]
    ReleaseMember(cluster::ReleaseMember),
}

#[derive(PartialEq, Message)]
pub(super) struct CreateCluster {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) masking_domain: Vec<u8>,
    #[prost(string, tag = "2")]
    pub(super) cluster_id: String,
    #[prost(uint32, tag = "3")]
    pub(super) personality: u32,
    #[prost(message, optional, tag = "4")]
    pub(super) join_policy: Option<cluster::JoinPolicy>,
}

#[derive(PartialEq, Message)]
pub(super) struct InitialiseCluster {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) cluster_certificate: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) trust_anchor: Vec<u8>,
}

/// A password's verifier; wiped when dropped.
#[derive(PartialEq, Message)]
#[prost(skip_debug)]
pub(super) struct Verifier {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) phc: Vec<u8>,
}

impl std::fmt::Debug for Verifier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Verifier(..)")
    }
}

impl Drop for Verifier {
    fn drop(&mut self) {
        self.phc.zeroize();
    }
}

#[derive(PartialEq, Message)]
pub(super) struct InitToken {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) label: Vec<u8>,
    #[prost(message, optional, tag = "2")]
    pub(super) so_verifier: Option<Verifier>,
    #[prost(uint64, tag = "3")]
    pub(super) so_epoch: u64,
}

#[derive(PartialEq, Message)]
pub(super) struct NamedUser {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(uint32, tag = "2")]
    pub(super) role: u32,
    #[prost(message, optional, tag = "3")]
    pub(super) verifier: Option<Verifier>,
    /// Only in `CreateUser`.
    #[prost(message, optional, tag = "4")]
    pub(super) factor: Option<quorum::SignerKeyMessage>,
    #[prost(bytes = "vec", optional, tag = "15")]
    pub(super) signing_key: Option<Vec<u8>>,
    /// Only in `CreateUser`.
    #[prost(message, optional, boxed, tag = "16")]
    pub(super) application: Option<Box<crate::trust::ApplicationKeys>>,
}

#[derive(PartialEq, Message)]
pub(super) struct RotatePassword {
    #[prost(message, optional, tag = "1")]
    pub(super) user: Option<NamedUser>,
    #[prost(uint64, tag = "2")]
    pub(super) keep_previous_seconds: u64,
}

#[derive(PartialEq, Message)]
pub(super) struct ChargeReference {
    #[prost(uint32, tag = "1")]
    pub(super) user: u32,
    #[prost(uint64, tag = "2")]
    pub(super) charge: u64,
}

#[derive(PartialEq, Message)]
pub(super) struct UserEpoch {
    #[prost(uint32, tag = "1")]
    pub(super) user: u32,
    #[prost(uint64, tag = "2")]
    pub(super) epoch: u64,
}

/// A login, in a command and in a record, where its number is the record's key.
#[derive(PartialEq, Message)]
pub(super) struct Login {
    #[prost(uint32, tag = "1")]
    pub(super) user: u32,
    #[prost(uint64, tag = "2")]
    pub(super) epoch: u64,
    #[prost(bytes = "vec", tag = "3")]
    pub(super) client_key: Vec<u8>,
    /// Only in a record.
    #[prost(uint64, tag = "4")]
    pub(super) seen_ms: u64,
    /// Only in `AdoptLogin`.
    #[prost(uint64, tag = "5")]
    pub(super) id: u64,
    #[prost(message, optional, tag = "6")]
    pub(super) verified: Option<crate::trust::VerifiedBinding>,
    /// Only in the command that opens it.
    #[prost(string, tag = "7")]
    pub(super) token_subject: String,
    /// Only in a record.
    #[prost(uint64, tag = "8")]
    pub(super) expires_ms: u64,
    /// Only in `OpenLogin`.
    #[prost(bool, tag = "9")]
    pub(super) is_remembered: bool,
}

#[derive(PartialEq, Message)]
pub(super) struct ChangeTrust {
    #[prost(oneof = "crate::trust::TrustChange", tags = "1, 2, 3, 4, 5, 6, 7, 8")]
    pub(super) change: Option<crate::trust::TrustChange>,
}

#[derive(PartialEq, Message)]
pub(super) struct NumberMessage {
    #[prost(uint64, tag = "1")]
    pub(super) number: u64,
}

#[derive(PartialEq, Message)]
pub(super) struct NumberList {
    #[prost(uint64, repeated, tag = "1")]
    pub(super) numbers: Vec<u64>,
}

#[derive(PartialEq, Message)]
pub(super) struct CreateObjects {
    #[prost(message, repeated, tag = "1")]
    pub(super) objects: Vec<NewObject>,
}

#[derive(PartialEq, Message)]
pub(super) struct NewObject {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) id: Vec<u8>,
    #[prost(uint32, tag = "2")]
    pub(super) owner: u32,
    #[prost(message, optional, tag = "3")]
    pub(super) meta: Option<MetadataMessage>,
    #[prost(bytes = "vec", tag = "4")]
    pub(super) blob: Vec<u8>,
    #[prost(bytes = "vec", optional, tag = "5")]
    pub(super) public_key: Option<Vec<u8>>,
}

#[derive(PartialEq, Message)]
pub(super) struct SetMeta {
    #[prost(uint64, tag = "1")]
    pub(super) handle: u64,
    #[prost(uint64, tag = "2")]
    pub(super) version: u64,
    #[prost(message, optional, tag = "3")]
    pub(super) meta: Option<MetadataMessage>,
}

#[derive(PartialEq, Message)]
pub(super) struct MetadataMessage {
    #[prost(uint64, tag = "1")]
    pub(super) class: u64,
    #[prost(uint64, optional, tag = "2")]
    pub(super) key_type: Option<u64>,
    #[prost(uint32, tag = "3")]
    pub(super) flags: u32,
    #[prost(bytes = "vec", tag = "4")]
    pub(super) label: Vec<u8>,
    #[prost(bytes = "vec", tag = "5")]
    pub(super) cka_id: Vec<u8>,
    #[prost(uint32, tag = "6")]
    pub(super) size_bits: u32,
    #[prost(bytes = "vec", optional, tag = "7")]
    pub(super) check_value: Option<Vec<u8>>,
    #[prost(uint64, optional, tag = "8")]
    pub(super) generated_by: Option<u64>,
    #[prost(message, repeated, tag = "9")]
    pub(super) more: Vec<ExtraAttribute>,
}

#[derive(PartialEq, Message)]
pub(super) struct ExtraAttribute {
    #[prost(uint64, tag = "1")]
    pub(super) kind: u64,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) value: Vec<u8>,
}

#[derive(PartialEq, Message)]
pub(super) struct SetOwnership {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) previous: Vec<u8>,
    #[prost(uint64, tag = "2")]
    pub(super) members_version: u64,
    #[prost(bytes = "vec", tag = "3")]
    pub(super) ownership: Vec<u8>,
    #[prost(bytes = "vec", optional, tag = "4")]
    pub(super) trust_anchor: Option<Vec<u8>>,
}

#[derive(PartialEq, Message)]
pub(super) struct ResetAdminPassword {
    #[prost(uint32, tag = "1")]
    pub(super) user: u32,
    #[prost(message, optional, tag = "2")]
    pub(super) verifier: Option<Verifier>,
}

#[derive(PartialEq, Message)]
pub(super) struct ResetGatewayUser {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(uint64, tag = "2")]
    pub(super) epoch: u64,
    #[prost(message, optional, tag = "3")]
    pub(super) verifier: Option<Verifier>,
}

/// The command is an entry's, so that it has one encoding.
#[derive(PartialEq, Message)]
pub(super) struct OwnerSigned {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) owner: Vec<u8>,
    #[prost(message, optional, boxed, tag = "2")]
    pub(super) command: Option<Box<Entry>>,
}

/// An entry's result.
#[derive(PartialEq, Message)]
pub(super) struct Reply {
    #[prost(oneof = "ReplyKind", tags = "1, 2, 3, 4, 5, 6, 7, 50, 51, 52, 110")]
    pub(super) answer: Option<ReplyKind>,
}

#[derive(PartialEq, Oneof)]
pub(super) enum ReplyKind {
    #[prost(message, tag = "1")]
    Refused(RefusalMessage),
    #[prost(message, tag = "2")]
    Done(EmptyReply),
    #[prost(message, tag = "3")]
    Created(NumberList),
    #[prost(message, tag = "4")]
    LoginCharged(LoginCharged),
    #[prost(uint64, tag = "5")]
    LoginOpened(u64),
    #[prost(uint32, tag = "6")]
    UserCreated(u32),
    #[prost(uint64, tag = "7")]
    MemberAdded(u64),
    #[prost(bytes, tag = "50")]
    TokenGenerated(Vec<u8>),
    #[prost(uint32, tag = "51")]
    TrustAnchorRegistered(u32),
    #[prost(uint32, tag = "52")]
    RequestFiled(u32),
    #[prost(message, tag = "110")]
    Leased(super::rules::LeasedUses),
}

#[derive(PartialEq, Message)]
pub(super) struct EmptyReply {}

#[derive(PartialEq, Message)]
pub(super) struct RefusalMessage {
    #[prost(uint64, tag = "1")]
    pub(super) ckr: u64,
    #[prost(string, tag = "2")]
    pub(super) message: String,
}

#[derive(PartialEq, Message)]
pub(super) struct LoginCharged {
    #[prost(message, optional, tag = "1")]
    pub(super) user: Option<User>,
}

#[derive(PartialEq, Message)]
pub(super) struct User {
    #[prost(uint32, tag = "1")]
    pub(super) id: u32,
    #[prost(string, tag = "2")]
    pub(super) name: String,
    #[prost(uint32, tag = "3")]
    pub(super) role: u32,
    #[prost(message, optional, tag = "4")]
    pub(super) verifier: Option<Verifier>,
    #[prost(uint32, tag = "5")]
    pub(super) failures: u32,
    #[prost(uint64, tag = "6")]
    pub(super) epoch: u64,
    #[prost(message, optional, tag = "7")]
    pub(super) signer: Option<quorum::SignerMessage>,
    #[prost(message, optional, boxed, tag = "8")]
    pub(super) previous: Option<Box<PreviousPassword>>,
    #[prost(message, repeated, tag = "9")]
    pub(super) open_charges: Vec<LoginCharge>,
    #[prost(bytes = "vec", optional, tag = "10")]
    pub(super) curve_key: Option<Vec<u8>>,
    #[prost(uint64, tag = "11")]
    pub(super) kit_unlock_ms: u64,
    #[prost(uint64, tag = "12")]
    pub(super) kit_key_ms: u64,
    #[prost(uint32, optional, tag = "13")]
    pub(super) cap_percent: Option<u32>,
}

#[derive(PartialEq, Message)]
pub(super) struct PreviousPassword {
    #[prost(message, optional, tag = "1")]
    pub(super) verifier: Option<Verifier>,
    #[prost(uint64, tag = "2")]
    pub(super) rotated_ms: u64,
    #[prost(uint64, tag = "3")]
    pub(super) valid_until_ms: u64,
    #[prost(uint64, tag = "4")]
    pub(super) oldest_login_epoch: u64,
}

#[derive(PartialEq, Message)]
pub(super) struct LoginCharge {
    #[prost(uint64, tag = "1")]
    pub(super) index: u64,
    #[prost(uint64, tag = "2")]
    pub(super) time_ms: u64,
}

#[derive(PartialEq, Message)]
pub(super) struct ProgressMessage {
    #[prost(uint64, tag = "1")]
    pub(super) applied: u64,
    #[prost(uint64, tag = "2")]
    pub(super) time_ms: u64,
    #[prost(uint64, tag = "3")]
    pub(super) next_handle: u64,
    #[prost(uint32, tag = "4")]
    pub(super) next_user: u32,
    #[prost(uint64, tag = "5")]
    pub(super) next_node: u64,
    #[prost(uint64, tag = "6")]
    pub(super) running_ms: u64,
    #[prost(uint64, tag = "7")]
    pub(super) last_change: u64,
    #[prost(uint64, tag = "8")]
    pub(super) displaced_keys: u64,
}

#[derive(PartialEq, Message)]
pub(super) struct Cluster {
    #[prost(string, tag = "1")]
    pub(super) cluster_id: String,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) masking_domain: Vec<u8>,
    #[prost(uint32, tag = "3")]
    pub(super) personality: u32,
    #[prost(uint32, tag = "4")]
    pub(super) phase: u32,
    #[prost(bytes = "vec", optional, tag = "5")]
    pub(super) cluster_certificate: Option<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "6")]
    pub(super) trust_anchor: Option<Vec<u8>>,
    #[prost(bytes = "vec", tag = "7")]
    pub(super) token_label: Vec<u8>,
}

#[derive(PartialEq, Message)]
pub(super) struct Object {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) id: Vec<u8>,
    #[prost(uint32, tag = "2")]
    pub(super) owner: u32,
    #[prost(uint64, tag = "3")]
    pub(super) version: u64,
    #[prost(message, optional, tag = "4")]
    pub(super) meta: Option<MetadataMessage>,
    #[prost(uint64, tag = "5")]
    pub(super) created_ms: u64,
    #[prost(message, optional, tag = "6")]
    pub(super) link: Option<super::whole_key::LinkMessage>,
}

#[derive(PartialEq, Message)]
pub(super) struct Client {
    #[prost(uint64, tag = "1")]
    pub(super) used: u64,
    #[prost(uint64, tag = "2")]
    pub(super) used_ms: u64,
    #[prost(uint64, tag = "3")]
    pub(super) floor: u64,
    /// First and last of each run, in turn.
    #[prost(uint64, repeated, tag = "4")]
    pub(super) forgotten: Vec<u64>,
}
