//! The layouts and commands of the manual's page on sites, with servers that are 40 ms apart.

use strongroom_tests::servers_scenario;

#[test]
#[ignore = "needs root for network namespaces: cargo xtask test --full --system"]
fn each_layout_recovers_from_the_loss_of_each_site() {
    servers_scenario("sites").passes();
}
