//! Random entries over small domains, so that they meet one another.

use proptest::collection::{btree_map, btree_set, vec};
use proptest::option;
use proptest::prelude::*;

use super::members::{member, witness};
use super::{requests, verifier};
use crate::lifecycle::{LifecycleCommand, NewOwner};
use crate::quorum::{Approval, Service, SignerChange, SignerKey};
use crate::requests::{QuorumScope, RequestCommand, RequestTerms};
use crate::rules::{Network, RateLimit, Rules, RulesChange};
use crate::{
    Actor, AttributeFlags, AuditHead, AuditPolicy, ClientId, Command, Endorsement, Entry, Handle,
    JoinPolicy, KeyPermissions, LogIndex, LoginId, Member, NamedApprovers, NewObject, NodeId,
    ObjectId, ObjectMetadata, Personality, Quota, Role, SecurityDomain, ShareHolder, Signer,
    UserId,
};

/// Any entry, most of them sensible.
pub(crate) fn entry() -> impl Strategy<Value = Entry> {
    let client = (0..3_u8).prop_map(|byte| ClientId([byte; 16]));
    (any::<u16>(), client, 0..40_u64, 0..40_u64, actor(), command()).prop_map(
        |(time_ms, client, sequence, lowest_unanswered, actor, command)| Entry {
            time_ms: time_ms.into(),
            client,
            sequence,
            lowest_unanswered,
            actor,
            command,
        },
    )
}

fn actor() -> impl Strategy<Value = Actor> {
    prop_oneof![
        1 => Just(Actor::System),
        1 => Just(Actor::Anonymous),
        4 => (0..64_u64).prop_map(|login| Actor::Login(LoginId(login))),
    ]
}

pub(crate) fn role() -> impl Strategy<Value = Role> {
    prop_oneof![
        1 => Just(Role::UnactivatedAdmin),
        3 => Just(Role::Admin),
        3 => Just(Role::CryptoUser),
        1 => Just(Role::ApplianceUser),
        1 => Just(Role::Auditor),
    ]
}

fn name() -> impl Strategy<Value = String> {
    prop_oneof![
        8 => prop::sample::select(vec!["admin", "Admin", "alice", "BOB", "so", "user", "app_user"])
            .prop_map(str::to_owned),
        1 => ".{0,40}",
    ]
}

fn user_epoch() -> impl Strategy<Value = (UserId, u64)> {
    ((0..6_u32).prop_map(UserId), 0..6_u64)
}

fn handle() -> impl Strategy<Value = Handle> {
    (0..12_u64).prop_map(|offset| Handle(Handle::FIRST.0 + offset))
}

fn new_object() -> impl Strategy<Value = NewObject> {
    let id = any::<u32>().prop_map(|id| ObjectId(u128::from(id).to_be_bytes()));
    (id, (0..6_u32).prop_map(UserId), meta(), vec(any::<u8>(), 0..4))
        .prop_map(|(id, owner, meta, blob)| NewObject { public_key: None, id, owner, meta, blob })
}

/// Metadata, of a sort that exists in most cases.
pub(crate) fn meta() -> impl Strategy<Value = ObjectMetadata> {
    let sort = prop_oneof![
        8 => prop::sample::select(vec![
            (3, Some(3)),
            (2, Some(3)),
            (3, Some(0)),
            (2, Some(0)),
            (4, Some(0x1f)),
            (4, Some(0x10)),
            (1, Some(0)),
            (0, None),
        ]),
        1 => (any::<u64>(), option::of(any::<u64>())),
    ];
    let flags = prop_oneof![
        4 => (0..=AttributeFlags::ALL.0).prop_map(AttributeFlags),
        4 => Just(AttributeFlags::TOKEN | AttributeFlags::PRIVATE | AttributeFlags::MODIFIABLE | AttributeFlags::DESTROYABLE),
        2 => Just(AttributeFlags::TOKEN | AttributeFlags::MODIFIABLE | AttributeFlags::DESTROYABLE),
        1 => any::<u32>().prop_map(AttributeFlags),
    ];
    let bytes = || vec(any::<u8>(), 0..3);
    let kind = prop_oneof![
        4 => prop::sample::select(vec![0x101, 0x110, 0x4000_0211, 0x4000_0600]),
        1 => any::<u64>(),
    ];
    let more = btree_map(kind, bytes(), 0..2);
    let made = (0..8192_u32, option::of(any::<[u8; 3]>()), option::of(any::<u64>()));
    (sort, flags, bytes(), bytes(), made, more).prop_map(
        |((class, key_type), flags, label, cka_id, made, more)| ObjectMetadata {
            class,
            key_type,
            flags,
            label,
            cka_id,
            size_bits: made.0,
            check_value: made.1,
            generated_by: made.2,
            more,
        },
    )
}

