//! Management records in the text form of CloudHSM's audit log: one stream for each HSM, named after it.
//!
//! AWS CloudHSM User Guide, "Interpreting HSM audit logs": "The events in the HSM audit logs have
//! standard fields. Some event types have additional fields that capture useful information about the
//! event."

use std::fmt::Write as _;

use prost::Message as _;
use strongroom_pki::calendar::date;

use crate::records::ChangeRecord;
use crate::{Opcode, Record, RecordKind};

/// CKO_PUBLIC_KEY, CKO_PRIVATE_KEY and CKO_SECRET_KEY.
const PUBLIC_KEY: u64 = 2;
const PRIVATE_KEY: u64 = 3;
const SECRET_KEY: u64 = 4;
/// CKR_PIN_INCORRECT and CKR_PIN_LOCKED.
const LOGIN_FAILURES: [u64; 2] = [0xa0, 0xa4];

/// A record in the text form, with an empty line behind it; `None` if it is not a management record.
#[must_use]
pub fn of_record(record: &Record) -> Option<String> {
    matches!(record.kind, RecordKind::Change | RecordKind::Event).then_some(())?;
    of_change(&ChangeRecord::decode(record.body.as_slice()).ok()?)
}

/// The same for a decoded body.
#[must_use]
pub fn of_change(change: &ChangeRecord) -> Option<String> {
    let number = change.management?;
    let opcode = opcode(change);
    let mut text = format!(
        "Time: {}, usecs:{}\n\
         Sequence No : {number:#x}\n\
         Reboot counter : {:#x}\n\
         Command Type(hex) : CN_MGMT_CMD (0x0)\n\
         Opcode : {} ({:#x})\n\
         Session Handle : {:#x}\n\
         Response : {}\n",
        time(change.time_ms),
        change.time_ms.saturating_mul(1000),
        change.boot,
        opcode.name,
        opcode.number,
        change.login,
        response(change),
    );
    let (user, role) = whom(change);
    // A stranger can fail to log in under any name.
    let user = strongroom_files::escape::line(user);
    let [mut private, mut public] = [None, None];
    for (at, handle) in change.handles.iter().enumerate() {
        match change.classes.get(at) {
            Some(&PUBLIC_KEY) => public = public.or(Some(handle)),
            Some(&(PRIVATE_KEY | SECRET_KEY)) | None => private = private.or(Some(handle)),
            Some(_) => {}
        }
    }
    // Writing to a String has no error.
    let _ = if !user.is_empty() && change.handles.is_empty() {
        let (name, code) = user_type(role);
        write!(
            text,
            "Log type : MGMT_USER_DETAILS_LOG (2)\nUser Name : {user}\nUser Type : {name} ({code})\n"
        )
    } else if private.is_some() || public.is_some() {
        write!(
            text,
            "Log type : MGMT_KEY_DETAILS_LOG (1)\nPriv/Secret Key Handle : {:#x}\n\
             Public Key Handle : {:#x}\n",
            private.unwrap_or(&0),
            public.unwrap_or(&0)
        )
    } else {
        writeln!(text, "Log type : MINIMAL_LOG_ENTRY (0)")
    };
    text.push('\n');
    Some(text)
}

/// CloudHSM's name for the command.
#[must_use]
pub fn opcode(change: &ChangeRecord) -> Opcode {
    match change.command.as_str() {
        "create-user" if change.target_role == 2 => Opcode::new(CREATE_CO, 0x4),
        "create-user" if change.target_role == 4 => Opcode::new(CREATE_APPLIANCE_USER, 0xfc),
        "create-objects" if change.generated && change.classes.len() > 1 => {
            Opcode::new(GENERATE_KEY_PAIR, 0x19)
        }
        "create-objects" if change.generated => Opcode::new(GENERATE_KEY, 0x17),
        command => Opcode::of(command),
    }
}

const CREATE_CO: &str = "CN_CREATE_CO";
const CREATE_APPLIANCE_USER: &str = "CN_CREATE_APPLIANCE_USER";
const GENERATE_KEY_PAIR: &str = "CN_GENERATE_KEY_PAIR";
const GENERATE_KEY: &str = "CN_GENERATE_KEY";

