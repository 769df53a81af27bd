ln -s $ROOT/target $ROOT/clients .
jar cf program.jar file
@ cargo xtask build
skip "the test run begins with it"