fn command() -> impl Strategy<Value = Command> {
    let personality = prop_oneof![Just(Personality::CloudHsm), Just(Personality::Token)];
    let password = || "[a-z]{0,3}".prop_map(|password| verifier(&password));
    prop_oneof![
        1 => ("[a-z-]{0,8}", personality).prop_map(|(cluster_id, personality)| {
            let join_policy = JoinPolicy::Automatic;
            Command::CreateCluster { masking_domain: [1; 16], cluster_id, personality, join_policy }
        }),
        1 => Just(Command::InitialiseCluster {
            cluster_certificate: vec![1],
            trust_anchor: vec![2]
        }),
        1 => password().prop_map(|verifier| Command::ActivateCluster { verifier }),
        1 => (0..3_u64, password()).prop_map(|(so_epoch, so_verifier)| {
            Command::InitToken { label: vec![b' '; 32], so_verifier, so_epoch }
        }),
        2 => password().prop_map(|verifier| Command::InitPin { verifier }),
        3 => (name(), role(), password(), option::of(signer_key())).prop_map(
            |(name, role, verifier, factor)| Command::CreateUser { name, role, verifier, factor, signing_key: None, application: None },
        ),
        1 => (name(), role()).prop_map(|(name, role)| Command::DeleteUser { name, role }),
        2 => (name(), role(), password())
            .prop_map(|(name, role, verifier)| Command::ChangePassword { name, role, verifier }),
        2 => (name(), role(), password(), 0..100_u64).prop_map(
            |(name, role, verifier, keep_previous_seconds)| {
                Command::RotatePassword { name, role, verifier, keep_previous_seconds }
            }
        ),
        1 => ((0..6_u32).prop_map(UserId), (0..64_u64).prop_map(crate::LogIndex))
            .prop_map(|(user, charge)| Command::RefundCharge { user, charge }),
        1 => ((0..6_u32).prop_map(UserId), (0..64_u64).prop_map(crate::LogIndex))
            .prop_map(|(user, charge)| Command::ConfirmCharge { user, charge }),
        3 => (name(), role()).prop_map(|(name, role)| Command::ChargeLogin { name, role }),
        6 => (user_epoch(), any::<[u8; 32]>())
            .prop_map(|((user, epoch), client_key)| Command::OpenLogin { user, epoch, client_key, is_remembered: false }),
        1 => (user_epoch(), any::<u64>(), any::<[u8; 32]>()).prop_map(
            |((user, epoch), login, client_key)| Command::AdoptLogin {
                login: LoginId(login),
                user,
                epoch,
                client_key,
            }
        ),
        1 => vec((0_u64..60).prop_map(LoginId), 0..4)
            .prop_map(|logins| Command::SeeLogins { logins }),
        4 => fixture(),
        4 => rules(),
        8 => request_command(),
        5 => lifecycle().prop_map(Command::from),
        1 => user_epoch().prop_map(|(user, epoch)| Command::RefundLogin { user, epoch }),
        1 => vec((0..64_u64).prop_map(LoginId), 0..2)
            .prop_map(|logins| Command::CloseLogins { logins }),
        8 => vec(new_object(), 0..3).prop_map(|objects| Command::CreateObjects { objects }),
        2 => handle().prop_map(|handle| Command::DestroyObject { handle }),
        4 => (handle(), 0..4_u64, meta())
            .prop_map(|(handle, version, meta)| Command::SetMeta { handle, version, meta }),
        8 => cluster_command(),
    ]
}

