//! Messages of port 2223 (clients), and of the local HSM's UNIX socket.
//!
//! One request, one reply, in order, on a connection. Numbers of PKCS#11 (CKM, CKA, CKO, CKR, …)
//! travel as they are. Attribute values travel in PKCS#11's own form with a CK_ULONG as eight bytes,
//! little-endian, and a CK_BBOOL as one byte; a nested template is an encoded [`Template`].
//!
//! The same definitions are in `proto/strongroom.proto` for other languages.

use prost::{Enumeration, Message, Oneof};

mod audit;
mod batch;
mod cluster;
mod connection;
mod inventory;
mod kinds;
mod lifecycle;
mod object;
mod operation;
mod quorum;
mod records;
mod replicate;
mod requests;
mod rules;
mod salted;
mod security_domain;
pub mod table;
mod template;
mod user;
mod whole_key;
mod workload;

pub use audit::*;
pub use batch::*;
pub use cluster::*;
pub use connection::*;
pub use inventory::*;
pub use kinds::*;
pub use lifecycle::*;
pub use object::*;
pub use operation::*;
pub use quorum::*;
pub use records::*;
pub use replicate::*;
pub use requests::*;
pub use rules::*;
pub use salted::*;
pub use security_domain::*;
pub use template::*;
pub use user::*;
pub use whole_key::{DeleteKey, KeyPart, KeyParts, KeyPartsReply};
pub use workload::*;

/// Messages that hold secrets: wiped when dropped, and shown without content.
macro_rules! secret_messages {
    ($($message:ident: $($field:ident),+;)+) => {$(
        impl Drop for $message {
            fn drop(&mut self) {
                $($crate::wipe::Wipe::wipe(&mut self.$field);)+
            }
        }

        impl std::fmt::Debug for $message {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.debug_struct(stringify!($message)).finish_non_exhaustive()
            }
        }
    )+};
}
pub(crate) use secret_messages;

/// One request.
#[derive(PartialEq, Message)]
pub struct Request {
    /// The message set spoken; see [`crate::negotiate`].
    #[prost(uint32, tag = "1")]
    pub api_level: u32,
    /// The client's number of this request: rises by one for each new request of a client, and is
    /// the same when a request is sent again. With the client id it names a change for ever.
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
    /// The lowest sequence whose reply the client has not seen: older replies may be forgotten.
    #[prost(uint64, tag = "3")]
    pub lowest_unanswered: u64,
    /// The highest log index that the client has seen: the HSM answers from a state at least as new,
    /// unless [`Request::needs_index`] says otherwise.
    #[prost(uint64, tag = "4")]
    pub seen_index: u64,
    /// The application's session (C_OpenSession) that the request belongs to, 0 for none. Session
    /// objects belong to it.
    #[prost(uint64, tag = "5")]
    pub session: u64,
    /// The log index that the HSM must have applied before it answers, if that is lower than [`Request::seen_index`]: a
    /// use of a key does not depend on its client's newest change, and need not wait for it while a leader is elected.
    #[prost(uint64, optional, tag = "6")]
    pub needs_index: Option<u64>,
    /// Quorum approvals, if needed: one for the operation or its key, and one for each further key.
    #[prost(message, repeated, tag = "7")]
    pub approvals: Vec<Approval>,
    /// Sharing and quorum values for the keys that the operation makes.
    #[prost(message, optional, tag = "8")]
    pub access: Option<KeyAccess>,
    /// The records that allowed this request. The HSM refuses it if one has changed.
    #[prost(message, repeated, tag = "9")]
    pub conditions: Vec<RecordVersion>,
    /// How the client waits for the reply.
    #[prost(enumeration = "Pace", tag = "10")]
    pub pace: i32,
    /// Session objects from this HSM's [`Reply::destroyable`] that the application has destroyed. The HSM drops them
    /// before anything else. Every request repeats them until one is answered.
    #[prost(uint64, repeated, tag = "11")]
    pub destroyed: Vec<u64>,
    /// With [`Hello`] or a login: a client id, which asks the HSM to do the [`Attach`] that would follow.
    #[prost(bytes = "vec", tag = "12")]
    pub attach_as: Vec<u8>,
    /// Lets the operation file or use a quorum request.
    #[prost(message, optional, boxed, tag = "13")]
    pub intent: Option<Box<RequestIntent>>,
    /// From a gateway: its own client.
    #[prost(message, optional, boxed, tag = "14")]
    pub caller: Option<Box<Caller>>,
    /// The operation.
    #[prost(
        oneof = "Operation",
        tags = "16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 32, 33, 34, 35, 36, 37, 38, 39, 40, 41, 42, 43, 44, 45, 46, 47, 48, 49, 50, 51, 52, 53, 54, 55, 56, 57, 60, 61, 70, 71, 72, 80, 81, 82, 83, 84, 85, 86, 87, 88, 89, 90, 91, 92, 93, 94, 100, 101, 102, 103, 110, 111, 112, 113, 114, 130, 131, 140, 141, 142, 143, 150, 160, 170, 210, 220, 221, 222, 223, 224, 225, 226, 227, 228, 229, 240, 250, 251, 252, 253, 254, 255, 256, 257, 258, 259, 260, 261, 262, 263, 264, 265, 266, 267, 270, 271, 272, 273"
    )]
    pub operation: Option<Operation>,
}

