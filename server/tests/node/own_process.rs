//! Runs a test in a process of its own, for tests that advance the clock or measure the whole process.

use std::process::Command;

const IS_CHILD: &str = "JANGBU_TEST_OWN_PROCESS";

/// Runs `test` in a copy of this test binary that runs only the calling test.
pub(crate) fn in_own_process(test: impl AsyncFnOnce()) {
    if std::env::var_os(IS_CHILD).is_some() {
        return tokio::runtime::Runtime::new().unwrap().block_on(test());
    }
    let thread = std::thread::current();
    let name = thread.name().expect("the test harness names a thread after its test");
    let mut child = Command::new(std::env::current_exe().unwrap());
    let output = child.args(["--exact", name]).env(IS_CHILD, "1").output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    // Indented, so that the child's summary is not counted with the suite's.
    let printed = printed.replace('\n', "\n    ");
    assert!(output.status.success(), "{printed}");
    assert!(printed.contains(" 1 passed;"), "{name} did not run: {printed}");
}
