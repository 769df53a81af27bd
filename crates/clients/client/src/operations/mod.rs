//! The typed interface: one method for each operation, which returns that operation's reply.
//!
//! [`Call`] builds the methods on one untyped `call`. So they work on a client's session, and on a front's own wrapper
//! or test fake. They add no allocation and no lock.
//!
//! - `audit`: audit records, joined from their parts.
//! - `deleted_keys`: their list, from all its pages.
//! - `reply`: from an [`Outcome`] to the type that a method returns.
//! - `search`: searches, page by page.

mod audit;
mod deleted_keys;
mod reply;
mod search;

use strongroom_wire::{message::*, wipe::Wiped};

pub use audit::read_audit_records;
pub use deleted_keys::read_deleted_keys;
pub use reply::{FromOutcome, NewKey, WrappedKey};
pub use search::Search;

use crate::error::UnexpectedReply;

/// Declares [`Call`] from a table of `method(Request) -> Reply`.
macro_rules! operations {
    (
        with_arguments { $($method:ident($request:ident) -> $reply:ty;)* }
        without_arguments { $($plain_method:ident($plain_request:ident) -> $plain_reply:ty;)* }
        other { $($other:ident)* }
    ) => {
        /// Sends operations to an HSM. Implement `call` on a reference (`&T` or `&mut T`) or on a small handle.
        ///
        /// Every method fails as `call` does, or with [`UnexpectedReply`]. A `u64` is a new object's handle.
        pub trait Call: Sized {
            /// The error of all methods.
            type Error: From<UnexpectedReply>;

            /// Runs an operation. Returns `None` if it succeeds without a result.
            fn call(self, operation: Operation) -> Result<Option<Outcome>, Self::Error>;

            /// Runs an operation that is chosen at run time, and expects a reply of type `R`.
            fn call_as<R: FromOutcome>(self, operation: Operation) -> Result<R, Self::Error> {
                let unexpected = UnexpectedReply(match operation {
                    $(Operation::$request(_) => stringify!($request),)*
                    $(Operation::$plain_request(_) => stringify!($plain_request),)*
                    $(Operation::$other(_) => stringify!($other),)*
                });
                Ok(R::from_outcome(self.call(operation)?).ok_or(unexpected)?)
            }

            /// Sends [`GetAttributes`]. Returns one entry for each of `kinds`, in their order.
            fn get_attributes(self, handle: u64, kinds: Vec<u64>) -> Result<Vec<AttributeReply>, Self::Error> {
                let count = kinds.len();
                let AttributesReply { attributes } =
                    self.call_as(Operation::GetAttributes(GetAttributes { handle, kinds }))?;
                if attributes.len() != count {
                    return Err(UnexpectedReply("GetAttributes").into());
                }
                Ok(attributes)
            }

            /// Iterates over a search's pages, and stops after an error. On a `&mut T`, use [`Search::next_page`].
            fn search(self, mut search: Search) -> impl Iterator<Item = Result<FoundReply, Self::Error>>
            where
                Self: Copy,
            {
                std::iter::from_fn(move || search.next_page(self).transpose())
            }

            /// The handles of all objects that match `template`, in ascending order.
            fn find_all(self, template: Template) -> Result<Vec<u64>, Self::Error>
            where
                Self: Copy,
            {
                let mut handles = Vec::new();
                for page in self.search(Search::new(template)) {
                    handles.extend(page?.handles);
                }
                Ok(handles)
            }

            $(#[doc = concat!("Sends [`", stringify!($request), "`].")]
            fn $method(self, request: $request) -> Result<$reply, Self::Error> {
                self.call_as(Operation::$request(request))
            })*

            $(#[doc = concat!("Sends [`", stringify!($plain_request), "`].")]
            fn $plain_method(self) -> Result<$plain_reply, Self::Error> {
                self.call_as(Operation::$plain_request($plain_request {}))
            })*
        }
    };
}

