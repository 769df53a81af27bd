@ cargo xtask
run_cargo
@ aws lambda
skip "needs AWS; packages.rs runs functions on the layer"