/// Few devices and numbers, so that they meet.
fn cluster_command() -> impl Strategy<Value = Command> {
    let device = || {
        prop_oneof![
            6 => (1..8_u8).prop_map(member),
            1 => (8..10_u8).prop_map(witness),
            1 => any::<(u8, Option<u128>, u16, String, u8)>().prop_map(
                |(number, address_v6, port_offset, zone, level)| Member {
                    level: u32::from(level) % 3,
                    address_v6: address_v6.map(Into::into),
                    port_offset,
                    zone,
                    name: if number % 2 == 0 { format!("hsm{number}.example") } else { String::new() },
                    ..member(number)
                }
            ),
        ]
    };
    let node = || (0..8_u64).prop_map(NodeId);
    let nodes = || vec(node(), 0..4);
    let bytes = || vec(any::<u8>(), 0..3);
    let endorsement = prop_oneof![
        Just(Endorsement::Provisioner),
        Just(Endorsement::Admins),
        bytes().prop_map(|certificate| Endorsement::Owner { certificate }),
    ];
    let policy = prop_oneof![
        3 => Just(JoinPolicy::Automatic),
        1 => Just(JoinPolicy::Owner),
        2 => (0..3_u32).prop_map(|approvals| JoinPolicy::Quorum { approvals }),
    ];
    let object = (handle(), any::<[u8; 16]>().prop_map(ObjectId), bytes());
    prop_oneof![
        6 => (device(), endorsement, option::weighted(0.2, node())).prop_map(
            |(member, endorsement, replaces)| Command::AddMember { member, endorsement, replaces }
        ),
        2 => device().prop_map(|member| Command::RequestJoin { member }),
        2 => device().prop_map(|member| {
            Command::ApproveJoin { fingerprint: member.fingerprint() }
        }),
        2 => (node(), any::<bool>())
            .prop_map(|(node, receipt)| Command::RemoveMember { node, receipt }),
        2 => (node(), 0..40_u64, node(), 0..3_u64).prop_flat_map(|(node, since, holder, secrets_epoch)| {
            let since = crate::LogIndex(since);
            prop_oneof![
                Just(Command::BeginLeave { node }),
                Just(Command::CancelLeave { node, since }),
                Just(Command::ReleaseMember { node, since, holder, secrets_epoch }),
            ]
        }),
        2 => (node(), device()).prop_map(|(node, member)| {
            let Member { address, address_v6, port_offset, zone, level, name, .. } = member;
            Command::UpdateMember { node, address, address_v6, port_offset, zone, level, name }
        }),
        2 => policy.prop_map(|policy| Command::SetJoinPolicy { policy }),
        1 => any::<u64>().prop_map(|seconds| Command::SetCutOffPolicy { seconds }),
        1 => btree_set((any::<[u8; 4]>(), 0..=32_u8), 0..3).prop_map(|networks| {
            let network = |(address, prefix): ([u8; 4], u8)| Network::new(address.into(), prefix);
            let networks = networks.into_iter().filter_map(|parts| network(parts).ok()).collect();
            Command::SetSecurityGroup { networks }
        }),
        1 => (0..9_u32, 0..9_u32, 0..9_u32).prop_map(|(keys, asymmetric_keys, users)| {
            Command::SetQuota { quota: Quota { keys, asymmetric_keys, users } }
        }),
        1 => (0..3_u32).prop_map(|level| Command::RaiseLevel { level }),
        1 => (vec(bytes(), 0..3), 0..4_u32)
            .prop_map(|(keys, threshold)| Command::SetRecoveryKeys { keys, threshold }),
        2 => (0..4_u64, vec((node(), bytes()), 0..4))
            .prop_map(|(epoch, sealed)| Command::RotateSecrets { epoch, sealed }),
        1 => vec(object, 0..3).prop_map(|objects| Command::Remask { objects }),
        1 => (0..4_u64, bytes()).prop_map(|(generation, cluster_certificate)| {
            Command::InstallClusterCertificate { generation, cluster_certificate }
        }),
        1 => vec((user_epoch(), 0..4_u32), 0..3).prop_map(|failures| {
            let failures = failures.into_iter().map(|((user, epoch), count)| (user, epoch, count));
            Command::MergeFailures { failures: failures.collect() }
        }),
        1 => (0..4_u64, nodes())
            .prop_map(|(fence, members)| Command::Recovered { fence, members }),
        2 => (device(), node(), 0..4_u64, any::<bool>()).prop_map(
            |(member, node, sequence, full)| {
                let head = AuditHead { hsm_id: member.hsm_id, sequence, full, ..Default::default() };
                Command::CommitAuditHead { node, head: Box::new(head) }
            }
        ),
        2 => (node(), handle(), 0..4_u64, any::<bool>()).prop_map(|(node, key, time_ms, is_final)| {
            use crate::last_use::{LastUse, ReportedPosition, UseReport};
            let uses = [(key.0, LastUse { time_ms, ..LastUse::default() })].into();
            let position = Some(ReportedPosition { sequence: 1, hash: vec![0; 32], time_ms, is_final });
            Command::ReportUses(Box::new(UseReport { node: node.0, uses, position, gap: None }))
        }),
        1 => any::<bool>().prop_map(|counted| Command::SetAuditPolicy {
            policy: if counted { AuditPolicy::Counted } else { AuditPolicy::Each },
        }),
    ]
}