operations! {
    with_arguments {
        // Key use.
        sign(Sign) -> Vec<u8>;
        verify(Verify) -> ();
        sign_recover(SignRecover) -> Vec<u8>;
        verify_recover(VerifyRecover) -> Wiped;
        mac_part(MacPart) -> Option<Vec<u8>>;
        encrypt(Encrypt) -> EncryptedReply;
        decrypt(Decrypt) -> Wiped;
        salted_encrypt(SaltedEncrypt) -> SaltedReply;
        salted_decrypt(SaltedDecrypt) -> Wiped;
        wrap_key(WrapKey) -> WrappedKey;
        attest_key(AttestKey) -> Vec<u8>;
        random(Random) -> Wiped;

        // Objects.
        generate_key(GenerateKey) -> u64;
        generate_key_pair(GenerateKeyPair) -> PairReply;
        create_object(CreateObject) -> u64;
        copy_object(CopyObject) -> u64;
        unwrap_key(UnwrapKey) -> u64;
        derive_key(DeriveKey) -> u64;
        derive_key_pair(DeriveKeyPair) -> PairReply;
        encapsulate_key(EncapsulateKey) -> EncapsulatedReply;
        decapsulate_key(DecapsulateKey) -> u64;
        destroy_object(DestroyObject) -> ();
        set_attributes(SetAttributes) -> Option<u64>;
        find_objects(FindObjects) -> FoundReply;
        key_info(KeyInfo) -> KeyInfoReply;
        share_key(ShareKey) -> ();
        key_parts(KeyParts) -> KeyPartsReply;
        delete_key(DeleteKey) -> ();
        set_key_rules(SetKeyRules) -> ();
        rotate_key(RotateKey) -> NewKey;
        extract_masked(ExtractMasked) -> MaskedReply;
        insert_masked(InsertMasked) -> Option<u64>;
        list_keys(ListKeys) -> KeysReply;
        last_uses(LastUses) -> LastUsesReply;
        record_refusal(RecordRefusal) -> ();
        read_access_records(ReadAccessRecords) -> AccessRecordsReply;
        list_deleted_keys(ListDeletedKeys) -> DeletedKeysReply;
        undelete_keys(UndeleteKeys) -> ();
        purge_keys(PurgeKeys) -> ();
        transfer_key(TransferKey) -> FoundReply;
        read_records(ReadRecords) -> RecordsReply;
        write_records(WriteRecords) -> ();

        // Users and quorums.
        activate_cluster(ActivateCluster) -> ();
        init_token(InitToken) -> ();
        init_pin(InitPin) -> ();
        create_user(CreateUser) -> ();
        delete_user(DeleteUser) -> ();
        transfer_and_delete_user(TransferAndDeleteUser) -> ();
        list_deleted_users(ListDeletedUsers) -> DeletedUsersReply;
        undelete_user(UndeleteUser) -> ();
        change_password(ChangePassword) -> ();
        rotate_password(RotatePassword) -> ();
        disable_password(DisablePassword) -> ();
        set_user_cap(SetUserCap) -> ();
        set_issuer(SetIssuer) -> ();
        remove_issuer(RemoveIssuer) -> ();
        add_binding(AddBinding) -> Box<BindingInfo>;
        remove_binding(RemoveBinding) -> ();
        enrol_gateway_key(EnrolGatewayKey) -> ();
        assume_kms_role(AssumeKmsRole) -> Box<BindingInfo>;
        change_mfa(ChangeMfa) -> ();
        mfa_challenge(MfaChallenge) -> QuorumTokenReply;
        register_quorum_key(RegisterQuorumKey) -> ();
        generate_quorum_token(GenerateQuorumToken) -> QuorumTokenReply;
        delete_quorum_tokens(DeleteQuorumTokens) -> ();
        set_quorum_value(SetQuorumValue) -> ();
        set_token_timeouts(SetTokenTimeouts) -> ();
        list_requests(ListRequests) -> RequestsReply;
        approve_request(ApproveRequest) -> ();
        unlock_by_key(UnlockByKey) -> ();
        deny_request(DenyRequest) -> ();
        cancel_request(CancelRequest) -> ();
        enforce_requests(EnforceRequests) -> ();
        set_approvers(SetApprovers) -> ();

        // The cluster and its audit logs.
        approve_join(ApproveJoin) -> ();
        set_join_policy(SetJoinPolicy) -> ();
        set_cut_off_policy(SetCutOffPolicy) -> ();
        set_deletion_policy(SetDeletionPolicy) -> ();
        set_recovery_keys(SetRecoveryKeys) -> ();
        set_security_group(SetSecurityGroup) -> ();
        set_security_domain(SetSecurityDomain) -> ();
        install_cluster_certificate(InstallClusterCertificate) -> ();
        register_trust_anchor(RegisterTrustAnchor) -> TrustAnchorsReply;
        deregister_trust_anchor(DeregisterTrustAnchor) -> ();
        set_mtls_enforcement(SetMtlsEnforcement) -> ();
        audit_status(AuditStatus) -> AuditStatusReply;
        read_audit(ReadAudit) -> AuditPage;
        prune_audit(PruneAudit) -> ();
        set_audit_policy(SetAuditPolicy) -> ();
        describe_tokens(DescribeTokens) -> DescribedTokens;
    }
    without_arguments {
        close_session(CloseSession) -> ();
        hsm_info(HsmInfo) -> HsmInfoReply;
        token_info(TokenInfo) -> TokenInfoReply;
        list_mechanisms(ListMechanisms) -> MechanismsReply;
        login_trust(LoginTrust) -> LoginTrustReply;
        list_users(ListUsers) -> UsersReply;
        list_quorum_tokens(ListQuorumTokens) -> QuorumTokensReply;
        quorum_values(QuorumValues) -> QuorumValuesReply;
        topology(Topology) -> TopologyReply;
        cluster_info(ClusterInfo) -> ClusterInfoReply;
        cluster_csr(ClusterCsr) -> ClusterCsrReply;
        trust_anchors(TrustAnchors) -> TrustAnchorsReply;
        masking_keys(MaskingKeys) -> MaskingKeysReply;
        security_domain(SecurityDomain) -> SecurityDomainReply;
    }
    // The first has its method above. The client sends the others itself.
    other { GetAttributes Ping Hello Attach Login  WorkloadLogin  RenewLogin Logout ChildTicket RestoreObjects }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Answers each operation with a function.
    impl<F: FnMut(Operation) -> Option<Outcome>> Call for F {
        type Error = UnexpectedReply;

        fn call(mut self, operation: Operation) -> Result<Option<Outcome>, UnexpectedReply> {
            Ok(self(operation))
        }
    }

    #[test]
    fn a_reply_of_the_wrong_type_names_the_operation() {
        let object = |_| Some(Outcome::Object(ObjectReply { handle: 7 }));
        assert_eq!(object.generate_key(GenerateKey::default()), Ok(7));
        assert_eq!(object.sign(Sign::default()), Err(UnexpectedReply("Sign")));
        assert_eq!((|_| None).hsm_info().err(), Some(UnexpectedReply("HsmInfo")));
    }

    #[test]
    fn get_attributes_checks_the_number_of_entries() {
        let empty = |_| Some(Outcome::Attributes(AttributesReply::default()));
        assert_eq!(empty.get_attributes(1, vec![0]).err(), Some(UnexpectedReply("GetAttributes")));
    }

    #[test]
    fn a_search_continues_after_the_last_handle_of_each_page() {
        let pages_of_two = |operation| {
            let Operation::FindObjects(FindObjects { after, .. }) = operation else { return None };
            let handles = (after + 1..=5).take(2).collect();
            Some(Outcome::Found(FoundReply { handles, more: after < 4, objects: Vec::new() }))
        };
        assert_eq!(pages_of_two.find_all(Template::default()), Ok(vec![1, 2, 3, 4, 5]));
    }

    #[test]
    fn a_search_stops_without_progress_and_after_an_error() {
        let stuck = |_| {
            Some(Outcome::Found(FoundReply { handles: vec![1], more: true, objects: Vec::new() }))
        };
        assert_eq!(stuck.search(Search::new(Template::default())).count(), 2);
        assert_eq!((|_| None).search(Search::new(Template::default())).count(), 1);
    }
}
