@ cargo test
skip "these tests are part of the same run"