/// A client's operations.
#[derive(PartialEq, Oneof)]
pub enum Operation {
    /// Is the HSM there?
    #[prost(message, tag = "16")]
    Ping(Ping),
    /// The first request of a connection.
    #[prost(message, tag = "17")]
    Hello(Hello),
    /// Prove a password, get a ticket.
    #[prost(message, tag = "18")]
    Login(Login),
    /// Tie this connection to a client, with or without a ticket.
    #[prost(message, tag = "19")]
    Attach(Attach),
    /// End the client's login on all its connections.
    #[prost(message, tag = "20")]
    Logout(Logout),
    /// Trade a parent process's ticket for one of this client's own.
    #[prost(message, tag = "160")]
    ChildTicket(ChildTicket),
    /// Random bytes.
    #[prost(message, tag = "21")]
    Random(Random),
    /// C_GenerateKey.
    #[prost(message, tag = "22")]
    GenerateKey(GenerateKey),
    /// C_GenerateKeyPair.
    #[prost(message, tag = "23")]
    GenerateKeyPair(GenerateKeyPair),
    /// C_CreateObject.
    #[prost(message, tag = "24")]
    CreateObject(CreateObject),
    /// C_DestroyObject.
    #[prost(message, tag = "25")]
    DestroyObject(DestroyObject),
    /// C_GetAttributeValue.
    #[prost(message, tag = "26")]
    GetAttributes(GetAttributes),
    /// C_SetAttributeValue.
    #[prost(message, tag = "27")]
    SetAttributes(SetAttributes),
    /// C_FindObjects.
    #[prost(message, tag = "28")]
    FindObjects(FindObjects),
    /// C_Sign.
    #[prost(message, tag = "29")]
    Sign(Sign),
    /// C_Verify.
    #[prost(message, tag = "30")]
    Verify(Verify),
    /// C_Encrypt.
    #[prost(message, tag = "31")]
    Encrypt(Encrypt),
    /// C_Decrypt.
    #[prost(message, tag = "32")]
    Decrypt(Decrypt),
    /// C_WrapKey.
    #[prost(message, tag = "33")]
    WrapKey(WrapKey),
    /// C_UnwrapKey.
    #[prost(message, tag = "34")]
    UnwrapKey(UnwrapKey),
    /// C_DeriveKey.
    #[prost(message, tag = "35")]
    DeriveKey(DeriveKey),
    /// See [`DeriveKeyPair`].
    #[prost(message, tag = "170")]
    DeriveKeyPair(DeriveKeyPair),
    /// C_CloseSession: destroys the session's objects.
    #[prost(message, tag = "36")]
    CloseSession(CloseSession),
    /// The HSM's description.
    #[prost(message, tag = "37")]
    HsmInfo(HsmInfo),
    /// All users.
    #[prost(message, tag = "38")]
    ListUsers(ListUsers),
    /// A new user.
    #[prost(message, tag = "39")]
    CreateUser(CreateUser),
    /// Remove a user.
    #[prost(message, tag = "40")]
    DeleteUser(DeleteUser),
    /// A new password.
    #[prost(message, tag = "41")]
    ChangePassword(ChangePassword),
    /// A new password that keeps the previous one valid for a while.
    #[prost(message, tag = "210")]
    RotatePassword(RotatePassword),
    /// Log in by a token or a key.
    #[prost(message, tag = "220")]
    WorkloadLogin(WorkloadLogin),
    /// Present the token or key again.
    #[prost(message, tag = "221")]
    RenewLogin(RenewLogin),
    /// Check a token for a KMS gateway's role.
    #[prost(message, tag = "222")]
    AssumeKmsRole(AssumeKmsRole),
    /// List issuers and bindings.
    #[prost(message, tag = "223")]
    LoginTrust(LoginTrust),
    /// Trust an issuer of tokens.
    #[prost(message, tag = "224")]
    SetIssuer(SetIssuer),
    /// Stop trusting an issuer.
    #[prost(message, tag = "225")]
    RemoveIssuer(RemoveIssuer),
    /// Bind a subject or a key to a user.
    #[prost(message, tag = "226")]
    AddBinding(AddBinding),
    /// Remove a binding.
    #[prost(message, tag = "227")]
    RemoveBinding(RemoveBinding),
    /// Delete a user's password.
    #[prost(message, tag = "228")]
    DisablePassword(DisablePassword),
    /// Bind a server's key to the gateways' user.
    #[prost(message, tag = "229")]
    EnrolGatewayKey(EnrolGatewayKey),
    /// [`TokenInfo`] for other tokens of a token directory.
    #[prost(message, tag = "240")]
    DescribeTokens(DescribeTokens),
    /// The first admin's password.
    #[prost(message, tag = "42")]
    ActivateCluster(ActivateCluster),
    /// C_InitToken (personality `token`).
    #[prost(message, tag = "43")]
    InitToken(InitToken),
    /// C_InitPIN (personality `token`).
    #[prost(message, tag = "44")]
    InitPin(InitPin),
    /// The data for C_GetTokenInfo.
    #[prost(message, tag = "45")]
    TokenInfo(TokenInfo),
    /// C_GetMechanismList and C_GetMechanismInfo.
    #[prost(message, tag = "46")]
    ListMechanisms(ListMechanisms),
    /// C_CopyObject (personality `token`).
    #[prost(message, tag = "47")]
    CopyObject(CopyObject),
    /// Lists the cluster's HSMs.
    #[prost(message, tag = "48")]
    Topology(Topology),
    /// Session objects that another HSM of the cluster made for this login.
    #[prost(message, tag = "49")]
    RestoreObjects(RestoreObjects),
    /// Members, policies and warnings.
    #[prost(message, tag = "50")]
    ClusterInfo(ClusterInfo),
    /// Sets the join policy.
    #[prost(message, tag = "51")]
    SetJoinPolicy(SetJoinPolicy),
    /// An admin's approval of an HSM that asks to join.
    #[prost(message, tag = "52")]
    ApproveJoin(ApproveJoin),
    /// How long HSMs that are cut off go on.
    #[prost(message, tag = "53")]
    SetCutOffPolicy(SetCutOffPolicy),
    /// Sets the recovery keys.
    #[prost(message, tag = "54")]
    SetRecoveryKeys(SetRecoveryKeys),
    /// A certificate signing request for the cluster's newest key.
    #[prost(message, tag = "55")]
    ClusterCsr(ClusterCsr),
    /// The owner's certificate for the cluster's newest key.
    #[prost(message, tag = "56")]
    InstallClusterCertificate(InstallClusterCertificate),
    /// The networks that may reach the HSMs.
    #[prost(message, tag = "57")]
    SetSecurityGroup(SetSecurityGroup),
    /// C_EncapsulateKey.
    #[prost(message, tag = "60")]
    EncapsulateKey(EncapsulateKey),
    /// C_DecapsulateKey.
    #[prost(message, tag = "61")]
    DecapsulateKey(DecapsulateKey),
    /// A part of a MAC.
    #[prost(message, tag = "70")]
    MacPart(MacPart),
    /// C_SignRecover.
    #[prost(message, tag = "71")]
    SignRecover(SignRecover),
    /// C_VerifyRecover.
    #[prost(message, tag = "72")]
    VerifyRecover(VerifyRecover),
    /// The status of an HSM's audit log.
    #[prost(message, tag = "100")]
    AuditStatus(AuditStatus),
    /// Records of an HSM's audit log.
    #[prost(message, tag = "101")]
    ReadAudit(ReadAudit),
    /// Prunes an HSM's audit log.
    #[prost(message, tag = "102")]
    PruneAudit(PruneAudit),
    /// How key uses are recorded.
    #[prost(message, tag = "103")]
    SetAuditPolicy(SetAuditPolicy),
    /// Lets another user use a key, or no longer.
    #[prost(message, tag = "80")]
    ShareKey(ShareKey),
    /// A new quorum token.
    #[prost(message, tag = "81")]
    GenerateQuorumToken(GenerateQuorumToken),
    /// All quorum tokens.
    #[prost(message, tag = "82")]
    ListQuorumTokens(ListQuorumTokens),
    /// Delete quorum tokens.
    #[prost(message, tag = "83")]
    DeleteQuorumTokens(DeleteQuorumTokens),
    /// The admins' quorum values.
    #[prost(message, tag = "84")]
    QuorumValues(QuorumValues),
    /// Sets a quorum value.
    #[prost(message, tag = "85")]
    SetQuorumValue(SetQuorumValue),
    /// Registers one's own key for approvals.
    #[prost(message, tag = "86")]
    RegisterQuorumKey(RegisterQuorumKey),
    /// A second factor for a user's logins, or none.
    #[prost(message, tag = "87")]
    ChangeMfa(ChangeMfa),
    /// The challenge for a second factor.
    #[prost(message, tag = "88")]
    MfaChallenge(MfaChallenge),
    /// Registers a CA for client certificates.
    #[prost(message, tag = "89")]
    RegisterTrustAnchor(RegisterTrustAnchor),
    /// Removes a trust anchor.
    #[prost(message, tag = "90")]
    DeregisterTrustAnchor(DeregisterTrustAnchor),
    /// Lists the trust anchors.
    #[prost(message, tag = "91")]
    TrustAnchors(TrustAnchors),
    /// Whether clients must have a certificate.
    #[prost(message, tag = "92")]
    SetMtlsEnforcement(SetMtlsEnforcement),
    /// A key's owner and the users it is shared with.
    #[prost(message, tag = "93")]
    KeyInfo(KeyInfo),
    /// Sets the lifetimes of quorum tokens.
    #[prost(message, tag = "94")]
    SetTokenTimeouts(SetTokenTimeouts),
    /// A key's policy, tags and rotation.
    #[prost(message, tag = "110")]
    SetKeyRules(SetKeyRules),
    /// A new version of a key.
    #[prost(message, tag = "111")]
    RotateKey(RotateKey),
    /// Lists the cluster's masking keys.
    #[prost(message, tag = "112")]
    MaskingKeys(MaskingKeys),
    /// A key or a user for a clone of the cluster.
    #[prost(message, tag = "113")]
    ExtractMasked(ExtractMasked),
    /// One from a clone.
    #[prost(message, tag = "114")]
    InsertMasked(InsertMasked),
    /// Makes a security domain, or takes it away.
    #[prost(message, tag = "130")]
    SetSecurityDomain(SetSecurityDomain),
    /// The cluster's security domain.
    #[prost(message, tag = "131")]
    SecurityDomain(SecurityDomain),
    /// Reads the user's records.
    #[prost(message, tag = "140")]
    ReadRecords(ReadRecords),
    /// Changes them.
    #[prost(message, tag = "141")]
    WriteRecords(WriteRecords),
    /// Encrypts under a key of the message's own.
    #[prost(message, tag = "142")]
    SaltedEncrypt(SaltedEncrypt),
    /// Decrypts such a message.
    #[prost(message, tag = "143")]
    SaltedDecrypt(SaltedDecrypt),
    /// Signed evidence about a private key.
    #[prost(message, tag = "150")]
    AttestKey(AttestKey),
    /// How long deleted keys are kept.
    #[prost(message, tag = "250")]
    SetDeletionPolicy(SetDeletionPolicy),
    /// Lists deleted keys.
    #[prost(message, tag = "251")]
    ListDeletedKeys(ListDeletedKeys),
    /// Brings deleted keys back.
    #[prost(message, tag = "252")]
    UndeleteKeys(UndeleteKeys),
    /// Destroys deleted keys now.
    #[prost(message, tag = "253")]
    PurgeKeys(PurgeKeys),
    /// Lists deleted users.
    #[prost(message, tag = "254")]
    ListDeletedUsers(ListDeletedUsers),
    /// Brings a deleted user back.
    #[prost(message, tag = "255")]
    UndeleteUser(UndeleteUser),
    /// Gives a key another owner.
    #[prost(message, tag = "256")]
    TransferKey(TransferKey),
    /// Gives a user's keys away, and deletes the user.
    #[prost(message, tag = "257")]
    TransferAndDeleteUser(TransferAndDeleteUser),
    /// Lists quorum requests.
    #[prost(message, tag = "258")]
    ListRequests(ListRequests),
    /// Approves one.
    #[prost(message, tag = "259")]
    ApproveRequest(ApproveRequest),
    /// Denies one.
    #[prost(message, tag = "260")]
    DenyRequest(DenyRequest),
    /// Cancels one.
    #[prost(message, tag = "261")]
    CancelRequest(CancelRequest),
    /// Turns quorum tokens off or on.
    #[prost(message, tag = "262")]
    EnforceRequests(EnforceRequests),
    /// Names a key's approvers.
    #[prost(message, tag = "263")]
    SetApprovers(SetApprovers),
    /// Lists all users' keys.
    #[prost(message, tag = "264")]
    ListKeys(ListKeys),
    /// When were these keys last used?
    #[prost(message, tag = "265")]
    LastUses(LastUses),
    /// Logs a refusal that a client has decided by itself.
    #[prost(message, tag = "266")]
    RecordRefusal(RecordRefusal),
    /// Reads the records that decide who may use a gateway's key.
    #[prost(message, tag = "267")]
    ReadAccessRecords(ReadAccessRecords),
    /// What belongs to this key?
    #[prost(message, tag = "270")]
    KeyParts(KeyParts),
    /// Deletes a whole key.
    #[prost(message, tag = "271")]
    DeleteKey(DeleteKey),
    /// Unlocks an admin by that admin's own signing key.
    #[prost(message, tag = "272")]
    UnlockByKey(UnlockByKey),
    /// Caps a crypto user's part of the shared resources.
    #[prost(message, tag = "273")]
    SetUserCap(SetUserCap),
}

