//! AWS's options for things that are fixed here. The tool accepts and reports them, so that scripts go on.

use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};

/// Two options each, to switch it on and off, and why neither has an effect.
const IGNORED: [([&str; 2], &str); 3] = [
    (
        ["enable-certificate-storage", "disable-certificate-storage"],
        "certificates can always be stored in the HSM",
    ),
    (
        ["enable-ecdh-without-kdf", "disable-ecdh-without-kdf"],
        "ECDH without a KDF is always allowed",
    ),
    (
        ["enable-ecdsa-with-weak-hash-function", "disable-ecdsa-with-weak-hash-function"],
        "ECDSA always accepts every hash function",
    ),
];

/// The options that were given.
#[derive(Default)]
pub(super) struct IgnoredOptions(Vec<(&'static str, &'static str)>);

impl IgnoredOptions {
    /// A line for each.
    pub(super) fn report(&self) -> String {
        let lines = self.0.iter().map(|(option, why)| format!("No effect:   --{option}: {why}\n"));
        lines.collect()
    }
}

impl Args for IgnoredOptions {
    fn augment_args(command: Command) -> Command {
        let arguments = IGNORED.iter().flat_map(|(options, why)| {
            let [on, off] = *options;
            [(on, off), (off, on)].map(|(option, opposite)| {
                Arg::new(option)
                    .long(option)
                    .action(ArgAction::SetTrue)
                    .conflicts_with(opposite)
                    .help(format!("No effect: {why}"))
            })
        });
        command.args(arguments)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for IgnoredOptions {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let all = IGNORED.iter().flat_map(|(options, why)| options.map(|option| (option, *why)));
        Ok(Self(all.filter(|(option, _)| matches.get_flag(option)).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
