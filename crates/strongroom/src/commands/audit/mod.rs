//! `strongroom audit`: exports, verifies, searches and prunes the HSMs' audit logs.

mod arguments;
mod query;
mod search_progress;

use std::io::Write as _;

use serde_json::json;
use strongroom_audit::callers::UseReader;
use strongroom_audit::json::of_record;
use strongroom_audit::{Record, text};
use strongroom_audit_tools::archive::ArchiveSettings;
use strongroom_audit_tools::login::connect;
use strongroom_audit_tools::query::on_hsm;
use strongroom_audit_tools::{archive, export, verify};
use strongroom_client::Call as _;
use strongroom_files::escape;
use strongroom_provisioner::{Error, Result};
use strongroom_wire::message::{AuditUses, SetAuditPolicy};

pub(crate) use self::arguments::{AuditCommand, TrustOptions};
use self::arguments::{ExportOptions, PolicyOptions, StatusOptions, TailOptions, UsesArgument};
use super::{json_output, print, progress};

pub(crate) fn run(command: AuditCommand) -> Result {
    match command {
        AuditCommand::Status(options) => status(&options),
        AuditCommand::Export(options) => run_export(options),
        AuditCommand::Policy(options) => policy(&options),
        AuditCommand::Prune(options) => {
            json_output::set(json!({ "files": [] }));
            let client = connect(&options.trust.region.region())?;
            export::prune(
                &client,
                &options.trust.anchors()?,
                (&options.files, options.request.as_deref()),
                &progress(),
            )
        }
        AuditCommand::Verify(options) => verify::run(
            &options.trust.anchors()?,
            &options.files,
            &options.allow_missing,
            &progress(),
        ),
        AuditCommand::Query(options) => query::run(options),
        AuditCommand::Tail(TailOptions { region, hsm, records, text, follow }) => {
            let mut reader = UseReader::default();
            let each = |record| print_record(&record, &of_record(&mut reader, &record), text);
            on_hsm(&connect(&region.region())?, &hsm, Some(records), follow, each)
        }
    }
}

fn run_export(options: ExportOptions) -> Result {
    json_output::set(json!({ "files": [] }));
    let region = options.trust.region.region();
    let Some(destination) = &options.archive else {
        let out = options.out.unwrap_or_else(|| region.dir().join("audit"));
        return export::run(&connect(&region)?, &options.hsms, &out, &progress());
    };
    let settings = ArchiveSettings {
        destination,
        hsms: &options.hsms,
        interval_seconds: options.every,
        prune: options.prune,
        request: options.request.as_deref(),
    };
    archive::run(&settings, options.trust.anchors()?, || connect(&region), &progress())
}

/// Prints each HSM's log status as a JSON object.
fn status(options: &StatusOptions) -> Result {
    let client = connect(&options.region.region())?;
    for hsm_id in export::hsms(&client, &options.hsms)? {
        let status = client.audit_status(&hsm_id, false)?;
        let heads = status.heads.iter().map(
            |head| json!({ "hsm_id": head.hsm_id, "record": head.sequence, "full": head.full }),
        );
        let uses = match AuditUses::try_from(status.uses) {
            Ok(AuditUses::Counted) => "counted",
            _ => "each",
        };
        print(json!({
            "hsm_id": status.hsm_id,
            "first": status.first,
            "last": status.last,
            "bytes": status.bytes,
            "bytes_max": status.bytes_max,
            "full": status.full,
            "uses": uses,
            "key_sha256": verify::sha256_hex(&status.key),
            "agreed": heads.collect::<Vec<_>>(),
        }));
    }
    Ok(())
}

/// Sets how key uses are recorded.
fn policy(options: &PolicyOptions) -> Result {
    let client = connect(&options.region.region())?;
    let uses = match options.uses {
        UsesArgument::Each => AuditUses::Each,
        UsesArgument::Counted => AuditUses::Counted,
    };
    Ok(client.session(0).set_audit_policy(SetAuditPolicy { uses: uses.into() })?)
}

fn print_record(record: &Record, fitting: &[serde_json::Value], as_text: bool) -> Result {
    if !as_text || fitting.is_empty() {
        return fitting.iter().try_for_each(print_line);
    }
    text::of_record(record).map_or(Ok(()), |text| write_out(&text))
}

fn print_line(line: &serde_json::Value) -> Result {
    write_out(&format!("{}\n", escape::line(&line.to_string())))
}

fn write_out(text: &str) -> Result {
    match std::io::stdout().write_all(text.as_bytes()) {
        // The reader has closed the pipe.
        Err(e) if e.kind() == std::io::ErrorKind::BrokenPipe => std::process::exit(0),
        written => written.map_err(Error::io("cannot print the records")),
    }
}
