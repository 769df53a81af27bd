//! Logins, users, applications and approvals.

use std::path::Path;

use cryptoki_sys::CKR_ACTION_PROHIBITED;
use strongroom_client::{Call as _, Client, RememberedLogin};
use strongroom_vault::level::HAS_REMEMBERED_LOGINS;
use strongroom_wire::limits::NAMED_APPROVERS_MAX;
use strongroom_wire::message::{
    ChangePassword, CreateUser, DeleteUser, ListRequests, RemoveBinding, Role,
    TransferAndDeleteUser, UserReply,
};

use super::{SessionResult, UserSession};
use crate::commands::review::ApprovalReview;
use crate::commands::signing_key::{SignaturePurpose, SigningKey};
use crate::commands::{PasswordPrompt as _, Session, confirmed, files, requests};
use crate::error::{Error, Result, usage};
use crate::grammar::{HexBytes, RequestCommand, ReviewArgs, SigningArgs};
use crate::terminal::Terminal;

/// Asks for a user's password, and remembers the login. `mfa_key` signs the second factor.
///
/// # Errors
/// If the cluster refuses the login.
pub fn log_in_and_remember(
    client: &Client,
    user: &UserReply,
    mfa_key: Option<&str>,
) -> SessionResult<RememberedLogin> {
    let mut terminal = Terminal::for_single_command();
    let password = terminal.password(&format!("Password of {}: ", user.user))?;
    let key = mfa_key.map(|it| SigningKey::open(it, &mut terminal)).transpose()?;
    let sign = key.map(|key| move |challenge: &[u8]| key.sign(SignaturePurpose::Token, challenge));
    Ok(client
        .login_and_remember((&user.user, user.role(), without_bom(password.as_bytes())), sign)?)
}

/// A password may come from a file that Notepad has saved.
fn without_bom(password: &[u8]) -> &[u8] {
    password.strip_prefix("\u{feff}".as_bytes()).unwrap_or(password)
}

fn texts(list: &serde_json::Value) -> Vec<String> {
    list.as_array().into_iter().flatten().filter_map(|it| it.as_str().map(str::to_owned)).collect()
}

/// A request that waits for this user's approval.
pub struct WaitingRequest {
    /// Its number.
    pub id: u32,
    /// Who will do what.
    pub summary: String,
    /// How many approvals it lacks.
    pub missing: u32,
}

impl UserSession {
    /// The requests that this user may approve, and has not.
    ///
    /// # Errors
    /// If the HSM refuses.
    pub fn waiting_requests(&mut self) -> SessionResult<Vec<WaitingRequest>> {
        let (mut waiting, mut page, name) =
            (Vec::new(), ListRequests::default(), self.session.name.clone());
        loop {
            let reply = self.session.list_requests(page)?;
            for request in
                reply.requests.iter().filter(|it| it.missing > 0 && it.denied_by.is_empty())
            {
                let review = ApprovalReview::of_request(&request.statement, None);
                // The list names only the first approvers.
                let lacks_vote = request.quorums.iter().any(|it| {
                    it.approved_by.len() < it.required as usize
                        && !it.approved_by.contains(&name)
                        && (it.approvers.contains(&name)
                            || it.approvers.len() >= NAMED_APPROVERS_MAX)
                });
                let summary = review.map_or_else(|error| error.to_string(), |it| it.0.summary);
                waiting.extend(lacks_vote.then_some(WaitingRequest {
                    id: request.id,
                    summary,
                    missing: request.missing,
                }));
            }
            match reply.requests.last() {
                Some(last) if reply.more => page.after = last.id,
                _ => return Ok(waiting),
            }
        }
    }

    /// Shows a request, asks unless it has the hash `expect`, and signs it. With `data`, it must be for that file.
    /// Returns how many approvals it still lacks, and until none is missing, whose it has.
    ///
    /// # Errors
    /// If the person does not agree, or the HSM refuses.
    pub fn approve(
        &mut self,
        id: u32,
        key: &str,
        expect: Option<&[u8]>,
        data: Option<&Path>,
    ) -> SessionResult<(u64, Vec<String>)> {
        let signing = SigningArgs {
            sign_with: key.to_owned(),
            expect: expect.map(|it| HexBytes(it.to_vec())),
        };
        let command = RequestCommand::Approve {
            id,
            review: ReviewArgs { signing, data: data.map(Path::to_owned) },
        };
        let progress = requests::run(&mut self.session, &command, &mut self.terminal)?;
        Ok((progress["missing"].as_u64().unwrap_or_default(), texts(&progress["approved-by"])))
    }

