@ cargo xtask
run_cargo