/// One reply.
#[derive(PartialEq, Message)]
pub struct Reply {
    /// The request's sequence.
    #[prost(uint64, tag = "1")]
    pub sequence: u64,
    /// The log index that the answer reflects.
    #[prost(uint64, tag = "2")]
    pub log_index: u64,
    /// A CKR_ value of PKCS#11; 0 is CKR_OK.
    #[prost(uint64, tag = "3")]
    pub status: u64,
    /// If `status` is not 0: what went wrong and what to do, without secrets.
    #[prost(string, tag = "4")]
    pub message: String,
    /// The answer. Empty if there is nothing to say but the status.
    #[prost(
        oneof = "Outcome",
        tags = "17, 18, 21, 22, 23, 26, 28, 29, 31, 37, 38, 45, 46, 48, 50, 55, 60, 80, 81, 82, 84, 91, 100, 101, 112, 113, 131, 140, 142, 223, 226, 240, 251, 254, 258, 264, 265, 267, 270"
    )]
    pub outcome: Option<Outcome>,
    /// If `status` is not 0: whether a retry may succeed.
    #[prost(enumeration = "Retry", tag = "5")]
    pub retry: i32,
    /// The log index of the newest change of [`Topology`] that this HSM knows.
    #[prost(uint64, tag = "6")]
    pub topology: u64,
    /// Session objects as the request left them, for the client to keep.
    #[prost(message, repeated, tag = "7")]
    pub session_objects: Vec<SessionObject>,
    /// The request was a short use of a key: others like it may be [`Pace::Batched`].
    #[prost(bool, tag = "8")]
    pub short: bool,
    /// Whether the login must be renewed.
    #[prost(enumeration = "LoginRenewal", tag = "15")]
    pub renewal: i32,
    /// The new session objects that the client may destroy by [`Request::destroyed`], until it changes them.
    #[prost(uint64, repeated, tag = "9")]
    pub destroyable: Vec<u64>,
    /// The HSM has followed [`Request::attach_as`]. Up to version 0.3.0 it never does.
    #[prost(bool, tag = "10")]
    pub attached: bool,
    /// If `status` is not 0: the quorum request that the operation waits for.
    #[prost(uint32, tag = "11")]
    pub pending_request: u32,
}