/// Key rules, new versions, and leases.
fn rules() -> impl Strategy<Value = Command> {
    let network = (any::<[u8; 4]>(), 0..=32_u8)
        .prop_map(|(address, prefix)| Network::new(address.into(), prefix).expect("a prefix"));
    let rate = (0..3_u64, 0..3_u64).prop_map(|(uses, seconds)| RateLimit { uses, seconds });
    let text = || "[a-c=]{0,2}";
    let policy = (
        option::of(btree_set(0..4_u64, 0..3)),
        option::of(btree_set(network, 0..2)),
        option::of(0..4_u64),
        option::of(rate),
        option::of(0..100_000_u64),
    );
    let tags = (btree_map(text(), text(), 0..2), btree_set(text(), 0..2), option::of(0..4_u64));
    let change = (policy, tags).prop_map(|(policy, (tags, untag, rotate_every_s))| {
        let (mechanisms, networks, uses_max, rate, time_ms) = policy;
        let (not_before_ms, not_after_ms, expires_ms) = (time_ms, time_ms, time_ms);
        Box::new(RulesChange {
            mechanisms,
            not_before_ms,
            not_after_ms,
            expires_ms,
            networks,
            uses_max,
            rate,
            rotate_every_s,
            tags,
            untag,
        })
    });
    let successor = new_object().prop_map(|mut object| {
        object.meta = crate::attributes::successor(&object.meta, Some(0x1080));
        object
    });
    let lease = (handle(), (0..60_u64).prop_map(LogIndex), 0..4_u64, 0..9_u64);
    prop_oneof![
        4 => (handle(), change).prop_map(|(handle, change)| Command::SetRules { handle, change }),
        1 => vec((handle(), successor), 0..3).prop_map(|keys| Command::RotateKeys { keys }),
        1 => (new_object(), btree_set((0..6_u32).prop_map(UserId), 0..3), any::<bool>()).prop_map(
            |(object, shared, tagged)| {
                let mut rules = Rules::default();
                if tagged {
                    rules.tags.insert("a".to_owned(), "b".to_owned());
                }
                let access = KeyPermissions { shared, ..KeyPermissions::default() };
                Command::InsertObject { object, access, rules: Box::new(rules) }
            }
        ),
        1 => (name(), role(), option::of(any::<bool>())).prop_map(|(name, role, signer)| {
            let signer = signer.map(|mfa| Signer { public_key: vec![1], mfa, quorum: true });
            Command::InsertUser { name, role, verifier: verifier("a"), signer }
        }),
        2 => lease.prop_map(|(handle, returned, unused, wanted)| Command::LeaseUses {
            handle,
            returned: (returned, unused),
            wanted,
        }),
    ]
}

