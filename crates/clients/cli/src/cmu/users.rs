//! Users and logins.

use strongroom_client::Call as _;
use strongroom_wire::message::{
    ActivateCluster, ChangeMfa, ChangePassword, ClusterPhase, CreateUser, DeleteUser, Role,
    UserReply,
};

use super::{CloudHsmMgmtUtil, Login, mfa, usage_error, user_id};
use crate::commands::confirmed;
use crate::error::{Error, Result, bail, usage};
use crate::grammar::Password;
use crate::legacy::users::yes;
use crate::legacy::{HIDDEN_PASSWORD, errors, users};

/// The first officer's name, and the password that the guide has for it before activation.
const FIRST_OFFICER: (&str, &[u8]) = ("admin", b"password");

/// `<user-type> <user-name> <password|-hpswd>`
struct UserArguments {
    kind: String,
    role: Role,
    name: String,
    password: Password,
}

impl CloudHsmMgmtUtil {
    /// The arguments of `command`; a password that was not given is asked for, twice if it is new.
    fn named(&mut self, command: &str, arguments: &[&str], new: bool) -> Result<UserArguments> {
        let (kind, name, given) = match *arguments {
            [kind, name] => (kind, name, HIDDEN_PASSWORD),
            [kind, name, password] => (kind, name, password),
            _ => return Err(usage_error(command)),
        };
        let role = users::role(kind)?;
        let password = match given {
            HIDDEN_PASSWORD if new => confirmed(&mut *self.input, "Enter password again: ")?,
            HIDDEN_PASSWORD => self.input.password("Enter password: ")?,
            given => Password::new(given.as_bytes().to_vec()),
        };
        Ok(UserArguments { kind: kind.to_uppercase(), role, name: name.to_lowercase(), password })
    }

    fn nodes_connected(&self) -> usize {
        self.nodes.iter().filter(|node| node.connected).count()
    }
}

pub(super) fn login(cmu: &mut CloudHsmMgmtUtil, arguments: &[&str]) -> Result<()> {
    let (arguments, path) = mfa::split(arguments);
    let user = cmu.named("loginHSM", arguments, false)?;
    if user.role == Role::UnactivatedAdmin {
        return login_unactivated(cmu, &user);
    }
    let logged_in = match path {
        None => cmu.session.login_as(&user.name, user.role, &user.password),
        Some(path) => {
            let CloudHsmMgmtUtil { session, nodes, input, out, .. } = cmu;
            let hsm_id = nodes.first().map_or("", |node| &node.hsm_id);
            session.login_signed_as(&user.name, user.role, &user.password, &mut |data| {
                let signed = mfa::sign(&mut **input, &mut **out, (path, hsm_id), data);
                signed.map(|(signature, _)| signature)
            })
        }
    };
    match logged_in {
        Ok(()) => {
            let kind = if user.role == Role::CryptoUser { "CU" } else { "CO" };
            cmu.login = Login::User(kind, user.name);
            cmu.on_each("loginHSM success")
        }
        Err(error) => {
            writeln!(cmu.out, "loginHSM failed: {}", errors::message(&error))?;
            cmu.on_each("loginHSM failed")?;
            Err(usage!("{} {} is not logged in", user.kind, user.name))
        }
    }
}

/// Before activation the first officer has no password: the first caller sets it. The tool asks for the guide's
/// default, so that the guide's steps work.
fn login_unactivated(cmu: &mut CloudHsmMgmtUtil, user: &UserArguments) -> Result<()> {
    let fresh = cmu.session.phase()? == ClusterPhase::Initialized;
    if fresh && (user.name.as_str(), user.password.as_bytes()) == FIRST_OFFICER {
        cmu.login = Login::Unactivated;
        return cmu.on_each("loginHSM success");
    }
    writeln!(cmu.out, "loginHSM failed: RET_USER_LOGIN_FAILURE")?;
    cmu.on_each("loginHSM failed")?;
    Err(Error::usage(match fresh {
        true => "The cluster is not activated yet: log in with 'loginHSM PRECO admin password'",
        false => "The cluster is active: log in as CO",
    }))
}

pub(super) fn logout(cmu: &mut CloudHsmMgmtUtil, _: &[&str]) -> Result<()> {
    if std::mem::replace(&mut cmu.login, Login::Nobody) == Login::Nobody {
        bail!("logoutHSM failed: nobody is logged in");
    }
    cmu.session.close();
    cmu.on_each("logoutHSM success")
}

