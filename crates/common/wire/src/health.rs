//! The one form in which HSMs, gateways and the control plane report what is wrong. `status`, `doctor`, the console and
//! a gateway's `/ping` all judge by it. They decide by a problem's kind and severity; its message is only shown.

use prost::{Enumeration, Message};

use crate::cure::{Advice, CureContext, CureSpan};

/// Something that an operator should know.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Problem {
    /// How bad it is.
    #[prost(enumeration = "Severity", tag = "1")]
    pub severity: i32,
    /// What is wrong, and what to do.
    #[prost(string, tag = "2")]
    pub message: String,
    /// What it is about. Version 0.3.0 leaves it out.
    #[prost(enumeration = "ProblemKind", tag = "3")]
    pub kind: i32,
    /// The cures in the message. Versions up to 0.5.0 leave them out.
    #[prost(message, repeated, tag = "4")]
    pub cures: Vec<CureSpan>,
}

/// How bad a problem is, from least to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum Severity {
    /// A weakness of the set-up, which may be intended.
    Notice = 0,
    /// Keys work, but someone has to act.
    Warning = 1,
    /// This HSM or gateway uses no key, or the keys are in danger.
    Outage = 2,
}

/// What a problem is about. Each kind has an entry in the manual's runbook. The numbers have no gaps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum ProblemKind {
    /// A kind that this version does not know.
    Other = 0,
    /// A server's supervisor does not respond.
    ServerUnreachable = 1,
    /// No HSM of a cluster of servers responds.
    NoServerResponds = 2,
    /// An HSM's process does not run, does not start or does not respond.
    HsmDown = 3,
    /// An HSM runs, but waits, catches up, is cut off or has retired.
    HsmNotServing = 4,
    /// A thread of an HSM has panicked.
    HsmPanic = 5,
    /// An HSM has lost its data, is zeroised, or is no longer a member.
    HsmDataLost = 6,
    /// The cluster has no leader.
    NoLeader = 7,
    /// The leader does not hear from a member.
    MemberUnreachable = 8,
    /// An HSM runs on an older copy of its disk.
    OlderDisk = 9,
    /// An HSM has acknowledged changes that the cluster lacks.
    AheadOfCluster = 10,
    /// Two processes run as one HSM.
    DuplicateHsm = 11,
    /// A new HSM has not joined yet.
    JoinUnfinished = 12,
    /// A new HSM waits for the approval of admins.
    JoinApproval = 13,
    /// A removal has begun and not ended.
    RemovalUnfinished = 14,
    /// The cluster replaces its secrets after a removal.
    SecretsRotating = 15,
    /// The owner's directory and the cluster list different servers.
    DirectoryOutdated = 16,
    /// A new server's software is too old for the cluster.
    VersionTooOld = 17,
    /// All HSMs support a higher level than the log has.
    UpgradePending = 18,
    /// An HSM's disk is full.
    DiskFull = 19,
    /// An HSM's disk is slow.
    DiskSlow = 20,
    /// An HSM's audit log is near its limit, or at it.
    AuditLogFull = 21,
    /// A server cannot archive its audit log.
    AuditArchiveFailing = 22,
    /// A server cannot make or store backups.
    BackupFailing = 23,
    /// A server's backups are on the file system of its data.
    BackupsOnOwnDisk = 24,
    /// Failed logins have locked an admin.
    AdminLocked = 25,
    /// Failed logins have locked a crypto user.
    CryptoUserLocked = 26,
    /// Failed logins have locked an auditor.
    AuditorLocked = 27,
    /// The cluster's new key waits for the owner's signature.
    ClusterKeyUnsigned = 28,
    /// A certificate expires soon, has expired, or cannot be renewed.
    CertificateExpiring = 29,
    /// A client on the operator's machine refuses an HSM, or cannot use it.
    ClientConnection = 30,
    /// A gateway serves no client.
    GatewayDown = 31,
    /// A gateway has a password that a lost server knew.
    GatewayPasswordOutdated = 32,
    /// A stored KMS policy is invalid in this version.
    KmsPolicyInvalid = 33,
    /// An HSM's clock differs from the operator's.
    ClockOffset = 34,
    /// The cluster's time is ahead, and cannot go back at this level.
    ClusterTimeStuck = 35,
    /// A scheduled deletion waits because the clock has jumped.
    DestructionHeld = 36,
    /// A process with secrets could not lock its memory.
    MemoryUnlocked = 37,
    /// An HSM's seal is a file beside its data, or no better than one.
    FileSeal = 38,
    /// The operator can add an HSM without the owner.
    AutomaticJoin = 39,
    /// The region's own key opens the cluster's backups.
    RegionOpensBackups = 40,
    /// The cluster has one HSM.
    SingleHsm = 41,
    /// The KMS API accepts any credentials.
    KmsEmulator = 42,
    /// The control plane's process has failed.
    ControlPlaneFailed = 43,
    /// A task of the control plane, such as a backup, has failed.
    ControlTaskFailed = 44,
    /// The control plane keeps expired backups because the clock has jumped.
    BackupExpiryHeld = 45,
    /// A change has been waiting for its backup for a long time.
    BackupOverdue = 46,
    /// A server's destination has lost the backups that it had.
    BackupsMissing = 47,
    /// Another cluster with this one's id runs, or has made backups.
    ClusterDiverged = 48,
    /// The loss of one zone would end the majority.
    CriticalZone = 49,
    /// An HSM has a better seal now, but an older copy of its disk is still a member.
    FormerFileSeal = 50,
    /// The access key for an HSM's KMS seal is on its machine's disk.
    SealAccessKey = 51,
    /// The cluster has a new recovery kit, and still serves clients of the old one.
    KitRotationPending = 52,
    /// A server cannot fetch the keys of an issuer of tokens.
    IssuerKeys = 53,
    /// An owner's command has begun and not ended.
    CommandUnfinished = 54,
    /// The kit has holders, but an earlier copy of it may open without them.
    EarlierKit = 55,
    /// Copies of disks, or other ways in, have outlived a rotation of the kit.
    EarlierAccess = 56,
    /// A member was away while all the others were replaced.
    MemberListOutdated = 57,
    /// A running HSM's seal no longer opens, so it would not start again.
    SealFailing = 58,
    /// A server cannot delete old backups.
    BackupDeletion = 59,
    /// An HSM has no majority, and uses keys only as long as the cut-off policy allows.
    CutOff = 60,
    /// A server's name no longer resolves.
    NameUnresolved = 61,
    /// Nobody has chosen how long a cluster of servers keeps deleted keys, so it keeps none.
    NoDeletionPolicy = 62,
    /// A quorum is set, and still takes tokens, whose approvers don't see the operation.
    QuorumTokens = 63,
    /// An appliance's TPM has not released the key of its volume, or the volume does not mount.
    ApplianceLocked = 64,
    /// A cluster with appliances has a member that is not a verified one.
    OrdinaryMember = 65,
    /// All members are appliances, but the cluster does not require that.
    AppliancesNotRequired = 66,
    /// An appliance has stored settings that only its next start will apply.
    SettingsPending = 67,
    /// The appliances have different settings, besides their zones.
    SettingsDiffer = 68,
    /// A key's scheduled rotation is due, and is refused.
    RotationFailing = 69,
    /// A rotated key has a certificate, but none for its newest version.
    CertificateOutdated = 70,
    /// The public key that programs find is not that of their private key.
    PublicKeyOutdated = 71,
    /// Several private keys match a public key or a certificate.
    KeyAmbiguous = 72,
    /// Requests are enforced, and yet one admin can get around them.
    OneAdminSuffices = 73,
    /// The recovery kit has replaced an admin's signing key.
    SigningKeyReplaced = 74,
    /// A resource that users share is near its limit, or a user is near its cap.
    LimitNear = 75,
    /// Members have different states after the same log entry.
    ReplicaMismatch = 76,
    /// An appliance's image has old packages.
    ImageOld = 77,
    /// An appliance has no time server, or none that answers.
    NoTimeServer = 78,
}