fn lifecycle() -> impl Strategy<Value = LifecycleCommand> {
    let keys = || vec(handle(), 0..3);
    let to = || {
        (name(), any::<bool>()).prop_map(|(name, allow_duplicates)| NewOwner {
            name,
            approvals: Vec::new(),
            allow_duplicates,
        })
    };
    prop_oneof![
        (0..3_u64).prop_map(|keep_seconds| LifecycleCommand::SetDeletionPolicy { keep_seconds }),
        (keys(), any::<bool>()).prop_map(|(keys, allow_duplicates)| LifecycleCommand::Undelete {
            keys,
            allow_duplicates
        }),
        keys().prop_map(|keys| LifecycleCommand::Purge { keys }),
        Just(LifecycleCommand::Expire),
        (name(), role(), name()).prop_map(|(name, role, new_name)| {
            LifecycleCommand::UndeleteUser { name, role, new_name, verifier: verifier("a") }
        }),
        (keys(), to()).prop_map(|(keys, to)| LifecycleCommand::Transfer { keys, to }),
        (name(), role(), to()).prop_map(|(name, role, to)| {
            LifecycleCommand::TransferAndDeleteUser { name, role, to }
        }),
    ]
}

fn service() -> impl Strategy<Value = Service> {
    prop::sample::select(Service::ALL.to_vec())
}

fn approvers() -> impl Strategy<Value = NamedApprovers> {
    btree_map((0..6_u32).prop_map(UserId), (1..4_u8).prop_map(requests::public_key), 0..3)
}

/// Commands about quorum requests. They match the requests and keys of [`requests::TestRequests`].
fn request_command() -> impl Strategy<Value = Command> {
    let id = || 1..5_u32;
    let key = || prop_oneof![3 => Just(Handle::FIRST), 1 => handle()];
    let scope = || {
        (service(), key()).prop_map(|(service, key)| QuorumScope {
            service,
            key: if service.is_of_key() { key } else { Handle(0) },
        })
    };
    let users = btree_set((0..6_u32).prop_map(UserId), 0..2);
    let terms = (scope(), option::of(scope()), any::<bool>(), users, 0..100_000_u64).prop_map(
        |(scope, second, has_password, removed_users, expires_ms)| RequestTerms {
            password: has_password.then(|| verifier("a")),
            scopes: second.into_iter().chain([scope]).collect(),
            removed_users,
            expires_ms,
            ..requests::terms(scope.service, scope.key)
        },
    );
    let set_approvers = || {
        (key(), approvers())
            .prop_map(|(key, approvers)| RequestCommand::SetApprovers { key, approvers }.into())
    };
    let guarded = prop_oneof![
        (name(), role()).prop_map(|(name, role)| super::create_user(&name, role)),
        (name(), role()).prop_map(|(name, role)| Command::DeleteUser { name, role }),
        scope().prop_map(|it| Command::UseKey { handle: it.key, service: it.service }),
        key().prop_map(|handle| Command::DestroyObject { handle }),
        set_approvers(),
    ];
    let signed = prop::sample::select(vec![Service::User, Service::KeyUsage]);
    prop_oneof![
        3 => terms.prop_map(|terms| RequestCommand::File(terms).into()),
        3 => (id(), 1..4_u8, signed).prop_map(|(id, key, signed)| requests::approval(id, key, signed)),
        3 => (id(), guarded).prop_map(|(id, command)| requests::requested(id, command)),
        1 => id().prop_map(|id| RequestCommand::Deny(id).into()),
        1 => id().prop_map(|id| RequestCommand::Cancel(id).into()),
        1 => id().prop_map(|id| RequestCommand::Expire(id).into()),
        1 => any::<bool>().prop_map(|enforced| RequestCommand::SetEnforcement(enforced).into()),
        1 => set_approvers(),
    ]
}