    /// The lines that [`Self::approve`] shows.
    ///
    /// # Errors
    /// If the user has no such request.
    pub fn describe_request(&mut self, id: u32) -> SessionResult<Vec<String>> {
        let shown = requests::run(
            &mut self.session,
            &RequestCommand::Show { id, out: None, data: None },
            &mut self.terminal,
        )?;
        Ok(texts(&shown["details"]))
    }

    /// Denies a request for good.
    ///
    /// # Errors
    /// If the HSM refuses.
    pub fn deny(&mut self, id: u32, key: Option<&str>) -> SessionResult {
        let command = RequestCommand::Deny { id, sign_with: key.map(str::to_owned) };
        Ok(requests::run(&mut self.session, &command, &mut self.terminal).map(drop)?)
    }

    /// Asks for a first password, and makes a user. `signing_key` is the public key with which it approves.
    ///
    /// # Errors
    /// If the HSM refuses.
    pub fn add_person(
        &mut self,
        name: &str,
        role: Role,
        signing_key: Option<&Path>,
    ) -> SessionResult {
        let mut request = CreateUser::default();
        if let Some(file) = signing_key {
            request.signing_key = files::public_key(file)?;
            self.require_level()?;
        }
        (request.user, request.role) = (name.to_owned(), role.into());
        request.password =
            without_bom(confirmed(&mut self.terminal, "Confirm password: ")?.as_bytes()).to_vec();
        self.requested(None, |session| session.create_user(request))
    }

    /// Makes a crypto user that has no password, and logs in with this key (SubjectPublicKeyInfo, DER).
    ///
    /// # Errors
    /// If the HSM refuses.
    pub fn add_application(
        &mut self,
        name: &str,
        login_key: Vec<u8>,
        kms_access_hash: Vec<u8>,
    ) -> SessionResult {
        self.require_level()?;
        let mut request = CreateUser::default();
        (request.user, request.role) = (name.to_owned(), Role::CryptoUser.into());
        (request.login_key, request.kms_access_hash) = (login_key, kms_access_hash);
        self.requested(None, |session| session.create_user(request))
    }

    /// An older HSM would ignore the key.
    fn require_level(&mut self) -> Result<()> {
        match self.session.quorum_values()?.level {
            HAS_REMEMBERED_LOGINS.. => Ok(()),
            _ => Err(usage!(
                "this needs cluster level {HAS_REMEMBERED_LOGINS}: run `strongroom upgrade --raise`"
            )),
        }
    }

    /// Deletes a user, and ends its programs' logins. `keys_to` gets its keys.
    ///
    /// # Errors
    /// If the HSM refuses.
    pub fn remove_user(&mut self, user: &UserReply, keys_to: Option<&str>) -> SessionResult {
        let (name, role) = (&user.user, user.role);
        let delete = |session: &mut Session| match keys_to {
            None => session.delete_user(DeleteUser { user: name.clone(), role }),
            Some(new_owner) => session.transfer_and_delete_user(TransferAndDeleteUser {
                user: name.clone(),
                role,
                new_owner: new_owner.to_owned(),
                allow_duplicates: false,
            }),
        };
        // The state keeps this refusal's text, so it does not change.
        let is_logged_in = |error: &Error| matches!(error, Error::Hsm { ckr: CKR_ACTION_PROHIBITED, message } if message.starts_with("the user is logged in"));
        let is_deleted = |session: &mut Session| match delete(session) {
            Err(error) if is_logged_in(&error) => Ok(false),
            result => result.map(|()| true),
        };
        if self.requested(None, is_deleted)? {
            return Ok(());
        }
        for binding in self.session.login_trust()?.bindings.iter().filter(|it| it.user == *name) {
            self.requested(None, |session| {
                session.remove_binding(RemoveBinding { id: binding.id })
            })?;
        }
        if self.requested(None, is_deleted)? {
            return Ok(());
        }
        self.replace_password(user)?;
        self.requested(None, delete)
    }

    /// Ends a user's logins by a password that nobody knows. No later command could repeat that, so this one waits for
    /// its approvals.
    fn replace_password(&mut self, user: &UserReply) -> SessionResult {
        let mut random = [0; 16];
        strongroom_crypto::random(&mut random)
            .map_err(|error| usage!("cannot choose a password: {error}"))?;
        let mut request = ChangePassword::default();
        (request.user, request.role) = (user.user.clone(), user.role);
        request.password = strongroom_files::hex(&random).into();
        self.request.wait = Some(requests::print_waiting);
        self.requested(None, |session| session.change_password(request))
    }
}
