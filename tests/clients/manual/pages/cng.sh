@ cargo xtask
skip "a build for Windows; the long forms make one"
@@ ksp_config
skip "needs Windows"
@@ certreq
skip "needs Windows"
@@ signtool
skip "needs Windows"
