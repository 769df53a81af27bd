//! Tab completion of commands, options and values, from the command table. It never uses the history or the cluster.

use clap::{Arg, Command};

/// The start of the last word, and its completions.
pub(crate) type Completions = (usize, Vec<String>);

/// Completes a line of `cloudhsm-cli`, up to the cursor.
pub(crate) fn of_grammar(root: &Command, line: &str) -> Completions {
    let (start, begun) = last_word(line);
    let mut command = root;
    let mut previous = "";
    for word in line[..start].split_whitespace() {
        if let Some(below) = command.find_subcommand(word) {
            command = below;
        }
        previous = word;
    }
    // A value, if the option before takes one of a few.
    let option = previous.strip_prefix("--").and_then(|name| find_option(command, name));
    if let Some(option) = option.filter(|option| option.get_action().takes_values()) {
        let values = option.get_possible_values();
        let names = values.iter().filter(|value| !value.is_hide_set());
        let names: Vec<String> = names.map(|value| value.get_name().to_owned()).collect();
        if !names.is_empty() {
            return (start, beginning(names, begun));
        }
        if !begun.starts_with('-') {
            return (start, Vec::new());
        }
    }
    let names = command.get_subcommands().map(|below| below.get_name().to_owned());
    let options = command
        .get_arguments()
        .filter_map(|option| option.get_long())
        // Offer each option only once.
        .filter(|name| !line[..start].split_whitespace().any(|word| word == format!("--{name}")))
        .map(|name| format!("--{name}"));
    (start, beginning(names.chain(options).collect(), begun))
}

/// Completes a line of a tool whose commands have these names.
pub(crate) fn of_names(names: &[&str], line: &str) -> Completions {
    let (start, begun) = last_word(line);
    if !line[..start].trim().is_empty() {
        return (start, Vec::new());
    }
    let begun = begun.to_lowercase();
    let fit = names.iter().filter(|name| name.to_lowercase().starts_with(&begun));
    (start, fit.map(|name| (*name).to_owned()).collect())
}

fn find_option<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    command.get_arguments().find(|option| option.get_long() == Some(name))
}

fn last_word(line: &str) -> (usize, &str) {
    let start = line
        .rfind(char::is_whitespace)
        .map_or(0, |at| at + line[at..].chars().next().map_or(0, char::len_utf8));
    (start, &line[start..])
}

fn beginning(mut names: Vec<String>, begun: &str) -> Vec<String> {
    names.retain(|name| name.starts_with(begun));
    names
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::grammar::InteractiveLine;

    fn at(line: &str) -> Vec<String> {
        let mut root = InteractiveLine::command();
        root.build();
        of_grammar(&root, line).1
    }

    #[test]
    fn commands_options_and_values_are_completed() {
        assert_eq!(at("clu"), ["cluster"]);
        assert_eq!(at("cluster hsm"), ["hsm-info"]);
        assert_eq!(at("key wrap aes-n"), ["aes-no-pad"]);
        assert_eq!(at("login --u"), ["--username"]);
        assert_eq!(at("login --username alice --role "), ["crypto-user", "admin", "auditor"]);
        assert_eq!(at("login --username alice --role ad"), ["admin"]);
        assert_eq!(at("login --username "), [""; 0], "a name is nobody's to guess");
        assert!(!at("login --username alice --").contains(&"--username".to_owned()));
        assert!(at("key list --filter attr.label=x --v").contains(&"--verbose".to_owned()));
        assert_eq!(at("nonsense x"), [""; 0]);
    }

    #[test]
    fn the_other_tools_complete_a_commands_name() {
        let names = ["listUsers", "listAttributes", "loginHSM"];
        assert_eq!(of_names(&names, "listU"), (0, vec!["listUsers".to_owned()]));
        assert_eq!(of_names(&names, "LO").1, ["loginHSM"]);
        assert!(of_names(&names, "loginHSM C").1.is_empty());
    }

    proptest::proptest! {
        #[test]
        fn any_line_has_candidates_or_none(line in ".*") {
            let (start, _) = of_names(&["quit"], &line);
            proptest::prop_assert!(line.is_char_boundary(start));
            let _ = at(&line);
        }
    }
}
