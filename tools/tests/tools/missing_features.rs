//! A build without a feature names it, before it connects or writes anything. One with the feature does not.

use tempfile::TempDir;

use crate::harness::jangbu;

#[test]
fn a_missing_feature_is_named() {
    let dir = TempDir::new().unwrap();
    std::fs::write(dir.path().join("in.parquet"), b"PAR1\0").unwrap();
    std::fs::write(dir.path().join("in.xls"), b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1").unwrap();
    let cases = [
        ("produce t in.parquet", "parquet", cfg!(feature = "parquet")),
        ("consume t --to out.parquet", "parquet", cfg!(feature = "parquet")),
        ("table sync t --to lake", "parquet", cfg!(feature = "parquet")),
        ("produce t in.xls", "spreadsheets", cfg!(feature = "spreadsheets")),
        ("top --once", "dashboard", cfg!(feature = "dashboard")),
    ];
    for (line, feature, is_built) in cases {
        // A named cluster that does not exist ends the command before any connection.
        let output = jangbu()
            .args(line.split(' '))
            .args(["--cluster", "absent"])
            .env("JANGBU_CLUSTERS", dir.path().join("clusters.toml"))
            .current_dir(dir.path())
            .output()
            .unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        let is_named = error.contains(&format!("build it with the feature `{feature}`"));
        assert_eq!(is_named, !is_built, "{line}: {error}");
        assert!(is_built || output.status.code() == Some(2), "{line}: {error}");
    }
    assert!(!dir.path().join("out.parquet").exists());
}
