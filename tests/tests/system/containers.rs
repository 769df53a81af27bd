//! The container image's entry point, by the scripts in `tests/clients/containers`. `packages` runs those that need the
//! image's archive, and the manual's page.

use strongroom_tests::{Program, program_at, scenario};

use crate::control::python;

pub(crate) fn script(name: &str) -> Program {
    scenario(program_at(python()), &format!("containers/{name}"))
}

#[test]
#[ignore = "needs root for namespaces: cargo xtask test --system"]
fn every_port_of_the_region_is_reachable_and_authenticated() {
    script("region").passes();
}

#[test]
#[ignore = "a long form that needs root for namespaces: cargo xtask test --full --system"]
fn sigterm_stops_a_container_cleanly_at_any_moment() {
    script("stops").passes();
}
