//! The layouts and commands of the manual's page on sites, with servers that are 40 ms apart.

use crate::servers::run_with;

#[test]
#[ignore = "needs root for network namespaces: cargo xtask test --full --system"]
fn each_layout_recovers_from_the_loss_of_each_site() {
    run_with("sites", |script| script);
}