/// The answers that carry something.
// Large variants are boxed, because a round trip moves its reply some thirty times.
#[derive(PartialEq, Oneof)]
pub enum Outcome {
    /// Issuers and bindings.
    #[prost(message, tag = "223")]
    LoginTrust(LoginTrustReply),
    /// One binding.
    #[prost(message, boxed, tag = "226")]
    Binding(Box<BindingInfo>),
    /// Answer to [`DescribeTokens`].
    #[prost(message, tag = "240")]
    DescribedTokens(DescribedTokens),
    /// Answer to [`Hello`].
    #[prost(message, boxed, tag = "17")]
    Hello(Box<HelloReply>),
    /// Answer to [`Login`], [`ChildTicket`].
    #[prost(message, tag = "18")]
    Login(LoginReply),
    /// Answer to [`Random`], [`Decrypt`], [`MacPart`], [`VerifyRecover`], [`WrapKey`].
    #[prost(message, tag = "21")]
    Data(Data),
    /// Answer to [`GenerateKey`], [`CreateObject`], [`CopyObject`], [`UnwrapKey`], [`DeriveKey`], [`DecapsulateKey`],
    /// [`RotateKey`], [`InsertMasked`].
    #[prost(message, tag = "22")]
    Object(ObjectReply),
    /// Answer to [`GenerateKeyPair`], [`RotateKey`].
    #[prost(message, tag = "23")]
    Pair(PairReply),
    /// Answer to [`GetAttributes`].
    #[prost(message, tag = "26")]
    Attributes(AttributesReply),
    /// Answer to [`FindObjects`], [`TransferKey`].
    #[prost(message, tag = "28")]
    Found(FoundReply),
    /// Answer to [`Sign`].
    #[prost(message, tag = "29")]
    Signature(Data),
    /// Answer to [`Encrypt`].
    #[prost(message, tag = "31")]
    Encrypted(EncryptedReply),
    /// Answer to [`HsmInfo`].
    #[prost(message, tag = "37")]
    HsmInfo(HsmInfoReply),
    /// Answer to [`ListUsers`].
    #[prost(message, tag = "38")]
    Users(UsersReply),
    /// Answer to [`TokenInfo`].
    #[prost(message, tag = "45")]
    Token(TokenInfoReply),
    /// Answer to [`ListMechanisms`].
    #[prost(message, tag = "46")]
    Mechanisms(MechanismsReply),
    /// Answer to [`Topology`].
    #[prost(message, tag = "48")]
    Topology(TopologyReply),
    /// Answer to [`ClusterInfo`].
    #[prost(message, boxed, tag = "50")]
    ClusterInfo(Box<ClusterInfoReply>),
    /// Answer to [`ClusterCsr`].
    #[prost(message, tag = "55")]
    ClusterCsr(ClusterCsrReply),
    /// Answer to [`EncapsulateKey`].
    #[prost(message, tag = "60")]
    Encapsulated(EncapsulatedReply),
    /// Answer to [`AuditStatus`].
    #[prost(message, boxed, tag = "100")]
    AuditStatus(Box<AuditStatusReply>),
    /// Answer to [`ReadAudit`].
    #[prost(message, tag = "101")]
    AuditPage(AuditPage),
    /// Answer to [`KeyInfo`].
    #[prost(message, boxed, tag = "80")]
    KeyInfo(Box<KeyInfoReply>),
    /// Answer to [`GenerateQuorumToken`], [`MfaChallenge`].
    #[prost(message, tag = "81")]
    QuorumToken(QuorumTokenReply),
    /// Answer to [`ListQuorumTokens`].
    #[prost(message, tag = "82")]
    QuorumTokens(QuorumTokensReply),
    /// Answer to [`QuorumValues`].
    #[prost(message, tag = "84")]
    QuorumValues(QuorumValuesReply),
    /// Answer to [`TrustAnchors`], [`RegisterTrustAnchor`].
    #[prost(message, tag = "91")]
    TrustAnchors(TrustAnchorsReply),
    /// Answer to [`MaskingKeys`].
    #[prost(message, tag = "112")]
    MaskingKeys(MaskingKeysReply),
    /// Answer to [`ExtractMasked`].
    #[prost(message, tag = "113")]
    Masked(MaskedReply),
    /// Answer to [`SecurityDomain`].
    #[prost(message, tag = "131")]
    SecurityDomain(SecurityDomainReply),
    /// Answer to [`ReadRecords`].
    #[prost(message, tag = "140")]
    Records(RecordsReply),
    /// Answer to [`SaltedEncrypt`].
    #[prost(message, tag = "142")]
    Salted(SaltedReply),
    /// Answer to [`ListDeletedKeys`].
    #[prost(message, tag = "251")]
    DeletedKeys(DeletedKeysReply),
    /// Answer to [`ListDeletedUsers`].
    #[prost(message, tag = "254")]
    DeletedUsers(DeletedUsersReply),
    /// Answer to [`ListRequests`].
    #[prost(message, tag = "258")]
    Requests(RequestsReply),
    /// Answer to [`ListKeys`].
    #[prost(message, tag = "264")]
    Keys(KeysReply),
    /// Answer to [`LastUses`].
    #[prost(message, boxed, tag = "265")]
    LastUses(Box<LastUsesReply>),
    /// Answer to [`ReadAccessRecords`].
    #[prost(message, tag = "267")]
    AccessRecords(AccessRecordsReply),
    /// A key's parts.
    #[prost(message, tag = "270")]
    KeyParts(KeyPartsReply),
}

/// Whether a request that was refused may be sent again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum Retry {
    /// The answer is final: the same request gets the same one.
    Never = 0,
    /// This HSM can't serve now (it stops, is cut off or behind); nothing was done. Another one may.
    Elsewhere = 1,
    /// It is not known whether the change was made: ask again, here or elsewhere, under the same
    /// client id and sequence.
    Again = 2,
    /// The request would hold up its batch; nothing was done. Send it by itself.
    Alone = 3,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_does_not_show_in_debug_output() {
        let mut login = Login::default();
        login.password = b"canary-7f3a".to_vec();
        let request = Request { operation: Some(Operation::Login(login)), ..Request::default() };
        let text = format!("{request:?}");
        assert!(text.contains("Login"));
        assert!(!text.contains("canary") && !text.contains("99, 97, 110"), "{text}");
    }
}