/// The names that [`opcode`] gives to the commands of [`crate::command_names`].
pub fn opcode_names() -> impl Iterator<Item = String> {
    let commands = crate::command_names().filter(|command| crate::is_management(command));
    let variants = [CREATE_CO, CREATE_APPLIANCE_USER, GENERATE_KEY_PAIR, GENERATE_KEY];
    commands.map(|command| Opcode::of(command).name).chain(variants.map(str::to_owned))
}

/// The user that it was about, or whose session it was.
fn whom(change: &ChangeRecord) -> (&str, u32) {
    if change.target_user.is_empty() {
        (&change.user_name, change.user_role)
    } else {
        (&change.target_user, change.target_role)
    }
}

/// CloudHSM's name and number for a role, given as in [`ChangeRecord::target_role`].
#[must_use]
pub fn user_type(role: u32) -> (&'static str, u32) {
    match role {
        1 => ("CN_CRYPTO_PRE_OFFICER", 6),
        2 => ("CN_CRYPTO_OFFICER", 2),
        3 => ("CN_CRYPTO_USER", 1),
        4 => ("CN_APPLIANCE_USER", 5),
        // CloudHSM has no such role.
        5 => ("SR_AUDITOR", 0x90),
        _ => ("CN_UNKNOWN_USER", 0),
    }
}

fn response(change: &ChangeRecord) -> String {
    match change.result {
        0 => "0:HSM Return: SUCCESS".to_owned(),
        code if LOGIN_FAILURES.contains(&code) => {
            "163:HSM Error: RET_USER_LOGIN_FAILURE".to_owned()
        }
        code => format!("{code}:HSM Error: CKR {code:#x}"),
    }
}

/// `MM/DD/YY HH:MM:SS.uuuuuu`, UTC.
fn time(time_ms: u64) -> String {
    let (seconds, ms) = (time_ms / 1000, time_ms % 1000);
    let (year, month, day) = date(seconds / 86_400);
    let of_day = seconds % 86_400;
    format!(
        "{month:02}/{day:02}/{:02} {:02}:{:02}:{:02}.{:06}",
        year % 100,
        of_day / 3600,
        of_day / 60 % 60,
        of_day % 60,
        ms * 1000
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_reads_as_in_awss_guide() {
        // "Interpreting HSM audit logs", the example of a new appliance user.
        let change = ChangeRecord {
            time_ms: 1_513_717_277_174,
            command: "create-user".to_owned(),
            login: 0x100_4001,
            target_user: "app_user".to_owned(),
            target_role: 4,
            management: Some(2),
            boot: 0xe8,
            ..ChangeRecord::default()
        };
        assert_eq!(
            of_change(&change).unwrap(),
            "Time: 12/19/17 21:01:17.174000, usecs:1513717277174000\n\
             Sequence No : 0x2\n\
             Reboot counter : 0xe8\n\
             Command Type(hex) : CN_MGMT_CMD (0x0)\n\
             Opcode : CN_CREATE_APPLIANCE_USER (0xfc)\n\
             Session Handle : 0x1004001\n\
             Response : 0:HSM Return: SUCCESS\n\
             Log type : MGMT_USER_DETAILS_LOG (2)\n\
             User Name : app_user\n\
             User Type : CN_APPLIANCE_USER (5)\n\n"
        );
    }

    #[test]
    fn a_key_pair_has_both_handles_and_a_failed_login_its_code() {
        let pair = ChangeRecord {
            command: "create-objects".to_owned(),
            handles: vec![0x10, 0x11],
            classes: vec![2, 3],
            generated: true,
            user_name: "crypto_user".to_owned(),
            management: Some(7),
            ..ChangeRecord::default()
        };
        let text = of_change(&pair).unwrap();
        assert!(text.contains("Opcode : CN_GENERATE_KEY_PAIR (0x19)\n"), "{text}");
        assert!(
            text.contains("Priv/Secret Key Handle : 0x11\nPublic Key Handle : 0x10\n"),
            "{text}"
        );
        let login = ChangeRecord {
            command: "login".to_owned(),
            target_user: "mallory".to_owned(),
            target_role: 3,
            result: 0xa0,
            management: Some(8),
            ..ChangeRecord::default()
        };
        let text = of_change(&login).unwrap();
        assert!(text.contains("Opcode : CN_LOGIN (0xd)\n"), "{text}");
        assert!(text.contains("Response : 163:HSM Error: RET_USER_LOGIN_FAILURE\n"), "{text}");
    }
}
