//! An ordinary server's options and variables as options for appliances, from the list that the appliance has too.

use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};
use strongroom_protocols::appliance::server_settings::{SERVER_SETTINGS, SettingValues};

use super::options::HEADING;
use crate::commands::server::ServerOptions;

/// The values that were given. An empty one asks for the default.
pub(super) struct ServerSettingOptions(pub(super) SettingValues);

impl Args for ServerSettingOptions {
    fn augment_args(command: Command) -> Command {
        let server = ServerOptions::parser();
        command.args(SERVER_SETTINGS.iter().map(|setting| {
            let name = setting.name;
            let (value_name, help) = match &setting.variable {
                Some(variable) => (Some(variable.value_name.into()), variable.help.to_owned()),
                None => {
                    let option = server.get_arguments().find(|it| it.get_long() == Some(name));
                    let value_name = option.and_then(|it| it.get_value_names()?.first().cloned());
                    (value_name, format!("As --{name} of `strongroom server`"))
                }
            };
            let check = move |text: &str| {
                let values = [(name.to_owned(), text.to_owned())].into();
                match ServerOptions::of_owner(&values) {
                    Err(error) if !text.is_empty() => Err(std::error::Error::source(&error)
                        .map(ToString::to_string)
                        .unwrap_or_default()),
                    _ => Ok(text.to_owned()),
                }
            };
            let help = format!("{help}; '' for the default");
            let option = Arg::new(name).long(name).value_names(value_name).value_parser(check);
            option.help(help).help_heading(HEADING)
        }))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for ServerSettingOptions {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = |name: &str| Some((name.to_owned(), matches.get_one::<String>(name)?.clone()));
        Ok(Self(SERVER_SETTINGS.iter().filter_map(|it| given(it.name)).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|given| self.0.extend(given.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_server_option_is_a_setting_or_has_a_reason() {
        // These have options of their own; `appliance configure` gives address and token; a seal leads to the keys.
        let others = ["backup-to", "zone", "listen", "token-file", "seal", "previous-seal"];
        let settings = SERVER_SETTINGS.iter().filter(|it| it.variable.is_none()).map(|it| it.name);
        let server = ServerOptions::parser();
        assert_eq!(
            std::collections::BTreeSet::from_iter(server.get_arguments().filter_map(Arg::get_long)),
            settings.chain(others).collect()
        );
    }
}