impl Problem {
    /// A problem with its kind's usual severity.
    #[must_use]
    pub fn new(kind: ProblemKind, message: impl Into<Advice>) -> Self {
        let Advice { text, cures } = message.into();
        Self { severity: kind.severity().into(), message: text, kind: kind.into(), cures }
    }

    /// The same problem with another severity.
    #[must_use]
    pub fn with_severity(self, severity: Severity) -> Self {
        Self { severity: severity.into(), ..self }
    }

    /// The same problem in other words.
    #[must_use]
    pub fn with_message(&self, message: impl Into<Advice>) -> Self {
        let Advice { text, cures } = message.into();
        Self { severity: self.severity, message: text, kind: self.kind, cures }
    }

    /// Its message with the cures in it.
    #[must_use]
    pub fn advice(&self) -> Advice {
        Advice { text: self.message.clone(), cures: self.cures.clone() }
    }

    /// The same problem with its cures printed for one cluster.
    #[must_use]
    pub fn printed(&self, context: &CureContext) -> Self {
        self.with_message(self.advice().print(context))
    }

    /// Whether it stops the use of keys.
    #[must_use]
    pub fn is_outage(&self) -> bool {
        self.severity() == Severity::Outage
    }
}

impl ProblemKind {
    /// Every kind.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..).map_while(|number| Self::try_from(number).ok())
    }

    /// Whether it is a choice of the set-up rather than a fault.
    #[must_use]
    pub fn is_setup_choice(self) -> bool {
        matches!(
            self,
            Self::FileSeal
                | Self::FormerFileSeal
                | Self::SealAccessKey
                | Self::AutomaticJoin
                | Self::RegionOpensBackups
                | Self::SingleHsm
                | Self::CriticalZone
                | Self::KmsEmulator
                | Self::EarlierKit
                | Self::EarlierAccess
                | Self::NoDeletionPolicy
                | Self::QuorumTokens
                | Self::OneAdminSuffices
                | Self::SigningKeyReplaced
                | Self::OrdinaryMember
        )
    }

    fn severity(self) -> Severity {
        if self.is_setup_choice() { Severity::Notice } else { Severity::Warning }
    }

    /// Its name in `strongroom status`, and its heading in the runbook.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Other => "other",
            Self::ServerUnreachable => "server-unreachable",
            Self::NoServerResponds => "no-server-responds",
            Self::HsmDown => "hsm-down",
            Self::HsmNotServing => "hsm-not-serving",
            Self::HsmPanic => "hsm-panic",
            Self::HsmDataLost => "hsm-data-lost",
            Self::NoLeader => "no-leader",
            Self::MemberUnreachable => "member-unreachable",
            Self::OlderDisk => "older-disk",
            Self::AheadOfCluster => "ahead-of-cluster",
            Self::DuplicateHsm => "duplicate-hsm",
            Self::JoinUnfinished => "join-unfinished",
            Self::JoinApproval => "join-approval",
            Self::RemovalUnfinished => "removal-unfinished",
            Self::SecretsRotating => "secrets-rotating",
            Self::DirectoryOutdated => "directory-outdated",
            Self::VersionTooOld => "version-too-old",
            Self::UpgradePending => "upgrade-pending",
            Self::DiskFull => "disk-full",
            Self::DiskSlow => "disk-slow",
            Self::AuditLogFull => "audit-log-full",
            Self::AuditArchiveFailing => "audit-archive-failing",
            Self::BackupFailing => "backup-failing",
            Self::BackupsOnOwnDisk => "backups-on-own-disk",
            Self::AdminLocked => "admin-locked",
            Self::CryptoUserLocked => "crypto-user-locked",
            Self::AuditorLocked => "auditor-locked",
            Self::ClusterKeyUnsigned => "cluster-key-unsigned",
            Self::CertificateExpiring => "certificate-expiring",
            Self::ClientConnection => "client-connection",
            Self::GatewayDown => "gateway-down",
            Self::GatewayPasswordOutdated => "gateway-password-outdated",
            Self::KmsPolicyInvalid => "kms-policy-invalid",
            Self::ClockOffset => "clock-offset",
            Self::ClusterTimeStuck => "cluster-time-stuck",
            Self::DestructionHeld => "destruction-held",
            Self::MemoryUnlocked => "memory-unlocked",
            Self::FileSeal => "file-seal",
            Self::FormerFileSeal => "former-file-seal",
            Self::KitRotationPending => "kit-rotation-pending",
            Self::IssuerKeys => "issuer-keys",
            Self::SealAccessKey => "seal-access-key",
            Self::AutomaticJoin => "automatic-join",
            Self::RegionOpensBackups => "region-opens-backups",
            Self::SingleHsm => "single-hsm",
            Self::KmsEmulator => "kms-emulator",
            Self::ControlPlaneFailed => "control-plane-failed",
            Self::ControlTaskFailed => "control-task-failed",
            Self::BackupExpiryHeld => "backup-expiry-held",
            Self::BackupOverdue => "backup-overdue",
            Self::BackupsMissing => "backups-missing",
            Self::ClusterDiverged => "cluster-diverged",
            Self::CriticalZone => "critical-zone",
            Self::CommandUnfinished => "command-unfinished",
            Self::EarlierKit => "earlier-kit",
            Self::SealFailing => "seal-failing",
            Self::BackupDeletion => "backup-deletion",
            Self::CutOff => "cut-off",
            Self::NoDeletionPolicy => "no-deletion-policy",
            Self::QuorumTokens => "quorum-tokens",
            Self::ApplianceLocked => "appliance-locked",
            Self::OrdinaryMember => "ordinary-member",
            Self::AppliancesNotRequired => "appliances-not-required",
            Self::SettingsPending => "settings-pending",
            Self::SettingsDiffer => "settings-differ",
            Self::RotationFailing => "rotation-failing",
            Self::CertificateOutdated => "certificate-outdated",
            Self::PublicKeyOutdated => "public-key-outdated",
            Self::KeyAmbiguous => "key-ambiguous",
            Self::OneAdminSuffices => "one-admin-suffices",
            Self::SigningKeyReplaced => "signing-key-replaced",
            Self::LimitNear => "limit-near",
            Self::ReplicaMismatch => "replica-mismatch",
            Self::ImageOld => "image-old",
            Self::NoTimeServer => "no-time-server",
            Self::NameUnresolved => "name-unresolved",
            Self::EarlierAccess => "earlier-access",
            Self::MemberListOutdated => "member-list-outdated",
        }
    }
}
