//! An HSM's description in both tools, without hardware values such as a temperature.

use strongroom_wire::message::HsmInfoReply;

/// The text, for the HSM `serial_number`: all of a cluster run one program.
pub(crate) fn text(hsm: &HsmInfoReply, serial_number: &str) -> String {
    let (major, minor, build) = (hsm.version_major, hsm.version_minor, hsm.version_build);

    let line = |name: &str, value: &str| format!("\t{name:<21}:{value}\n");
    [
        line("Label", &hsm.vendor),
        line("Model", &hsm.model),
        "\n".to_owned(),
        line("Serial Number", serial_number),
        line("FIPS state", fips_state(hsm)),
        "\n".to_owned(),
        line("Manufacturer ID", &hsm.vendor),
        line("Hardware Major", "0"),
        line("Hardware Minor", "0"),
        "\n".to_owned(),
        line("Firmware Major", &major.to_string()),
        line("Firmware Minor", &format!("{minor:02}")),
        line("Build Number", &build.to_string()),
        line("Firmware ID", &format!("STRONGROOM-{major}.{minor:02}-{build:02}")),
        "\n".to_owned(),
    ]
    .concat()
}

/// The FIPS state, as all of AWS's tools print it.
pub(crate) fn fips_state(hsm: &HsmInfoReply) -> &'static str {
    match hsm.fips_mode {
        true => "2 [FIPS mode with single factor authentication]",
        false => "0 [non-FIPS mode with single factor authentication]",
    }
}