pub(super) fn create(cmu: &mut CloudHsmMgmtUtil, arguments: &[&str]) -> Result<()> {
    let (arguments, path) = mfa::split(arguments);
    let user = cmu.named("createUser", arguments, true)?;
    if !cmu.confirm()? {
        return Ok(());
    }
    let shown = user.kind.clone();
    writeln!(cmu.out, "Creating User {}({shown}) on {} nodes", user.name, cmu.nodes_connected())?;
    let key = path.map(|path| cmu.new_factor(path)).transpose()?;
    cmu.change("createUser", |session| {
        let (user, role, password) =
            (user.name, user.role.into(), user.password.as_bytes().to_vec());
        session.create_user(CreateUser {
            user,
            role,
            password,
            key,
            signing_key: Vec::new(),
            login_key: Vec::new(),
            kms_access_hash: Vec::new(),
        })
    })
}

pub(super) fn change_password(cmu: &mut CloudHsmMgmtUtil, arguments: &[&str]) -> Result<()> {
    let (arguments, path) = mfa::split(arguments);
    let user = cmu.named("changePswd", arguments, true)?;
    if !cmu.confirm()? {
        return Ok(());
    }
    let (name, shown) = (user.name.clone(), user.kind.clone());
    writeln!(cmu.out, "Changing password for {name}({shown}) on {} nodes", cmu.nodes_connected())?;
    let password = user.password.as_bytes().to_vec();
    if user.role == Role::UnactivatedAdmin {
        if cmu.login != Login::Unactivated || user.name != FIRST_OFFICER.0 {
            bail!("Log in first: loginHSM PRECO admin password");
        }
        let activate = ActivateCluster { password };
        return cmu.change("changePswd", |session| session.activate_cluster(activate));
    }
    if let Some(path) = path {
        let key = Some(cmu.new_factor(path)?);
        let change = ChangeMfa { user: user.name, role: user.role.into(), key, password };
        return cmu.change("changePswd", |session| session.change_mfa(change));
    }
    let change = ChangePassword {
        user: user.name,
        role: user.role.into(),
        password,
        old_password: None,
        deregister_mfa: false,
        deregister_quorum: false,
    };
    cmu.change("changePswd", |session| session.change_password(change))
}

pub(super) fn delete(cmu: &mut CloudHsmMgmtUtil, arguments: &[&str]) -> Result<()> {
    let [kind, name] = *arguments else { return Err(usage_error("deleteUser")) };
    let role = users::role(kind)?;
    let name = name.to_lowercase();
    if !cmu.confirm()? {
        return Ok(());
    }
    let nodes = cmu.nodes_connected();
    writeln!(cmu.out, "Deleting user {name}({}) on {nodes} nodes", kind.to_uppercase())?;
    let delete = DeleteUser { user: name, role: role.into() };
    cmu.change("deleteUser", |session| session.delete_user(delete))
}

pub(super) fn list(cmu: &mut CloudHsmMgmtUtil, _: &[&str]) -> Result<()> {
    let users = cmu.session.users()?;
    for (number, node) in cmu.servers() {
        writeln!(cmu.out, "Users on server {number}({}):", node.address)?;
        writeln!(cmu.out, "Number of users found:{}\n", users.len())?;
        writeln!(
            cmu.out,
            "    User Id             User Type       User Name                          \
             MofnPubKey    LoginFailureCnt         2FA"
        )?;
        for user in &users {
            writeln!(cmu.out, "{}", row(user))?;
        }
    }
    Ok(())
}

fn row(user: &UserReply) -> String {
    format!(
        "{:>10}{:14}{:<16}{:<41}{:<3}{:>15}{:>17}",
        user.id,
        "",
        users::type_name(user),
        user.user,
        yes(user.quorum),
        user.failures,
        yes(user.mfa)
    )
}

pub(super) fn sync(cmu: &mut CloudHsmMgmtUtil, arguments: &[&str]) -> Result<()> {
    let [id, _] = *arguments else { return Err(usage_error("syncUser")) };
    let id = user_id(id)?;
    if !cmu.session.users()?.iter().any(|user| user.id == id) {
        bail!("There is no user {id}");
    }
    writeln!(cmu.out, "Nothing to synchronise: user {id} is on all servers of the cluster")?;
    Ok(())
}