fn signer_key() -> impl Strategy<Value = SignerKey> {
    let bytes = || vec(any::<u8>(), 0..3);
    (bytes(), bytes(), bytes()).prop_map(|(public_key, approval_data, signature)| SignerKey {
        public_key,
        approval_data,
        signature,
        endorsement: Vec::new(),
    })
}

/// Commands for quorum, shared keys, trust anchors.
fn fixture() -> impl Strategy<Value = Command> {
    let bytes = || vec(any::<u8>(), 0..3);
    let signer =
        (signer_key(), any::<bool>()).prop_map(|(key, mfa)| SignerChange::Register { key, mfa });
    let change = prop_oneof![signer, any::<bool>().prop_map(|mfa| SignerChange::Drop { mfa })];
    let shared = btree_set((0..6_u32).prop_map(UserId), 0..3);
    let access = (shared, 0..4_u32, 0..4_u32, option::weighted(0.2, approvers())).prop_map(
        |(shared, manage_quorum, use_quorum, approvers)| KeyPermissions {
            approvers: approvers.unwrap_or_default(),
            shared,
            manage_quorum,
            use_quorum,
            ..KeyPermissions::default()
        },
    );
    let plain = prop_oneof![
        (handle(), service()).prop_map(|(handle, service)| Command::UseKey { handle, service }),
        (service(), prop_oneof![Just(Handle(0)), handle()], any::<[u8; 16]>())
            .prop_map(|(service, key, nonce)| Command::GenerateToken { service, key, nonce }),
        any::<bool>().prop_map(|all| Command::DeleteTokens { all }),
        (service(), 0..4_u32)
            .prop_map(|(service, value)| Command::SetQuorumValue { service, value }),
        (option::of(1..90_000_u32), option::of(0..900_u32)).prop_map(|(generated, approved)| {
            Command::SetTokenTimeouts { generated, approved }
        }),
        (name(), role(), change).prop_map(|(name, role, change)| Command::ChangeSigner {
            name,
            role,
            verifier: None,
            change,
        }),
        (vec(new_object(), 0..3), access)
            .prop_map(|(objects, access)| Command::CreateShared { objects, access }),
        (handle(), name(), role(), any::<bool>()).prop_map(|(handle, name, role, share)| {
            Command::ShareObject { handle, name, role, share }
        }),
        "[a-z]{0,3}".prop_map(|certificate| Command::RegisterTrustAnchor { certificate }),
        (0..4_u32).prop_map(|reference| Command::DeregisterTrustAnchor { reference }),
        any::<bool>().prop_map(|enforced| Command::SetMtlsEnforcement { enforced }),
        option::of((bytes(), 0..3_u32, vec((bytes(), bytes()), 0..3))).prop_map(|domain| {
            let domain = domain.map(|(public_key, threshold, holders)| SecurityDomain {
                public_key,
                threshold,
                holders: holders
                    .into_iter()
                    .map(|(public_key, share)| ShareHolder { public_key, share })
                    .collect(),
            });
            Command::SetSecurityDomain { domain }
        }),
    ];
    let approval = (bytes(), vec((name(), bytes()), 0..3))
        .prop_map(|(approval_data, signatures)| Approval { approval_data, signatures });
    (option::weighted(0.2, approval), plain).prop_map(|(approval, command)| match approval {
        Some(approval) => Command::Approved { approval, command: Box::new(command) },
        None => command,
    })
}
