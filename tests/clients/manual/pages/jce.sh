ln -s $ROOT/target $ROOT/clients .
jar cf program.jar file
@ cargo xtask build
run_cargo
